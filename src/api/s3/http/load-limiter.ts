/**
 * Refuses requests when the server is overloaded. By Little's law, a request takes (requests in progress) / (requests
 * completed per second). If this time exceeds `maxProcessingMs`, new requests are refused before any work is done for
 * them, so throughput stays constant. Time spent waiting for clients or memory does not count.
 *
 * An access key that has less than its fair share of the requests in progress is served even under overload, so that
 * the key that causes the overload cannot stop the others.
 */
import { CopysetError } from '../../../base/errors.ts';

type WorkOptions = {
  /** This many concurrent requests are always accepted, because the achievable throughput is not known in advance. */
  readonly minConcurrentRequests: number;
  readonly maxProcessingMs: number;
};

/** An accepted request. Calls to `pause` and `resume` must alternate. */
export type Work = {
  /** Stops counting the request as load while it waits for its client. */
  pause(): void;
  resume(): void;
  /** Attributes the request to this access key from now on. */
  chargeTo(key: string): void;
  end(nowMs: number): void;
};

const windowMs = 250;
/** The best measured throughput is multiplied by this factor after each window in which throughput stays below it. */
const decayFactor = 0.9;

export class LoadLimiter {
  readonly #options: WorkOptions;
  readonly #inProgressByKey = new Map<string, number>();
  #inProgress = 0;
  #done = 0;
  #windowSinceMs = 0;
  #bestPerMs = 0;

  constructor(options: WorkOptions) {
    this.#options = options;
  }

  get inProgress(): number {
    return this.#inProgress;
  }

  /**
   * Admits a request, or returns undefined if the request must be refused. `waiting` is the number of requests in
   * progress that wait for memory. `claimedKey` is called only under overload. The key that it returns has not been
   * verified yet, so even a key below its fair share is refused at twice the normal limit.
   */
  begin(nowMs: number, waiting: number, claimedKey?: () => string): Work | undefined {
    this.#measureThroughput(nowMs);
    const { minConcurrentRequests, maxProcessingMs } = this.#options;
    const limit = Math.max(minConcurrentRequests, this.#bestPerMs * maxProcessingMs);
    const running = this.#inProgress - waiting;
    if (running < limit) return this.#admit(undefined);
    const key = running < 2 * limit ? claimedKey?.() : undefined;
    const share = limit / (this.#inProgressByKey.size + 1);
    return key !== undefined && (this.#inProgressByKey.get(key) ?? 0) < share ? this.#admit(key) : undefined;
  }

  #admit(firstKey: string | undefined): Work {
    let [counts, key]: [number, string | undefined] = [0, undefined];
    const change = (to: number, toKey = key) => {
      this.#count(key, -counts);
      counts = to;
      key = toKey;
      this.#count(key, counts);
    };
    change(1, firstKey);
    return {
      pause: () => change(0),
      resume: () => change(1),
      chargeTo: (verifiedKey) => change(counts, verifiedKey),
      end: (nowMs) => {
        change(0);
        this.#measureThroughput(nowMs);
        this.#done += 1;
      },
    };
  }

  #count(key: string | undefined, requests: number): void {
    this.#inProgress += requests;
    if (key === undefined || requests === 0) return;
    const ofKey = (this.#inProgressByKey.get(key) ?? 0) + requests;
    if (ofKey === 0) this.#inProgressByKey.delete(key);
    else this.#inProgressByKey.set(key, ofKey);
  }

  #measureThroughput(nowMs: number): void {
    const elapsedMs = nowMs - this.#windowSinceMs;
    if (elapsedMs < windowMs) return;
    this.#bestPerMs = Math.max(this.#done / elapsedMs, this.#bestPerMs * decayFactor);
    this.#done = 0;
    this.#windowSinceMs = nowMs;
  }
}

/**
 * Throws `busy`, but first lets the server read a body that arrived with the head, so that the connection can be
 * reused.
 */
export async function refuseAsOverloaded(): Promise<never> {
  await Promise.resolve();
  throw new CopysetError('busy', 'the server has more requests than it can process in time');
}
