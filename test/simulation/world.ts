/** What the clients, faults and checks of one seed share: the machine, the running server, the model and the counts. */

import { type Random, seededRandom } from '../../src/base/random.ts';
import type { ErasureCode } from '../../src/contracts/storage/erasure-code.ts';
import { firstCodedSeed } from '../support/seeds.ts';
import type { SimClock } from '../support/sim-clock.ts';
import { Life } from './life.ts';
import { Machine } from './machine/machine.ts';
import { ObjectModel } from './model/object-model.ts';
import { Killed, Violation } from './model/violation.ts';
import type { Tally } from './tally.ts';

export type WorldOptions = {
  readonly seed: number;
  readonly tally: Tally;
  readonly trace?: ((line: string) => void) | undefined;
};

const startTimeoutMs = 30_000;
const startsInTrouble = 3;

export class World {
  readonly machine: Machine;
  readonly model = new ObjectModel();
  readonly tally: Tally;
  /** Randomness for clients and faults. */
  readonly random: Random;
  /** A clock that outlives the processes. */
  readonly clock: SimClock;
  /** The code of some buckets. It has as many fragments as the operator keeps devices, so a loss can leave a hole. */
  readonly code: ErasureCode | undefined;
  readonly #cached: boolean;
  readonly #trace: ((line: string) => void) | undefined;
  #life = Promise.withResolvers<Life>();
  #violation: Error | undefined;
  #acknowledgement = Promise.withResolvers<void>();
  operations = 0;
  /** The only device that the store must be able to lose now. */
  impaired: string | undefined;

  constructor({ seed, tally, trace }: WorldOptions) {
    this.machine = new Machine(seed);
    this.random = seededRandom(seed ^ 0x5eed);
    this.clock = this.machine.time.clock();
    this.tally = tally;
    this.code = seed < firstCodedSeed ? undefined : { data: 2, parity: 2 };
    this.#cached = seed % 2 === 0;
    this.#trace = trace;
  }

  /** The running server, or the next one if none is running. */
  get life(): Promise<Life> {
    return this.#life.promise;
  }

  /** Counts an operation. */
  operate(name: string): void {
    this.operations += 1;
    this.tally.operated(name);
    this.note(name);
  }

  note(text: string): void {
    this.#trace?.(`${this.machine.time.nowMs.toFixed(0).padStart(8)} ${text}`);
  }

  /** Background work that must not fail. */
  watch(work: Promise<unknown>): void {
    work.catch((error: unknown) => {
      this.#violation ??= error instanceof Error ? error : new Error(String(error));
    });
  }

  rethrow(): void {
    if (this.#violation !== undefined) throw this.#violation;
  }

  /** Called when a write was acknowledged. */
  acknowledged(): void {
    this.#acknowledgement.resolve();
    this.#acknowledgement = Promise.withResolvers<void>();
  }

  /** Resolves at the next acknowledgement, the worst moment for a kill. */
  nextAcknowledgement(): Promise<void> {
    return this.#acknowledgement.promise;
  }

  /** Ends the running process. The caller decides what happens to the machine. */
  async kill(how: string): Promise<void> {
    const life = await this.#life.promise;
    this.#life = Promise.withResolvers();
    life.kill(new Killed(how));
  }

  /** Starts the server, repeatedly until it serves; after some attempts without faults. */
  async start(): Promise<Life> {
    for (let attempt = 1; ; attempt++) {
      if (attempt > startsInTrouble) this.machine.calm();
      const life = await this.#tryStart(attempt > startsInTrouble);
      if (life === undefined) continue;
      this.#life.resolve(life);
      return life;
    }
  }

  async #tryStart(mustSucceed: boolean): Promise<Life | undefined> {
    const clock = this.machine.time.clock();
    const starting = Life.start({ machine: this.machine, clock, cached: this.#cached, trace: this.#trace });
    starting.catch(() => undefined);
    try {
      return await Promise.race([starting, this.#giveUp()]);
    } catch (error) {
      this.note(`the server does not start: ${String(error)}`);
      if (mustSucceed)
        throw new Violation(`the server does not start while nothing is wrong: ${String(error)}`, { cause: error });
      clock.stop();
      this.machine.crash();
      this.tally.happened('start', 'failed');
      return undefined;
    }
  }

  async #giveUp(): Promise<never> {
    await this.clock.sleep(startTimeoutMs);
    throw new Error(`the server did not start within ${startTimeoutMs} ms`);
  }
}
