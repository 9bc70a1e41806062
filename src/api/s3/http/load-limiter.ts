/**
 * Limits how many requests run at once. By Little's law, a request takes (requests in progress) / (requests completed
 * per second). While this time exceeds `maxProcessingMs`, new requests wait, and the team with the fewest running goes
 * next. Time spent waiting for clients or memory does not count.
 *
 * A team that has less than its share of the running requests starts at once, because those of the others may hang.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { TeamQueue } from '../../../base/teams/team-queue.ts';
import type { S3Limits } from '../limits.ts';

type LoadOptions = {
  readonly clock: Clock;
  readonly limits: Pick<S3Limits, 'minConcurrentRequests' | 'maxProcessingMs'>;
  /** The number of requests in progress that wait for memory. */
  readonly waiting: () => number;
};

/** A running request. */
export type Work = {
  /** Stops counting the request as load while it waits for its client. */
  pause(): void;
  resume(): void;
  end(): void;
};

const windowMs = 250;
/** The best measured throughput is multiplied by this factor after each window in which throughput stays below it. */
const decayFactor = 0.9;
/** A request that begins to wait for memory frees a slot without notice, so a queue is also served at this interval. */
const recheckMs = 20;

export class LoadLimiter {
  readonly #options: LoadOptions;
  readonly #queue = new TeamQueue((team) => this.#hasCapacityFor(team));
  #cancelRecheck: (() => void) | undefined;
  #done = 0;
  #windowSinceMs = 0;
  #bestPerMs = 0;

  constructor(options: LoadOptions) {
    this.#options = options;
  }

  /** Starts a request, or returns undefined if it has to wait. */
  tryBegin(team: string): Work | undefined {
    return this.#queue.tryTake(team, 1) ? this.#workOf(team) : undefined;
  }

  /** Waits until the team may start a request. The caller must bound the time and the number of such waits. */
  async begin(team: string, options: CallOptions = {}): Promise<Work> {
    if (this.#cancelRecheck === undefined) this.#recheckLater();
    try {
      await this.#queue.take(team, 1, options);
      return this.#workOf(team);
    } finally {
      if (!this.#queue.hasWaiters) {
        this.#cancelRecheck?.();
        this.#cancelRecheck = undefined;
      }
    }
  }

  #recheckLater(): void {
    this.#cancelRecheck = this.#options.clock.timer(recheckMs, () => {
      this.#recheckLater();
      this.#queue.serve();
    });
  }

  #hasCapacityFor(team: string): boolean {
    const { limits, waiting } = this.#options;
    const queue = this.#queue;
    if (queue.held < limits.minConcurrentRequests) return true;
    this.#measureThroughput();
    const limit = Math.max(limits.minConcurrentRequests, this.#bestPerMs * limits.maxProcessingMs);
    return queue.held - waiting() < limit || queue.heldBy(team) < limit / queue.holders;
  }

  #workOf(team: string): Work {
    return workIn(this.#queue, team, () => {
      this.#measureThroughput();
      this.#done += 1;
    });
  }

  #measureThroughput(): void {
    const nowMs = this.#options.clock.monotonicMs();
    const elapsedMs = nowMs - this.#windowSinceMs;
    if (elapsedMs < windowMs) return;
    this.#bestPerMs = Math.max(this.#done / elapsedMs, this.#bestPerMs * decayFactor);
    this.#done = 0;
    this.#windowSinceMs = nowMs;
  }
}

/** Returns the work of a request that has taken one unit of the queue. */
export function workIn(queue: TeamQueue, team: string, onEnd?: () => void): Work {
  let state: 'running' | 'paused' | 'ended' = 'running';
  const pause = () => {
    if (state !== 'running') return;
    state = 'paused';
    queue.release(team, 1);
  };
  const resume = () => {
    if (state !== 'paused') return;
    state = 'running';
    queue.add(team, 1);
  };
  const end = () => {
    onEnd?.();
    pause();
    state = 'ended';
  };
  return { pause, resume, end };
}
