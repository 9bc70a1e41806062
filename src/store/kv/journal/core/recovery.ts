/**
 * Decides which history a store continues after a restart, based on what each journal contains. All acknowledged
 * commits depend on this decision, so it is a pure function. docs/formats/journal.md explains why it never loses a
 * commit.
 */

import type { ErrorCode } from '../../../../base/errors.ts';
import type { VolumeId } from '../../../../contracts/storage/ids.ts';
import type { Revision } from '../../kv.ts';
import type { JournalSet, PlacedSet } from './history.ts';
import { type Chain, comparePoints, type Point, type TermRun } from './history.ts';

/** The size W of a write quorum. It is a majority, so any two write quorums overlap. */
export function writeQuorum(members: number): number {
  return Math.floor(members / 2) + 1;
}

/**
 * The size of a read quorum, J - W + 1 for J journals. It is the smallest group that overlaps with every write quorum.
 */
export function readQuorum(members: number): number {
  return members - writeQuorum(members) + 1;
}

export function canWrite({ members }: JournalSet, has: (id: VolumeId) => boolean): boolean {
  return members.filter(has).length >= writeQuorum(members.length);
}

function canRead({ members }: JournalSet, has: (id: VolumeId) => boolean): boolean {
  return members.filter(has).length >= readQuorum(members.length);
}

/** The members of all sets, without duplicates. */
export function membersOf(sets: readonly JournalSet[]): VolumeId[] {
  return [...new Set(sets.flatMap(({ members }) => members))];
}

export function sameVolumes(left: readonly VolumeId[], right: readonly VolumeId[]): boolean {
  return left.length === right.length && left.every((id) => right.includes(id));
}

/**
 * What is known about a journal that could be read at least in part. `sets` lists the sets that it records, oldest
 * first. `committed` is the highest sequence that its records declare to be committed.
 */
type JournalFacts = {
  readonly id: VolumeId;
  readonly sets: readonly PlacedSet[];
  readonly committed: number;
  /** The incarnation in the snapshot of the journal, or undefined if no snapshot is readable. */
  readonly incarnation: string | undefined;
};

/** A journal that has a snapshot and all later records, up to `tail`. */
export type IntactJournal = JournalFacts & {
  readonly state: 'intact';
  readonly base: Point;
  readonly tail: Point;
  /** The start of the available records, which is often older than the newest snapshot. */
  readonly chain: Chain;
  readonly runs: readonly TermRun[];
};

/**
 * A journal in which data that was once durable is unreadable. `reached` is its newest readable record, or undefined if
 * the end of the journal is unknown.
 */
export type DamagedJournal = JournalFacts & { readonly state: 'damaged'; readonly reached: Point | undefined };

export type JournalReport =
  | IntactJournal
  | DamagedJournal
  /** The disk is unavailable, failing or hung. */
  | { readonly id: VolumeId; readonly state: 'missing' }
  /** The directory is available but contains no journal of this store. */
  | { readonly id: VolumeId; readonly state: 'empty' }
  /** The journal came back after an operator had accepted its loss. */
  | { readonly id: VolumeId; readonly state: 'outdated' };

/** The state of the inner store, the database that the journals protect. Revision 0 means that it must be rebuilt. */
export type InnerState = { readonly revision: Revision; readonly incarnation: string };

export type Adoption = {
  readonly kind: 'adopt';
  /** The journal whose history is used, or undefined if the inner store already contains the whole history. */
  readonly source: IntactJournal | undefined;
  readonly tail: Point;
  /**
   * The current sets of journals. There are two if it is unknown whether a change of the set was committed. Records
   * then need a write quorum in each set.
   */
  readonly sets: readonly PlacedSet[];
};

export type Refusal = {
  readonly kind: 'refuse';
  readonly code: Extract<ErrorCode, 'journal.missing' | 'journal.damaged' | 'catalog.damaged'>;
  readonly reason: string;
  /** The journals whose return could allow the start. One of them may be enough. */
  readonly needed: readonly VolumeId[];
};

export type Decision = Adoption | Refusal | { readonly kind: 'create' };

/**
 * Decides whether to adopt a history, create new journals, or refuse to start. Damaged journals are ignored if the
 * intact ones make up a read quorum, because a record that is missing from a whole read quorum was never committed.
 */
export function decideRecovery(reports: readonly JournalReport[], inner: InnerState): Decision {
  const known = newestCommittedSet(reports);
  if (known === undefined || isHalfCreated(reports, inner)) return decideCreation(reports, inner);
  const intact = adoptBest(reports.filter(isIntact), known, { reports, inner });
  const decision = intact.kind === 'adopt' ? intact : adoptBest(reports.filter(hasEnd), known, { reports, inner });
  return decision.kind === 'adopt' ? checkProofs(decision, { reports, inner }) : decision;
}

export type RecoveryInput = { readonly reports: readonly JournalReport[]; readonly inner: InnerState };

