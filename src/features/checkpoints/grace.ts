/**
 * Measures for how long something has been as it is now. The times in the records cannot tell, because clocks jump. So
 * a pass notes what it sees, in memory and on the monotonic clock, and a new process waits again.
 */
import { hex, utf8 } from '../../base/bytes.ts';
import { sha256 } from '../../base/hash/hash.ts';

/** Since when each fact has been seen. */
export type Sightings = ReadonlyMap<string, number>;

/** Passes remember digests, so that long keys take no more memory than short ones. */
export function digestOf(text: string): string {
  return hex(sha256(utf8(text)));
}

/** The grace periods of one run during one pass. */
export class Grace {
  /** The next pass gets only these, so a fact that this pass has not seen must wait again. */
  readonly sightings = new Map<string, number>();
  readonly #earlier: Sightings | undefined;
  readonly #nowMs: number;
  readonly #graceMs: number;

  /** `nowMs` is a monotonic time after the run and the reports of its sites were read. */
  constructor(earlier: Sightings | undefined, { nowMs, graceMs }: { nowMs: number; graceMs: number }) {
    this.#earlier = earlier;
    this.#nowMs = nowMs;
    this.#graceMs = graceMs;
  }

  /** Notes a fact, and returns whether every pass has seen it for the grace period. */
  observe(fact: string): boolean {
    const sinceMs = this.#earlier?.get(fact) ?? this.#nowMs;
    this.sightings.set(fact, sinceMs);
    return this.#nowMs - sinceMs >= this.#graceMs;
  }
}
