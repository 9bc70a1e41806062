/**
 * Runs the simulation with many seeds. To replay one seed with a trace:
 * `node test/simulation/journal/simulate-runs.ts SEED LIVES OPERATIONS`.
 */
import { Simulation } from './journal-simulation.ts';
import type { DiskDefects } from './simulated-disk.ts';

export type RunOptions = {
  readonly first: number;
  readonly seeds: number;
  readonly lives: number;
  readonly operations: number;
  readonly defects?: DiskDefects;
};

/** Events that must occur in a run of many seeds; otherwise the run proves little. */
const expected = ['open', 'died in recovery', 'well', 'crash', 'power cut', 'close', 'set changed', 'torn'];
const refusals = ['refused', 'damage refused', 'damage healed'];
const wounds = ['wound:lost', 'wound:away', 'wound:old copy', 'wound:damaged', 'wound:catalog'];
const troubles = ['trouble:full', 'trouble:away', 'trouble:sync fails', 'trouble:sync hangs'];
const rot = ['rot:damaged', 'rot:file lost', 'rot:lost', 'scrub:whole', 'scrub:damaged', 'scrub:unread'];
const outcomes = ['acknowledged', 'commit:kv.unknown_outcome', 'commit:read_only', 'commit:disk.full'];

/** Returns how often each event happened. Rejects with the first seed that violated a guarantee. */
export async function simulateRuns({
  first,
  seeds,
  lives,
  operations,
  defects = {},
}: RunOptions): Promise<Record<string, number>> {
  const counts = Object.fromEntries(
    [...expected, ...refusals, ...wounds, ...troubles, ...rot, ...outcomes].map((what) => [what, 0]),
  );
  for (let seed = first; seed < first + seeds; seed++) {
    const simulation = new Simulation({ seed, operations, defects });
    try {
      await simulation.run(lives);
    } catch (error) {
      const replay = `node test/simulation/journal/simulate-runs.ts ${seed} ${lives} ${operations}`;
      throw new Error(`seed ${seed}: ${String(error)}\nreplay: ${replay}`, { cause: error });
    }
    for (const [what, times] of Object.entries(simulation.counts)) counts[what] = (counts[what] ?? 0) + times;
  }
  return counts;
}

if (import.meta.main) {
  const [seed = 1, lives = 6, operations = 30] = process.argv.slice(2).map(Number);
  const write = (line: string) => void process.stdout.write(`${line}\n`);
  const simulation = new Simulation({ seed, operations, trace: write });
  await simulation.run(lives);
  write(JSON.stringify(simulation.counts));
}