function isIntact(report: JournalReport): report is IntactJournal {
  return report.state === 'intact';
}

/** Whether the newest record of the journal is known, so that its history can be compared with others. */
function hasEnd(report: JournalReport): report is ReadableJournal {
  return endOf(report) !== undefined;
}

type ReadableJournal = IntactJournal | DamagedJournal;

export function endOf(report: JournalReport): Point | undefined {
  if (report.state === 'intact') return report.tail;
  return report.state === 'damaged' ? report.reached : undefined;
}

/** The current set according to the readable journals. */
export function newestCommittedSet(reports: readonly JournalReport[]): PlacedSet | undefined {
  return reports
    .filter(wasRead)
    .flatMap(({ sets, committed }) => sets.filter(({ sequence }) => sequence <= committed))
    .toSorted((left, right) => right.set.number - left.set.number)[0];
}

function wasRead(report: JournalReport): report is IntactJournal | DamagedJournal {
  return report.state === 'intact' || report.state === 'damaged';
}

/**
 * Chooses the newest history among the `readable` journals. They must be a read quorum of every set that is current in
 * that history.
 */
function adoptBest(
  readable: readonly ReadableJournal[],
  known: PlacedSet,
  { reports, inner }: RecoveryInput,
): Adoption | Refusal {
  const { sets, best } = settleSets(readable, known);
  const among = (some: readonly JournalReport[]) => (id: VolumeId) => some.some((report) => report.id === id);
  const without = (has: (id: VolumeId) => boolean) => membersOf(sets.map(({ set }) => set)).filter((id) => !has(id));
  const read = among(readable);
  if (best === undefined || !sets.every(({ set }) => canRead(set, read))) {
    return refuse('journal.missing', `too few journals of set ${known.set.number} can be read`, without(read));
  }
  const there = among(reports.filter(({ state }) => state !== 'missing'));
  if (!sets.every(({ set }) => canWrite(set, there))) {
    return refuse('journal.missing', `too few journals of set ${known.set.number} can be written`, without(there));
  }
  const tail = endOf(best) as Point;
  if (best.state === 'intact') return { kind: 'adopt', source: best, tail, sets };
  const covered = inner.revision === tail.revision && inner.incarnation === best.incarnation;
  if (covered) return { kind: 'adopt', source: undefined, tail, sets };
  const reason = `the journal of volume ${best.id} is damaged before its end`;
  return refuse('journal.damaged', reason, [...without(read), best.id]);
}

type SetResolution = { readonly sets: readonly PlacedSet[]; readonly best: ReadableJournal | undefined };

/**
 * Finds the newest history among the members of the known set. If that history introduces a newer set, the search is
 * repeated with the members of both sets.
 */
function settleSets(readable: readonly ReadableJournal[], known: PlacedSet): SetResolution {
  let sets: readonly PlacedSet[] = [known];
  for (;;) {
    const members = membersOf(sets.map(({ set }) => set));
    const best = bestOf(readable.filter(({ id }) => members.includes(id)));
    const pending = (best?.sets ?? []).filter(({ set }) => set.number > known.set.number);
    const settled = [known, ...pending];
    if (settled.every(({ set }) => set.members.every((id) => members.includes(id)))) return { sets: settled, best };
    sets = settled;
  }
}

/**
 * Returns the journal with the highest term and, within that term, the longest history. Ties go to the intact journal
 * with the most records.
 */
function bestOf(readable: readonly ReadableJournal[]): ReadableJournal | undefined {
  return readable.toSorted(compareReports).at(-1);
}

function compareReports(left: ReadableJournal, right: ReadableJournal): number {
  const byEnd = comparePoints(endOf(left) as Point, endOf(right) as Point);
  return byEnd !== 0 ? byEnd : firstRecord(right) - firstRecord(left);
}

function firstRecord(report: ReadableJournal): number {
  return report.state === 'intact' ? report.chain.after : Number.MAX_SAFE_INTEGER;
}

/**
 * Checks that the adopted history contains everything that the inner store has accepted, and everything that any record
 * declares to be committed. Those commits may have been acknowledged.
 */
function checkProofs(decision: Adoption, { reports, inner }: RecoveryInput): Adoption | Refusal {
  const { source, tail, sets } = decision;
  const others = membersOf(sets.map(({ set }) => set)).filter(
    (id) => !reports.some((one) => one.id === id && isIntact(one)),
  );
  const ours = reports.filter(wasRead).filter((report) => report.incarnation === (source ?? inner).incarnation);
  const proven = Math.max(0, ...ours.map(({ committed }) => committed));
  if (proven > tail.sequence) {
    return refuse(
      'journal.missing',
      `record ${proven} was committed, but the available journals end at ${tail.sequence}`,
      others,
    );
  }
  if (inner.revision === 0) return decision;
  if (source !== undefined && source.incarnation !== inner.incarnation) {
    return refuse('catalog.damaged', 'the catalog and its journals have different incarnations', others);
  }
  if (inner.revision <= tail.revision) return decision;
  const reason = `the available journals end at revision ${tail.revision}, but the catalog is at ${inner.revision}`;
  return refuse('journal.missing', reason, others);
}

