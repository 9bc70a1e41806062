/**
 * Decides how long a member waits for another one. A seeder that waits for a slow site is healthy, and if its callers
 * gave up, they would all ask the site and make it slower still. So the limit follows how long the site has recently
 * taken, for this member and for the other seeders. A seeder's own times never raise the limit for that seeder.
 */
import { type CallOptions, LinkedAbort } from '../../../base/async/abort.ts';
import type { Clock, Deadline } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';

const minWaitMs = 30_000;
const maxWaitMs = 10 * 60_000;
const slowestFactor = 3;
const recentMs = 5 * 60_000;

/** `share` is the fraction of the usual limit that a call gets. */
export type WaitOptions = CallOptions & { readonly share?: number };

export class Patience {
  readonly #clock: Clock;
  /** The slowest recent fetch of each seeder. This member's own has the key undefined. */
  readonly #slowest = new Map<string | undefined, { readonly tookMs: number; readonly atMs: number }>();
  /** This member's running fetches from the site, oldest first. */
  readonly #running = new Set<{ readonly startedMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Measures a fetch from the site, which `seeder` makes, or by default this member. */
  async measure<T>(fetch: () => Promise<T>, seeder?: string): Promise<T> {
    const running = { startedMs: this.#clock.monotonicMs() };
    if (seeder === undefined) this.#running.add(running);
    const result = await fetch().finally(() => this.#running.delete(running));
    const atMs = this.#clock.monotonicMs();
    const tookMs = atMs - running.startedMs;
    const known = this.#slowest.get(seeder);
    if (known === undefined || tookMs >= known.tookMs || atMs - known.atMs > recentMs)
      this.#slowest.set(seeder, { tookMs, atMs });
    return result;
  }

  forget(member: string): void {
    this.#slowest.delete(member);
  }

  /** Returns a deadline for a call to the member. It moves if the site turns out to be slow meanwhile. */
  deadlineFor(member: string, { signal, share = 1 }: WaitOptions): Deadline {
    const clock = this.#clock;
    const startedMs = clock.monotonicMs();
    const check = () => {
      const leftMs = startedMs + share * this.#limitMs(member) - clock.monotonicMs();
      if (leftMs >= 1) cancel = clock.timer(leftMs, check);
      else limit.abort(new CopysetError('timeout', `member ${member} takes too long`));
    };
    let cancel = clock.timer(share * minWaitMs, check);
    const limit = new LinkedAbort(signal, () => cancel());
    return limit;
  }

  #limitMs(member: string): number {
    const nowMs = this.#clock.monotonicMs();
    const [oldest] = this.#running;
    let slowestMs = nowMs - (oldest?.startedMs ?? nowMs);
    for (const [seeder, { tookMs, atMs }] of this.#slowest) {
      if (seeder !== member && nowMs - atMs <= recentMs) slowestMs = Math.max(slowestMs, tookMs);
    }
    return Math.min(maxWaitMs, Math.max(minWaitMs, slowestFactor * slowestMs));
  }
}
