/**
 * Limits the time that one request can spend on all its policies and patterns. One tenant can write both a pattern and
 * the text that it tests, and matching takes up to the product of the two lengths.
 */
import { CopysetError } from '../../base/errors.ts';

/** A step compares one character, which takes a few nanoseconds. */
const stepsPerRequest = 5_000_000;
/**
 * A request that names many objects gets this much back for each. It is enough to compare an ordinary key with two
 * policies of the largest size that consist of patterns with several wildcards.
 */
const stepsPerDecision = 100_000;

export class StepBudget {
  #left = stepsPerRequest;
  #spent = 0;
  #results: Map<object, { readonly value: string; readonly result: boolean }> | undefined;

  /** All steps so far. A request must limit them if the server, and not the client, chooses the objects. */
  get spent(): number {
    return this.#spent;
  }

  /** Call this before deciding about one more object. A budget that has run out stays empty. */
  beginDecision(steps = stepsPerDecision): void {
    this.spend(0);
    this.#left = Math.min(stepsPerRequest, this.#left + steps);
  }

  /** Repeats the test's last result if the value is the same. The result must depend on nothing but the value. */
  remembered(test: object, value: string, run: () => boolean): boolean {
    this.#results ??= new Map();
    const last = this.#results.get(test);
    if (last?.value === value) return last.result;
    const result = run();
    this.#results.set(test, { value, result });
    return result;
  }

  /** Throws `access.denied` if the request has no steps left, so that an unchecked `Deny` never counts as absent. */
  spend(steps: number): void {
    this.#left -= steps;
    this.#spent += steps;
    if (this.#left >= 0) return;
    const problem = 'A policy or pattern takes too long to evaluate for this request';
    const advice = 'Simplify it, send shorter headers, or name fewer objects in one request';
    throw new CopysetError('access.denied', `${problem}. ${advice}`, { details: { s3: 'AccessDenied' } });
  }
}
