/**
 * Limits the time that one request can spend on all its policies and patterns. One tenant can write both a pattern and
 * the text that it tests, and matching takes up to the product of the two lengths.
 */
import { CopysetError } from '../base/errors.ts';

/** A step compares one character, which takes a few nanoseconds. */
const stepsPerRequest = 5_000_000;
/** A request that names many objects gets this much back for each. Finding an object takes about as long. */
const stepsPerDecision = 10_000;

export class StepBudget {
  #left = stepsPerRequest;

  /** Call this before deciding about one more object. A budget that has run out stays empty. */
  beginDecision(): void {
    this.spend(0);
    this.#left = Math.min(stepsPerRequest, this.#left + stepsPerDecision);
  }

  /** Throws `access.denied` if the request has no steps left, so that an unchecked `Deny` never counts as absent. */
  spend(steps: number): void {
    this.#left -= steps;
    if (this.#left >= 0) return;
    const problem = 'A policy or pattern takes too long to evaluate for this request';
    const advice = 'Simplify it, send shorter headers, or name fewer objects in one request';
    throw new CopysetError('access.denied', `${problem}. ${advice}`, { details: { s3: 'AccessDenied' } });
  }
}
