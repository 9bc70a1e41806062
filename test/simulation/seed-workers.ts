/**
 * Runs seeds on all cores. Each thread runs only a few, because a server that was killed during its work never frees
 * its memory.
 */
import { once } from 'node:events';
import { availableParallelism } from 'node:os';
import { parentPort, Worker, workerData } from 'node:worker_threads';
import type { Counts, Tally } from './tally.ts';

export type Simulation = {
  /** Throws if something went wrong. Returns counts of what happened. */
  readonly runSeed: (options: { seed: number; trace?: ((line: string) => void) | undefined }) => Promise<Tally>;
  /** The file of a thread that calls `reportSeeds` with `runSeed`. */
  readonly program: URL;
  readonly seedsPerWorker: number;
  /** By default, the seeds begin at 1. */
  readonly firstSeed?: number;
};

/** `failure`: the error with its stack. */
export type SeedOutcome = { readonly seed: number } & ({ readonly counts: Counts } | { readonly failure: string });

const heapMb = 4096;

/** Call this in the thread. It runs the seeds that the thread was given. */
export async function reportSeeds(runSeed: Simulation['runSeed']): Promise<void> {
  for (const seed of workerData as readonly number[]) {
    const outcome: SeedOutcome = await runSeed({ seed }).then(
      ({ counts }) => ({ seed, counts }),
      (error: unknown) => ({ seed, failure: error instanceof Error ? (error.stack ?? error.message) : String(error) }),
    );
    parentPort?.postMessage(outcome);
  }
}

/** Reports each seed when it is done, in any order. */
export async function runInWorkers(
  { program, seedsPerWorker }: Simulation,
  seeds: readonly number[],
  onOutcome: (outcome: SeedOutcome) => void,
): Promise<void> {
  const threads = availableParallelism();
  const step = Math.max(1, Math.min(seedsPerWorker, Math.ceil(seeds.length / threads)));
  const shares = Array.from({ length: Math.ceil(seeds.length / step) }, (_, index) =>
    seeds.slice(index * step, (index + 1) * step),
  );
  const takeShares = async () => {
    for (let share = shares.shift(); share !== undefined; share = shares.shift())
      await runShare(share, onOutcome, program);
  };
  await Promise.all(Array.from({ length: threads }, takeShares));
}

/**
 * Runs seeds one after the other in a thread. `program`: the thread's file, possibly in another copy of the project.
 */
export async function runShare(
  seeds: readonly number[],
  onOutcome: (outcome: SeedOutcome) => void,
  program: URL,
): Promise<void> {
  for (let left = seeds; left.length > 0;) {
    const { done, cause } = await runThread(left, onOutcome, program);
    const [broken, ...others] = left.slice(done);
    if (broken !== undefined) onOutcome({ seed: broken, failure: `its thread ended in the middle: ${cause}` });
    left = others;
  }
}

/** Returns how many seeds were done when the thread ended, and why it ended. */
async function runThread(
  seeds: readonly number[],
  onOutcome: (outcome: SeedOutcome) => void,
  program: URL,
): Promise<{ readonly done: number; readonly cause: string }> {
  const worker = new Worker(program, {
    workerData: seeds,
    execArgv: [],
    resourceLimits: { maxOldGenerationSizeMb: heapMb },
  });
  let done = 0;
  let cause = 'it ended by itself';
  worker.on('message', (outcome: SeedOutcome) => {
    done += 1;
    onOutcome(outcome);
  });
  worker.on('error', (error) => {
    cause = String(error);
  });
  await once(worker, 'exit');
  return { done, cause };
}
