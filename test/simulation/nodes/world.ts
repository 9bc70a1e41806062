/** What all parts of one seed share: time, randomness, the network, the counts, and the first failure. */
import type { Worker } from 'node:worker_threads';
import { type Random, seededRandom } from '../../../src/base/random.ts';
import { type SimClock, SimTime } from '../../support/sim-clock.ts';
import { Violation } from '../model/violation.ts';
import { Tally } from '../tally.ts';
import { Meter } from './meter.ts';
import { Network } from './network.ts';

export type Trace = ((line: string) => void) | undefined;

export class World {
  readonly time = new SimTime();
  /** The clock of clients, faults and checks. It is always right and never stops. */
  readonly clock: SimClock = this.time.clock();
  /** The number of slices in which the nodes collect garbage. Set it before they start. */
  slices = 1;
  readonly seed: number;
  readonly random: Random;
  readonly network: Network;
  readonly tally = new Tally();
  readonly meter = new Meter();
  readonly #trace: Trace;
  readonly #failed = Promise.withResolvers<never>();

  constructor(seed: number, trace: Trace) {
    this.seed = seed;
    this.random = seededRandom(seed);
    this.network = new Network(this.time, this.random);
    this.#trace = trace;
  }

  get nowMs(): number {
    return this.time.nowMs;
  }

  get isTraced(): boolean {
    return this.#trace !== undefined;
  }

  /** Runs the history until it ends, until something fails, or until `maxMs` of simulated time have passed. */
  async run<T>(history: Promise<T>, maxMs: number): Promise<T> {
    // Layouts of many volumes are planned in a thread, whose speed must not change the history.
    const onThread = (thread: Worker) => this.time.standStillFor(new Promise((end) => thread.once('exit', end)));
    process.on('worker', onThread);
    try {
      return await this.time.run(Promise.race([history, this.#failed.promise]), maxMs, 'the simulation');
    } finally {
      process.off('worker', onThread);
    }
  }

  /** Ends the seed with this error. */
  fail(error: unknown): void {
    this.note(`FAILED: ${String(error)}`);
    this.#failed.reject(error);
  }

  /** Ends the seed if this background work fails. */
  watch(work: Promise<unknown>): void {
    work.catch((error: unknown) => this.fail(error));
  }

  note(text: string): void {
    this.#trace?.(`${this.nowMs.toFixed(1).padStart(9)} ${text}`);
  }

  chance(probability: number): boolean {
    return this.random.float() < probability;
  }

  /** A duration between the two limits. Each order of magnitude is equally likely. */
  duration(minMs: number, maxMs: number): number {
    return minMs * (maxMs / minMs) ** this.random.float();
  }

  /** Waits until `findProblem` finds none. Rejects with a `Violation` that names the problem after `maxMs`. */
  async until(findProblem: () => string | undefined | Promise<string | undefined>, maxMs: number): Promise<void> {
    const endMs = this.nowMs + maxMs;
    for (let problem = await findProblem(); problem !== undefined; problem = await findProblem()) {
      if (this.nowMs >= endMs) throw new Violation(`after ${maxMs} ms without faults, ${problem}`);
      await this.clock.sleep(250);
    }
  }
}
