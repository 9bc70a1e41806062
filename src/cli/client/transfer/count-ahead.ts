/** Finds the total size of a copy for its progress bar, while the first objects are already being copied. */
import { systemClock } from '../../../base/clock.ts';
import type { Transfer } from '../../../clients/transfer/transfer.ts';
import type { TransferProgress } from '../../common/transfer-progress.ts';

/** A shorter copy needs no total, and a second pass over its source would slow it down. */
const secondPassAfterMs = 3_000;

/** Yields the transfers and counts them. If that takes long, it also counts those of `again`, which runs ahead. */
export async function* countAhead(
  transfers: AsyncIterable<Transfer>,
  again: () => AsyncIterable<Transfer>,
  progress: TransferProgress,
): AsyncGenerator<Transfer> {
  const finish = progress.startCounting();
  let [counted, isOver] = [0, false];
  const count = (transfer: Transfer, position: number) => {
    if (position < counted) return;
    counted += 1;
    progress.expect(transfer);
  };
  const runAhead = async () => {
    let position = 0;
    for await (const transfer of again()) {
      if (isOver) return;
      count(transfer, position++);
    }
    finish();
  };
  // An error is ignored here, because the first pass fails for the same reason and reports it.
  const cancel = systemClock.timer(secondPassAfterMs, () => void runAhead().catch(() => undefined));
  try {
    let position = 0;
    for await (const transfer of transfers) {
      count(transfer, position++);
      yield transfer;
    }
    finish();
  } finally {
    isOver = true;
    cancel();
  }
}
