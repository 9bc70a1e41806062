/**
 * Divides long work into steps of a few milliseconds. The main thread also renews the node's lease and answers
 * requests, and it can do neither while a loop runs, even if that loop awaits promises that are already resolved.
 */
import { afterTurn, type Clock } from '../clock.ts';
import { abortedError, type CallOptions } from './abort.ts';

const stepMs = 5;

/** Use it in a loop: `if (steps.isPauseDue()) await steps.pause(call)`. With a simulated clock, no pause is due. */
export class Steps {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  #beganAtMs: number;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
    this.#beganAtMs = clock.monotonicMs();
  }

  /** This reads the clock, so a tight loop should ask only every few hundred iterations. */
  isPauseDue(): boolean {
    return this.#clock.monotonicMs() - this.#beganAtMs >= stepMs;
  }

  /** Lets timers and I/O run, and begins the next step. Rejects if the signal has aborted. */
  async pause({ signal }: CallOptions = {}): Promise<void> {
    await new Promise<void>(afterTurn);
    if (signal?.aborted) throw abortedError(signal);
    this.#beganAtMs = this.#clock.monotonicMs();
  }
}

/** Calls `visit` for each item, in steps. Other code may change the collection during a pause. */
export async function eachInSteps<T>(
  clock: Pick<Clock, 'monotonicMs'>,
  items: Iterable<T>,
  visit: (item: T) => void,
  call: CallOptions = {},
): Promise<void> {
  const steps = new Steps(clock);
  let count = 0;
  for (const item of items) {
    visit(item);
    if (++count % 256 === 0 && steps.isPauseDue()) await steps.pause(call);
  }
}
