/** Waits for a condition in code that benchmarks use too. They cannot use Vitest's `expect.poll`. */
import { setTimeout as wait } from 'node:timers/promises';

export type Patience = { readonly withinMs?: number; readonly pollMs?: number };

/** `what` completes the sentence "waited for …" in the error. */
export async function until(
  what: string,
  isDone: () => boolean | Promise<boolean>,
  { withinMs = 300_000, pollMs = 250 }: Patience = {},
): Promise<void> {
  for (const startedMs = performance.now(); !(await isDone()); await wait(pollMs))
    if (performance.now() > startedMs + withinMs) throw new Error(`waited ${withinMs / 1000} s for ${what}`);
}
