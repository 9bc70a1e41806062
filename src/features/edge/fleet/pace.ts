/**
 * A member that takes ten seconds for each block never reaches the limit of patience.ts, but every download of the
 * fleet waits for it. So its calls are also compared with the same calls to the other members. A slow site, and a
 * caller that is slow itself, delay all of them alike.
 */
import type { Clock } from '../../../base/clock.ts';

const minLagMs = 2_000;
const lagFactor = 10;
const maxLagsInRow = 3;

type Timing = { readonly tookMs: number; readonly endedMs: number; readonly lagsInRow: number };

/** The last call of one kind to each member. */
export class Pace {
  readonly #clock: Clock;
  readonly #last = new Map<string, Timing>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Notes a call that has just been answered, and returns whether the member keeps lagging behind the others. */
  note(member: string, startedMs: number): boolean {
    const endedMs = this.#clock.monotonicMs();
    const tookMs = endedMs - startedMs;
    const isLagging = tookMs > minLagMs && tookMs > lagFactor * this.#medianMsWithout(member);
    const before = this.#last.get(member) ?? { endedMs: startedMs, lagsInRow: 0 };
    // Calls that overlap count once, because one pause delays them all.
    if (isLagging && before.lagsInRow > 0 && startedMs < before.endedMs) return false;
    const lagsInRow = isLagging ? before.lagsInRow + 1 : 0;
    this.#last.set(member, { tookMs, endedMs, lagsInRow });
    return lagsInRow >= maxLagsInRow;
  }

  forget(member: string): void {
    this.#last.delete(member);
  }

  #medianMsWithout(member: string): number {
    const times = [...this.#last].flatMap(([name, { tookMs }]) => (name === member ? [] : tookMs));
    return times.sort((left, right) => left - right)[times.length >> 1] ?? Number.POSITIVE_INFINITY;
  }
}
