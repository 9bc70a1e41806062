/** Divides the work on an index into steps. All volumes of a process take turns, so 24 disks delay no more than one. */
import { Steps } from '../../../base/async/steps.ts';
import { afterTurn, type Clock } from '../../../base/clock.ts';

/** Work that yields how many records it has handled since it last yielded. Other code may run at each yield. */
export type Work = Iterable<number>;

/** Work on fewer records never pauses, so an ordinary request does not wait behind other volumes. */
export const recordsPerCheck = 1024;

/** Resolves in an iteration of the event loop in which it resolves for no other caller. A thread has one such loop. */
export const ownTurn = newTurnQueue();

function newTurnQueue(): () => Promise<void> {
  let last = Promise.resolve();
  return () => {
    last = last.then(() => new Promise<void>(afterTurn));
    return last;
  };
}

export class IndexSteps {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  #step: Steps;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
    this.#step = new Steps(clock);
  }

  /** `afterPause` may throw to end the work. */
  async run(work: Work, afterPause?: () => void): Promise<void> {
    let unchecked = 0;
    for (const records of work) {
      unchecked += records;
      if (unchecked < recordsPerCheck) continue;
      unchecked = 0;
      if (!this.#step.isPauseDue()) continue;
      await ownTurn();
      this.#step = new Steps(this.#clock);
      afterPause?.();
    }
  }
}

export function* visiting<T>(items: Iterable<T>, visit: (item: T) => void): Work {
  for (const item of items) {
    visit(item);
    yield 1;
  }
}