/** Whether the first start was interrupted, so that only some journals exist and none of them has a record. */
function isHalfCreated(reports: readonly JournalReport[], inner: InnerState): boolean {
  const bare = reports.every(
    (report) => report.state === 'empty' || (report.state === 'intact' && report.tail.sequence === 0),
  );
  return bare && inner.revision === 0 && reports.some(({ state }) => state === 'empty');
}

function decideCreation(reports: readonly JournalReport[], inner: InnerState): Decision {
  if (reports.some(({ state }) => state === 'outdated'))
    return refuse('journal.missing', 'the available journals are outdated: their loss was accepted', []);
  const damaged = reports.filter(({ state }) => state === 'damaged').map(({ id }) => id);
  if (damaged.length > 0) return refuse('journal.damaged', 'no journal can be read', damaged);
  const missing = reports.filter(({ state }) => state === 'missing').map(({ id }) => id);
  const withoutJournal = inner.revision === 0 ? 'the first start needs every journal' : 'no journal is available';
  if (missing.length > 0) return refuse('journal.missing', withoutJournal, missing);
  if (inner.revision === 0) return { kind: 'create' };
  const all = reports.map(({ id }) => id);
  return refuse('journal.missing', `the catalog is at revision ${inner.revision}, but the journals are empty`, all);
}

function refuse(code: Refusal['code'], reason: string, needed: readonly VolumeId[]): Refusal {
  return { kind: 'refuse', code, reason, needed };
}

/** The data from which the store continues if an operator accepts the loss. */
export type Remaining = {
  /** The journal with the newest history, or undefined if the inner store is at least as new. */
  readonly journal: IntactJournal | undefined;
  readonly revision: Revision;
  /** Journals that may contain newer commits. */
  readonly lost: readonly VolumeId[];
  /**
   * The newest revision in a damaged journal, if it is newer than `revision`. It cannot be used, because earlier
   * commits are lost.
   */
  readonly unusable: Revision | undefined;
};

/**
 * Returns the generation of an incarnation, for example 3 for `3.0123456789abcdef`. The incarnation of a new store has
 * no prefix and is generation 0.
 */
function generationOf(incarnation: string | undefined): number {
  return Number(/^(\d+)\./.exec(incarnation ?? '')?.[1] ?? 0);
}

export function nextIncarnation({ reports, inner }: RecoveryInput, id: string): string {
  return `${newestGeneration({ reports, inner }) + 1}.${id}`;
}

function newestGeneration({ reports, inner }: RecoveryInput): number {
  const found = reports.map((report) => ('incarnation' in report ? generationOf(report.incarnation) : 0));
  return Math.max(...found, inner.revision > 0 ? generationOf(inner.incarnation) : 0);
}

/**
 * Marks the journals of earlier generations as outdated. Each time an operator accepts a loss, the store gets a new
 * incarnation of the next generation. Everything of an earlier generation is outdated, however long its history is. An
 * outdated inner store must be rebuilt.
 */
export function markOutdated({ reports, inner }: RecoveryInput): RecoveryInput {
  const newest = newestGeneration({ reports, inner });
  const isOutdated = (incarnation: string | undefined) => generationOf(incarnation) < newest;
  return {
    reports: reports.map((report) =>
      'incarnation' in report && report.incarnation !== undefined && isOutdated(report.incarnation)
        ? { id: report.id, state: 'outdated' }
        : report,
    ),
    inner: isOutdated(inner.incarnation) ? { ...inner, revision: 0 } : inner,
  };
}

/** Finds the newest usable data, or returns undefined if nothing is left. Call `markOutdated` first. */
export function findRemaining({ reports, inner }: RecoveryInput): Remaining | undefined {
  const intact = reports.filter((report) => report.state === 'intact');
  const best = intact.toSorted((left, right) => comparePoints(left.tail, right.tail)).at(-1);
  if (best === undefined && inner.revision === 0) return undefined;
  const isInnerNewest =
    best === undefined || (inner.incarnation === best.incarnation && inner.revision >= best.tail.revision);
  const revision = isInnerNewest ? inner.revision : best.tail.revision;
  const reached = Math.max(0, ...reports.map((report) => endOf(report)?.revision ?? 0));
  const set = newestCommittedSet(reports)?.set;
  const members = set === undefined ? reports.map(({ id }) => id) : membersOf([set]);
  return {
    journal: isInnerNewest ? undefined : best,
    revision,
    lost: members.filter((id) => !intact.some((report) => report.id === id)),
    unusable: reached > revision ? reached : undefined,
  };
}
