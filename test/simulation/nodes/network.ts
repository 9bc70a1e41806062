/**
 * The network between nodes, catalogs and storage engines. A call is two messages, a request and its reply. Each takes
 * a random short time, so calls overtake each other. Faults add rules that delay or lose messages.
 *
 * A message that was sent does not depend on its sender any more. It can arrive after the caller has given up, was
 * expelled or has died.
 */
import { abortedError, type CallOptions } from '../../../src/base/async/abort.ts';
import { InFlight } from '../../../src/base/async/promises.ts';
import type { CopysetError } from '../../../src/base/errors.ts';
import type { Random } from '../../../src/base/random.ts';
import type { SimTime } from '../../support/sim-clock.ts';
import type { Process } from './process.ts';

export type Message = {
  /** The hosts of the call. A reply travels from `callee` to `caller`. */
  readonly caller: string;
  readonly callee: string;
  /** What the call does, such as `volume.delete` or `commit object`. */
  readonly kind: string;
  readonly isReply: boolean;
};

export type Fate = {
  /** The message travels on when this resolves. Without it, the message is lost. */
  readonly heldUntil?: Promise<unknown> | undefined;
  /** The call fails after this time, as it does when a connection breaks. The message may still arrive. */
  readonly breaksAfterMs?: number | undefined;
};

/** Returns undefined to leave the message alone. */
export type Rule = (message: Message) => Fate | undefined;

export type Call<T> = CallOptions & {
  readonly callee: string;
  readonly kind: string;
  /** Runs on the callee when the request arrives. */
  readonly serve: () => Promise<T>;
  /** The error for a call that broke or timed out. */
  readonly failure: () => CopysetError;
  readonly timeoutMs?: number;
};

const minLatencyMs = 0.2;
const maxLatencyMs = 3;

export class Network {
  /** Messages take their usual time divided by this. */
  speed = 1;
  readonly #time: SimTime;
  readonly #random: Random;
  readonly #rules = new Set<Rule>();
  readonly #delayed = new InFlight();

  constructor(time: SimTime, random: Random) {
    this.#time = time;
    this.#random = random;
  }

  /** Applies the rule until the result is disposed. The oldest rule that returns a fate decides. */
  apply(rule: Rule): Disposable {
    this.#rules.add(rule);
    return { [Symbol.dispose]: () => this.#rules.delete(rule) };
  }

  /** Resolves when no message is held back any more. */
  drained(): Promise<void> {
    return this.#delayed.settled();
  }

  call<T>(caller: Process, { callee, kind, serve, failure, timeoutMs, signal }: Call<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      if (signal?.aborted) return reject(abortedError(signal));
      const timers: (() => void)[] = [];
      const end = (settle: () => void) => {
        for (const cancel of timers) cancel();
        signal?.removeEventListener('abort', onAbort);
        settle();
      };
      const onAbort = () => end(() => reject(abortedError(signal as AbortSignal)));
      const failAfter = (ms: number) => void timers.push(caller.timer(ms, () => end(() => reject(failure()))));
      const send = (isReply: boolean, arrive: () => void) =>
        this.#send({ caller: caller.host, callee, kind, isReply }, arrive, failAfter);
      const reply = (settle: () => void) => send(true, () => caller.run(() => end(settle)));
      signal?.addEventListener('abort', onAbort);
      if (timeoutMs !== undefined) failAfter(timeoutMs);
      send(false, () => {
        serve().then(
          (result) => reply(() => resolve(result)),
          (error: unknown) => reply(() => reject(error)),
        );
      });
    });
  }

  #send(message: Message, arrive: () => void, failAfter: (ms: number) => void): void {
    const latencyMs = () => (minLatencyMs + this.#random.float() ** 3 * maxLatencyMs) / this.speed;
    const travel = () => this.#time.sleeper(latencyMs(), arrive);
    for (const rule of this.#rules) {
      const fate = rule(message);
      if (fate === undefined) continue;
      if (fate.breaksAfterMs !== undefined) failAfter(fate.breaksAfterMs);
      if (fate.heldUntil !== undefined) void this.#delayed.track(fate.heldUntil.then(travel));
      return;
    }
    travel();
  }
}
