/**
 * Reads the holdings for a monitor, which must go on with its checks although a long repair queue takes minutes. All
 * callers share one scan. It outlasts them, and ends at the latest when the catalog is closed.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { settlesWithin } from '../../base/clock.ts';
import type { Holdings } from './core/may-fail.ts';
import { readDistrusted, readHoldings } from './holdings.ts';
import type { ReplicaState } from './readability.ts';

/** Callers wait for a scan until it is this old. */
const waitMs = 500;
/** A faster scan is not reused, and needs no rest. */
const slowMs = 200;
const restPerTimeTaken = 9;
/** A result or a failure is reused during the rest, but not for longer than this. */
const maxReuseMs = { result: 10_000, failure: 60_000 };

type Scan = { readonly result: Promise<Holdings>; readonly beganMs: number; end?: End };
type End = { readonly reusedUntilMs: number; readonly restUntilMs: number };

type Question = CallOptions & {
  /** The monotonic time at which the outage began. An earlier scan may have missed repairs that matter. */
  readonly sinceMs: number;
  /** Whether this outage was judged before. Scans for such questions take at most a tenth of the time. */
  readonly isRepeated: boolean;
};

export class HoldingsScan {
  readonly #state: ReplicaState;
  #scan: Scan | undefined;

  constructor(state: ReplicaState) {
    this.#state = state;
  }

  /** Resolves with undefined if the caller must ask again in its next round. */
  async poll(question: Question): Promise<Holdings | undefined> {
    const { registry, repair } = this.#state;
    const { clock } = repair;
    const scan = this.#scanFor(question);
    if (scan === undefined) return undefined;
    const leftMs = scan.beganMs + waitMs - clock.monotonicMs();
    if (leftMs > 0) await settlesWithin(scan.result, leftMs, { clock, signal: question.signal });
    if (scan.end === undefined) return undefined;
    const holdings = await scan.result;
    const trusted = holdings.trusted.difference(await readDistrusted(repair.kv, { signal: question.signal }));
    return { ...holdings, trusted: new Set(trusted.values().filter((id) => registry.isAvailable(id))) };
  }

  #scanFor({ sinceMs, isRepeated }: Question): Scan | undefined {
    const scan = this.#scan;
    if (scan === undefined) return this.#start();
    const isRecent = scan.beganMs >= sinceMs;
    if (scan.end === undefined) return isRecent ? scan : undefined;
    const nowMs = this.#state.repair.clock.monotonicMs();
    if (isRecent && nowMs < scan.end.reusedUntilMs) return scan;
    return isRepeated && nowMs < scan.end.restUntilMs ? undefined : this.#start();
  }

  #start(): Scan {
    const { clock } = this.#state.repair;
    const scan: Scan = { beganMs: clock.monotonicMs(), result: readHoldings(this.#state, {}) };
    const end = (reuseMs: number) => {
      const nowMs = clock.monotonicMs();
      const tookMs = nowMs - scan.beganMs;
      const restMs = tookMs < slowMs ? 0 : restPerTimeTaken * tookMs;
      scan.end = { reusedUntilMs: nowMs + Math.min(restMs, reuseMs), restUntilMs: nowMs + restMs };
    };
    scan.result.then(
      () => end(maxReuseMs.result),
      () => end(maxReuseMs.failure),
    );
    this.#scan = scan;
    return scan;
  }
}
