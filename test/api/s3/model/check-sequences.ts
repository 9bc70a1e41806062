/** Runs random sequences against the server and the model. */
import * as fc from 'fast-check';
import { type Op, sequences } from './operations.ts';
import { describe, type Outcomes, runSequence } from './run-sequence.ts';

/** `COPYSET_SEED` and `COPYSET_PATH` repeat a failed sequence; the failure prints both. */
function replayed(): { readonly seed: number; readonly path?: string } {
  const { COPYSET_SEED: seed = '1', COPYSET_PATH: path } = process.env;
  return { seed: Number(seed), ...(path === undefined ? {} : { path }) };
}

/** Returns how often each operation had each result. Throws with the shortest failing sequence. */
export async function checkSequences(count: number, file: string): Promise<Outcomes> {
  const outcomes: Outcomes = new Map();
  const property = fc.property(sequences, (sequence) => runSequence(sequence, outcomes));
  await fc.assert(property, { numRuns: count, ...replayed(), plugins: [reporter(file)] });
  return outcomes;
}

/** Makes a failed run throw its steps, and the command that replays them with the test `file`. */
export function reporter(file: string): fc.Plugin<[readonly Op[]]> {
  return () => ({
    onAllRunsComplete(result) {
      if (result.failed) throw new Error(report(result, file));
    },
  });
}

function report(result: fc.RunDetails<[readonly Op[]]>, file: string): string {
  const { seed, counterexample, counterexamplePath, errorInstance, numRuns, numShrinks } = result;
  const sequence = counterexample?.[0] ?? [];
  return [
    `sequence ${numRuns} differs from the model; shrunk ${numShrinks} times to:`,
    ...sequence.map((op, at) => `  ${at + 1}. ${describe(op)}`),
    errorInstance instanceof Error ? errorInstance.message : String(errorInstance),
    `replay it with: COPYSET_SEED=${seed} COPYSET_PATH=${counterexamplePath} npx vitest run ${file}`,
  ].join('\n');
}

export function tell(count: number, outcomes: Outcomes): void {
  const all = [...outcomes].sort(([one], [other]) => (one < other ? -1 : 1));
  for (const [outcome, times] of all) console.log(`${String(times).padStart(8)}  ${outcome}`);
  const answers = all.reduce((sum, [, times]) => sum + times, 0);
  console.log(`${count} sequences, ${answers} answers, all as the model has them`);
}
