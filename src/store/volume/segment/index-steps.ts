/**
 * Divides the work on an index into steps. All volumes of a process share one queue of steps, so 24 disks delay no more
 * than one.
 */

import { Steps } from '../../../base/async/steps.ts';
import { afterIteration, type Clock } from '../../../base/clock.ts';
import { perThread } from '../../../base/collections/per-thread.ts';
import { runForTeam, serverTeam } from '../../../base/teams/current-team.ts';

/** Work that yields how many records it has handled since it last yielded. Other code may run at each yield. */
export type Work = Iterable<number>;

/** Work on fewer records never pauses, so an ordinary request does not wait behind other volumes. */
export const recordsPerCheck = 1024;

const stepQueue = perThread(() => ({ last: Promise.resolve() }));

/** Resolves in an iteration of the event loop in which it resolves for no other caller. A thread has one such loop. */
export function awaitIndexStep(): Promise<void> {
  const queue = stepQueue();
  queue.last = queue.last.then(() => new Promise<void>(afterIteration));
  return queue.last;
}

export class IndexSteps {
  readonly #steps: Steps;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#steps = new Steps(clock);
  }

  /** `afterPause` may throw to end the work. All teams need the index, so this counts as the server's work. */
  run(work: Work, afterPause?: () => void): Promise<void> {
    return runForTeam(serverTeam, () => this.#run(work, afterPause));
  }

  async #run(work: Work, afterPause?: () => void): Promise<void> {
    let unchecked = 0;
    for (const records of work) {
      unchecked += records;
      if (unchecked < recordsPerCheck) continue;
      unchecked = 0;
      if (!this.#steps.isPauseDue()) continue;
      await this.#steps.pause();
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
