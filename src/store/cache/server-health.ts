/**
 * Decides whether a cache server is used. A server that fails, or that leaves all calls unanswered for `timeoutMs`, is
 * skipped until it answers a probe. The first probe starts at once, so a server that was only busy is soon used again.
 */
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { afterIteration, type Clock, deadline } from '../../base/clock.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import type { Log } from '../../base/observe/log.ts';

export type ServerHealthOptions = {
  readonly tier: string;
  readonly server: string;
  /** Resolves if the server answers. When the signal aborts, the probe closes its connection. */
  readonly probe: (options: CallOptions) => Promise<void>;
  /** Counts the bytes received from the server. A growing count shows that it is alive while it sends a large value. */
  readonly receivedBytes: () => number;
  readonly clock: Clock;
  readonly log: Log;
  readonly timeoutMs: number;
  readonly probePeriodMs: number;
  readonly closing: AbortSignal;
};

/** The minimum timeouts for probes and for calls that must succeed. Both may take longer than ordinary calls. */
const minTimeoutMs = { probe: 1000, call: 5000 };
/** Even while the server keeps sending data, a call is abandoned after this multiple of `timeoutMs`. */
const maxTimeouts = 80;
const logRefusalsEveryMs = 3_600_000;
/** This error is created only once, because capturing a stack trace is expensive. */
const tooSlow = new CopysetError('cache.unreachable', 'the server takes too long to answer');

export class ServerHealth {
  readonly #options: ServerHealthOptions;
  /**
   * The running calls, oldest first. Each key is a function that abandons the call, and each value is its start time.
   */
  readonly #waiting = new Map<() => void, number>();
  #quietSinceMs = 0;
  #isWatching = false;
  #problem: CopysetError | undefined;
  #refusal: string | undefined;
  #refusalLoggedAtMs = Number.NEGATIVE_INFINITY;
  #failures = 0;

  constructor(options: ServerHealthOptions) {
    this.#options = options;
  }

  /** The reason why the server is being skipped, or undefined if it is in use. */
  get problem(): CopysetError | undefined {
    return this.#problem;
  }

  /** The reason why the server answers but rejects writes, if it does. Such a server is still used for reads. */
  get refusal(): string | undefined {
    return this.#refusal;
  }

  /** Records the outcome of a write. `reason` is set if the server rejected the write. */
  noteWrite(reason: string | undefined): void {
    const { tier, server, clock, log } = this.#options;
    this.#refusal = reason;
    if (reason === undefined || clock.monotonicMs() < this.#refusalLoggedAtMs + logRefusalsEveryMs) return;
    this.#refusalLoggedAtMs = clock.monotonicMs();
    log.warn('Cache server does not accept new data. It still serves reads.', { tier, server, reason });
  }

  /** The number of calls that failed or took too long. */
  get failures(): number {
    return this.#failures;
  }

  /** Runs a best-effort call. Resolves with undefined if the server is skipped, fails or takes too long. */
  ask<T>(call: () => Promise<T>): Promise<T | undefined> {
    if (this.#problem !== undefined) return Promise.resolve(undefined);
    return new Promise((resolve, reject) => {
      const giveUp = () => resolve(undefined);
      const startedMs = this.#options.clock.monotonicMs();
      if (this.#waiting.size === 0) this.#quietSinceMs = startedMs;
      this.#waiting.set(giveUp, startedMs);
      if (!this.#isWatching) void this.#watch();
      call().then(
        (value) => {
          this.#waiting.delete(giveUp);
          this.#quietSinceMs = this.#options.clock.monotonicMs();
          resolve(value);
        },
        (error: unknown) => {
          if (toCopysetError(error).kind === 'bug') reject(error);
          else if (this.#waiting.has(giveUp)) this.#skip(toCopysetError(error));
        },
      );
    });
  }

  /** Runs a call whose outcome the caller must know. Waits longer than `ask`, and rejects with `cache.unreachable`. */
  async require<T>(call: () => Promise<T>): Promise<T> {
    const { tier, clock, timeoutMs, closing } = this.#options;
    using limit = deadline(clock, Math.max(timeoutMs, minTimeoutMs.call), 'the call', { signal: closing });
    try {
      return await raceAbort(call(), limit.signal);
    } catch (error) {
      throwIfBug(error);
      this.#skip(toCopysetError(error));
      throw new CopysetError('cache.unreachable', `${tier}: ${toCopysetError(error).message}`, { cause: error });
    }
  }

  /** Probes the server, so that `problem` is up to date. */
  async check(): Promise<void> {
    if (this.#problem !== undefined) return;
    try {
      await this.#probe();
    } catch (error) {
      throwIfBug(error);
      this.#skip(toCopysetError(error));
    }
  }

  /** A watchdog that runs while calls are pending, and skips the server if it is too slow. */
  async #watch(): Promise<void> {
    const { receivedBytes, clock, timeoutMs, closing } = this.#options;
    this.#isWatching = true;
    let before = receivedBytes();
    while (this.#waiting.size > 0) {
      await clock.sleep(timeoutMs / 5, { signal: closing }).catch(throwIfBug);
      // If this process was busy, replies may be waiting in the socket. Process them before judging the server.
      await new Promise<void>(afterIteration);
      const [nowMs, received] = [clock.monotonicMs(), receivedBytes()];
      if (received !== before) this.#quietSinceMs = nowMs;
      before = received;
      const [oldestMs = nowMs] = this.#waiting.values();
      const isLate = nowMs >= this.#quietSinceMs + timeoutMs || nowMs >= oldestMs + maxTimeouts * timeoutMs;
      if ((isLate && this.#waiting.size > 0) || closing.aborted) this.#skip(tooSlow);
    }
    this.#isWatching = false;
  }

  #skip(problem: CopysetError): void {
    const waiting = [...this.#waiting.keys()];
    this.#waiting.clear();
    for (const giveUp of waiting) giveUp();
    if (this.#problem !== undefined || this.#options.closing.aborted) return;
    this.#problem = problem;
    this.#failures += Math.max(waiting.length, 1);
    void this.#probeUntilAnswered();
  }

  async #probeUntilAnswered(): Promise<void> {
    const { tier, server, clock, log, probePeriodMs, closing } = this.#options;
    for (let isLogged = false; !closing.aborted;) {
      try {
        await this.#probe();
        this.#problem = undefined;
        if (isLogged) log.info('Cache server answers again.', { tier, server });
        return;
      } catch (error) {
        throwIfBug(error);
        if (closing.aborted) return;
        this.#problem = toCopysetError(error);
        if (!isLogged)
          log.warn('Cache server failed. Reads continue without it until it answers.', { tier, server, error });
        isLogged = true;
        await clock.sleep(probePeriodMs, { signal: closing }).catch(throwIfBug);
      }
    }
  }

  async #probe(): Promise<void> {
    const { server, probe, clock, timeoutMs, closing } = this.#options;
    using limit = deadline(clock, Math.max(timeoutMs, minTimeoutMs.probe), 'the probe', { signal: closing });
    try {
      await probe(limit);
    } catch (error) {
      if (!limit.signal.aborted) throw error;
      throw new CopysetError('cache.unreachable', `${server} does not answer`, { cause: error });
    }
  }
}
