/** Observes an automatic repair with `copyset status`. */
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { runHere } from '../../support/run-command.ts';

const pollMs = 2_000;

/** The output of `copyset status`. */
export async function readStatus(directory: string): Promise<StoreStatus> {
  const { code, out, err } = await runHere('status', '--json', '--dir', directory);
  if (code !== 0 && code !== 3) throw new Error(`copyset status ended with ${code}: ${err}`);
  return JSON.parse(out) as StoreStatus;
}

/**
 * Waits until every block has M copies, no repair is running, and `isRepaired` returns true. Prints the progress and
 * returns the duration in milliseconds.
 */
export async function watchRepair(directory: string, isRepaired: () => Promise<boolean>): Promise<number> {
  const startMs = performance.now();
  for (;;) {
    const status = await readStatus(directory);
    const sinceMs = performance.now() - startMs;
    if (isQuiet(status) && (await isRepaired())) return sinceMs;
    console.log(`${(sinceMs / 1000).toFixed(1).padStart(7)} s  ${describe(status)}`);
    await new Promise((resolve) => setTimeout(resolve, pollMs));
  }
}

function isQuiet({ underReplicatedBlocks, jobs }: StoreStatus): boolean {
  return underReplicatedBlocks === 0 && jobs.every(({ kind }) => kind !== 'repair');
}

function describe({ underReplicatedBlocks, jobs }: StoreStatus): string {
  const working = jobs.map(({ kind, done, total, unit, etaMs }) => {
    const eta = etaMs === undefined ? '' : `, ${Math.ceil(etaMs / 1000)} s to go`;
    return `${kind} ${done} of ${total ?? '?'} ${unit}${eta}`;
  });
  return [`${underReplicatedBlocks} blocks below M copies`, ...working].join('; ');
}
