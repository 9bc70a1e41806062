/** Environment variables that replay a failed seed. */

/** `COPYSET_SEED=17` runs only this seed. */
export function seedsToRun(first: number, count: number): number[] {
  const only = process.env.COPYSET_SEED;
  return only === undefined ? Array.from({ length: count }, (_, index) => first + index) : [Number(only)];
}

/** In the simulations of one machine and of several nodes, the seeds from this one on have coded buckets. */
export const firstCodedSeed = 1_000_000;

export function isReplay(): boolean {
  return process.env.COPYSET_SEED !== undefined;
}

/** `COPYSET_TRACE=1` prints a line for every event. */
export function traceTo(): ((line: string) => void) | undefined {
  return process.env.COPYSET_TRACE === undefined ? undefined : (line) => void process.stdout.write(`${line}\n`);
}

/** Prints a step of a test with real processes, with the time that their logs use. */
export function trace(text: string): void {
  traceTo()?.(`${new Date().toISOString()} ${text}`);
}

export function replayWith(seed: number, file: string): string {
  return `COPYSET_SEED=${seed} COPYSET_TRACE=1 npx vitest run ${file}`;
}
