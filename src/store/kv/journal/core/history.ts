/**
 * Models the history in one journal, without I/O. Each record has a sequence number and a term. All records of a term
 * come from one writer. So if two journals have records of the same term, they are identical up to the last record of
 * that term that both have.
 */

import { equalBytes } from '../../../../base/bytes.ts';
import type { VolumeId } from '../../../../contracts/storage/ids.ts';
import type { Revision } from '../../kv.ts';

/** `number` orders terms; `nonce` distinguishes two starts that chose the same number independently. */
export type Term = { readonly number: number; readonly nonce: string };

/**
 * A position in the log. Records are chained by their hashes, so a point identifies the whole history up to its record.
 */
export type Point = {
  readonly sequence: number;
  readonly term: Term;
  /** The revision of the newest commit up to here. */
  readonly revision: Revision;
  /** SHA-256 of the record. */
  readonly hash: Uint8Array;
};

/** A term, and the sequence of the last record that a history has in that term. */
export type TermRun = { readonly term: Term; readonly last: number };

function sameTerm(left: Term, right: Term): boolean {
  return left.number === right.number && left.nonce === right.nonce;
}

/**
 * Positive if `left` is newer: it has the higher term or, in the same term, the longer history. Zero if both are equal.
 */
export function comparePoints(left: Point, right: Point): number {
  return left.term.number - right.term.number || left.sequence - right.sequence;
}

/** The sequence up to which two histories are equal; undefined if they have no common term. */
export function sharedSequence(left: readonly TermRun[], right: readonly TermRun[]): number | undefined {
  for (const { term, last } of left.toReversed()) {
    const other = right.find((run) => sameTerm(run.term, term));
    if (other !== undefined) return Math.min(last, other.last);
  }
  return undefined;
}

/** Adds a point to the end of `runs`. */
export function extendRuns(runs: TermRun[], { term, sequence }: Point): void {
  const newest = runs.at(-1);
  if (newest !== undefined && sameTerm(newest.term, term)) runs[runs.length - 1] = { term, last: sequence };
  else runs.push({ term, last: sequence });
}

/** A readable record, and the sequence up to which the journal had synced when it wrote the record. */
export type SeenRecord = {
  readonly point: Point;
  readonly previousHash: Uint8Array;
  readonly previousRevision: Revision;
  readonly committed: number;
  readonly synced: number;
  /** The new set of journals, if the record changes the set. */
  readonly set: JournalSet | undefined;
};

/**
 * The start of an unbroken series of records. All records after the sequence `after` are available, and `revision` is
 * the revision at that sequence.
 */
export type Chain = { readonly after: number; readonly revision: Revision };

/** A series of consecutive records. */
type RecordSeries = { readonly chain: Chain; readonly runs: TermRun[]; last: Point };

/**
 * Walks the files and records of a journal in order. It finds the end of the history, and detects whether data that
 * was once durable is missing.
 */
export class HistoryWalk {
  readonly sets: PlacedSet[] = [];
  readonly #base: Point | undefined;
  /** The newest consecutive records that the snapshot covers. */
  #covered: RecordSeries | undefined;
  readonly #runs: TermRun[] = [];
  /** The end of the contiguous history; undefined without a snapshot. */
  tail: Point | undefined;
  /** The newest readable record, even if there is a gap before it. */
  reached: Point | undefined;
  /** True if data that was once durable in this journal can no longer be read. */
  damaged: boolean;
  committed = 0;
  /** Everything up to this sequence was durable in this journal. */
  synced = 0;
  hasSkipped = false;

