/**
 * Lets the pauses of jobs end together. Waking a process costs more than most rounds do, and the catalog sends the
 * small reads of one iteration of the event loop in one call.
 */
import type { Clock } from '../clock.ts';

/** A pause that is a multiple of one of these ends on such a multiple of the monotonic clock. */
const gridsMs = [1_000, 500];
/** A pause is shortened by at most this share, so a job may need several rounds to get in step. */
const maxShortening = 0.1;
/** A timer can fire this much before its time. */
const earlyMs = 2;

type Tick = { readonly actions: Set<() => void>; readonly cancel: () => void };

export class Ticks {
  readonly #clock: Clock;
  /** The scheduled ticks, by their monotonic time. */
  readonly #pending = new Map<number, Tick>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Works like the `timer` of a clock, but may call `act` up to a tenth of `ms` earlier. */
  timer(ms: number, act: () => void): () => void {
    const gridMs = gridsMs.find((each) => ms >= each && ms % each === 0);
    if (gridMs === undefined) return this.#clock.timer(ms, act);
    const nowMs = this.#clock.monotonicMs();
    const atMs = Math.floor((nowMs + ms + earlyMs) / gridMs) * gridMs;
    const minMs = ms - maxShortening * ms;
    if (atMs - nowMs < minMs) return this.#clock.timer(minMs, act);
    const { actions, cancel } = this.#pending.getOrInsertComputed(atMs, () => this.#schedule(atMs, nowMs));
    actions.add(act);
    return () => {
      if (!actions.delete(act) || actions.size > 0 || this.#pending.get(atMs)?.actions !== actions) return;
      cancel();
      this.#pending.delete(atMs);
    };
  }

  #schedule(atMs: number, nowMs: number): Tick {
    const actions = new Set<() => void>();
    const cancel = this.#clock.timer(Math.ceil(atMs - nowMs), () => {
      this.#pending.delete(atMs);
      for (const act of actions) act();
    });
    return { actions, cancel };
  }
}
