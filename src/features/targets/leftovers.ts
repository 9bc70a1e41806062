/**
 * The records of copies stay behind when a target moves to another site. So the target may have *leftovers*: copies of
 * objects that the bucket no longer has, or that a forced failover has lost. No scan of the catalog finds them.
 *
 * 1. When the first scan has ended, the destination is listed. Until then, the target has no watermark.
 * 2. Each key without a record is compared. If the bucket lacks it, it is reported and holds the watermark back.
 *
 * Only an operator deletes a leftover, because it may be the last copy of a lost write, or another program's object.
 */
import { cmd } from '../../base/shell.ts';
import { maxKeyBytes } from '../../contracts/s3/names.ts';
import type { TargetRecord } from '../../store/catalog/records/attachment.ts';
import type { Backlog } from './backlog.ts';
import type { TargetDependencies } from './dependencies.ts';
import type { Destination } from './destination.ts';
import type { Ledger } from './ledger.ts';
import type { TargetProgress } from './records.ts';

export type SearchContext = Pick<TargetDependencies, 'clock'> & {
  readonly target: TargetRecord;
  readonly ledger: Ledger;
  readonly destination: Destination;
  readonly signal: AbortSignal;
};

const pauseMs = 200;

/** Without `--delete`, a target is meant to keep the copies of deleted objects. */
export function mayHaveLeftovers({ deletes, firstId }: TargetRecord): boolean {
  return deletes && firstId !== undefined;
}

export function describeLeftover({ name }: TargetRecord): string {
  return (
    'only the target has this object, which may be a copy from before the target was moved; ' +
    `save it if you need it, delete it there, and run ${cmd`copyset target scan ${name}`}; ` +
    'to keep all such objects, remove the target and add it again'
  );
}

export class LeftoverSearch {
  readonly #backlog: Backlog;
  readonly #isScanning: () => boolean;
  /** While this is true, the target must claim no time. A stored time therefore proves that the search has ended. */
  isPending: boolean;

  constructor(target: TargetRecord, stored: TargetProgress | undefined, backlog: Backlog, isScanning: () => boolean) {
    this.#backlog = backlog;
    this.#isScanning = isScanning;
    this.isPending = mayHaveLeftovers(target) && (stored?.scans !== target.scans || stored.handledMs === 0);
  }

  /** Adds the keys that may be leftovers to the backlog. After a failure, the next call starts over. */
  async run({ clock, target, ledger, destination, signal }: SearchContext): Promise<void> {
    do await clock.sleep(pauseMs, { signal });
    while (this.#isScanning());
    for await (const key of destination.list(target.prefix)) {
      // Such a name cannot belong to a copy, and the catalog may refuse it.
      if (Buffer.byteLength(key) > maxKeyBytes || key.includes('\0')) continue;
      if ((await ledger.read(key)).copy !== undefined) continue;
      while (this.#backlog.isFull) await clock.sleep(pauseMs, { signal });
      this.#backlog.add(key, { sinceMs: 0, revision: Number.POSITIVE_INFINITY, bytes: 0 });
    }
    // A disk that was unmounted meanwhile looks empty.
    await destination.checkReachable();
    this.isPending = false;
  }
}