  constructor(base: { readonly point: Point; readonly set: JournalSet } | undefined) {
    this.damaged = base === undefined;
    if (base === undefined) return;
    const { point, set } = base;
    this.#base = point;
    this.tail = point;
    this.reached = point;
    this.committed = point.sequence;
    this.synced = point.sequence;
    extendRuns(this.#runs, point);
    this.sets.push({ set, sequence: point.sequence });
  }

  /** Call this at the start of a log file. Everything up to `previous` was durable when the file was created. */
  file(previous: Point, set: JournalSet): void {
    if (this.tail === undefined) this.sets.push({ set, sequence: previous.sequence });
    this.#expectDurable(previous.sequence, previous);
    this.#sync(previous.sequence);
  }

  record(seen: SeenRecord): void {
    if (this.#base !== undefined && seen.point.sequence <= this.#base.sequence) {
      this.#cover(seen);
      return;
    }
    if (this.#extend(seen)) return;
    this.#expectDurable(seen.synced, seen.point);
    if (this.damaged && !this.#isStale(seen.point)) this.#noteSet(seen);
  }

  /**
   * Continues at `to` as if the records after `from`, the one that was just read, had been read too. They must not
   * change the set. Returns false, without any effect, if they may contain a new term or the snapshot's last record.
   */
  skip(from: Point, to: Point): boolean {
    const isSameTerm = from.term.number === to.term.number && from.term.nonce === to.term.nonce;
    if (this.damaged || !isSameTerm || to.sequence <= from.sequence) return false;
    if (this.tail === from) {
      this.tail = to;
      this.#reach(to);
      extendRuns(this.#runs, to);
    } else {
      if (this.#covered?.last !== from || to.sequence >= (this.#base?.sequence ?? 0)) return false;
      this.#covered.last = to;
      extendRuns(this.#covered.runs, to);
    }
    this.hasSkipped = true;
    return true;
  }

  /** The start of the available records, which can be older than the snapshot. */
  get chain(): Chain {
    const { sequence = 0, revision = 0 } = this.#base ?? {};
    return this.#coveredToBase?.chain ?? { after: sequence, revision };
  }

  get runs(): readonly TermRun[] {
    const covered = this.#coveredToBase;
    return covered === undefined ? this.#runs : [...covered.runs.slice(0, -1), ...this.#runs];
  }

  get #coveredToBase(): RecordSeries | undefined {
    const { last } = this.#covered ?? {};
    const joins = last !== undefined && this.#base !== undefined && equalBytes(last.hash, this.#base.hash);
    return joins ? this.#covered : undefined;
  }

  #cover({ point, previousHash, previousRevision }: SeenRecord): void {
    const row = this.#covered;
    if (row !== undefined && point.sequence === row.last.sequence + 1 && equalBytes(previousHash, row.last.hash)) {
      row.last = point;
      extendRuns(row.runs, point);
      return;
    }
    const chain = { after: point.sequence - 1, revision: previousRevision };
    this.#covered = { chain, runs: [{ term: point.term, last: point.sequence }], last: point };
  }

  #extend({ point, previousHash, committed, synced, set }: SeenRecord): boolean {
    const { tail } = this;
    if (tail === undefined || this.damaged) return false;
    if (point.sequence !== tail.sequence + 1 || !equalBytes(previousHash, tail.hash)) return false;
    this.tail = point;
    this.#reach(point);
    extendRuns(this.#runs, point);
    this.committed = Math.max(this.committed, committed);
    this.#sync(synced);
    if (set !== undefined) this.sets.push({ set, sequence: point.sequence });
    return true;
  }

  /**
   * Handles a record or file header at `by` which states that everything up to `sequence` was durable. If the readable
   * history ends earlier, the journal is damaged.
   */
  #expectDurable(sequence: number, by: Point): void {
    if (this.#isStale(by)) return;
    if (this.tail !== undefined && sequence > this.tail.sequence) this.damaged = true;
    if (this.damaged) this.#reach(by);
  }

  /**
   * Whether the point is left over from a history that was replaced. In the valid history, sequences increase and terms
   * never decrease.
   */
  #isStale({ sequence, term }: Point): boolean {
    const { tail } = this;
    if (tail === undefined) return false;
    return sequence <= tail.sequence || term.number < tail.term.number;
  }

  #sync(sequence: number): void {
    this.synced = Math.max(this.synced, Math.min(sequence, this.tail?.sequence ?? 0));
  }

  #reach(point: Point): void {
    if (this.reached === undefined || comparePoints(point, this.reached) > 0) this.reached = point;
  }

  #noteSet({ set, point, committed }: SeenRecord): void {
    this.committed = Math.max(this.committed, committed);
    if (set !== undefined && !this.sets.some((known) => known.sequence === point.sequence)) {
      this.sets.push({ set, sequence: point.sequence });
    }
  }
}

export type JournalSet = { readonly number: number; readonly members: readonly VolumeId[] };

/** A set of journals and the sequence of the record that introduced it. The first set has sequence 0. */
export type PlacedSet = { readonly set: JournalSet; readonly sequence: number };
