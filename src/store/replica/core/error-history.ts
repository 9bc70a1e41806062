/**
 * Decides whether the errors of a disk are growing, without I/O.
 *
 * The time at which damage is found says little, because scrubs and reads discover the damage of one event over days.
 * So errors are grouped into incidents, and an error begins a new incident only if it must be newer than the last one:
 *
 * - a write has failed,
 * - the damaged copy was written after the last incident began, or
 * - a scrub has verified the whole disk since the last incident began.
 *
 * An event in the middle of a scrub is found partly by that scrub and partly by the next. It can therefore look like
 * two incidents, but never like three.
 */

export type DiskError = {
  /** Identifies the block. Each block counts only once. */
  readonly block: string;
  /** When the error was noticed. All times come from a wall clock that does not step while the process runs. */
  readonly atMs: number;
  /** When the copy was written, if that is known. For a failed write, this equals `atMs`. */
  readonly writtenAtMs: number | undefined;
  /** When a scrub had last finished at the time of the error; 0 if none had. */
  readonly scrubbedAtMs: number;
};

export type ErrorCounts = { readonly errors: number; readonly incidents: number };

type Incident = { readonly beganMs: number; readonly scrubbedAtMs: number; errors: number };

const windowMs = 30 * 86_400_000;
const maxIncidents = 1_000;
const maxKnownBlocks = 10_000;

/** Ceph warns about a disk after the same number of repaired reads. */
const growing: ErrorCounts = { errors: 10, incidents: 3 };

export function areGrowing({ errors, incidents }: ErrorCounts): boolean {
  return errors >= growing.errors && incidents >= growing.incidents;
}

/** Whether the disk is at least halfway to the limits of `areGrowing`. */
export function areRecurring({ errors, incidents }: ErrorCounts): boolean {
  return areGrowing({ errors: 2 * errors, incidents: 2 * incidents });
}

export class ErrorHistory {
  readonly #minGapMs: number;
  readonly #known = new Set<string>();
  #incidents: Incident[] = [];

  /** Two incidents begin at least `minGapMs` apart. */
  constructor(minGapMs: number) {
    this.#minGapMs = minGapMs;
  }

  has(block: string): boolean {
    return this.#known.has(block);
  }

  record({ block, atMs, writtenAtMs = 0, scrubbedAtMs }: DiskError): void {
    if (this.#known.has(block)) return;
    this.#expire(atMs);
    const last = this.#incidents.at(-1);
    const isNewCopy = writtenAtMs > (last?.beganMs ?? atMs - 1);
    // Once blocks cannot be remembered any more, old damage could be counted again by every scrub.
    if (this.#known.size < maxKnownBlocks) this.#known.add(block);
    else if (!isNewCopy) return;
    const isSame = last !== undefined && !isNewCopy && scrubbedAtMs <= last.scrubbedAtMs;
    if (last !== undefined && (isSame || atMs - last.beganMs < this.#minGapMs)) last.errors += 1;
    else this.#incidents.push({ beganMs: atMs, scrubbedAtMs, errors: 1 });
  }

  /** The errors of the last 30 days. */
  count(nowMs: number): ErrorCounts {
    this.#expire(nowMs);
    return { errors: this.#incidents.reduce((sum, { errors }) => sum + errors, 0), incidents: this.#incidents.length };
  }

  #expire(nowMs: number): void {
    this.#incidents = this.#incidents.filter(({ beganMs }) => nowMs - beganMs < windowMs).slice(-maxIncidents);
  }
}
