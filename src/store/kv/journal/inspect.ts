/**
 * Reads all journals without locking or changing anything. This is used to verify them and to show what a start would
 * find.
 */
import { present } from '../../../base/assert.ts';
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { type CopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import type { StoreId, VolumeId } from '../../../contracts/storage/ids.ts';
import type { Change, Revision } from '../kv.ts';
import { AdoptedHistory } from './catch-up.ts';
import { comparePoints } from './core/history.ts';
import {
  decideRecovery,
  findRemaining,
  type InnerState,
  type IntactJournal,
  type JournalReport,
  markOutdated,
  newestCommittedSet,
  type Refusal,
  type Remaining,
} from './core/recovery.ts';
import type { JournalPlace, ReadablePlace } from './files.ts';
import { type JournalProblem, type JournalView, readJournal, verifyJournal } from './journal-view.ts';
import { readRecords } from './log-file.ts';
import { contentOf } from './log-format.ts';
import { defaultJournalLimits } from './options.ts';
import { diskWithTimeouts } from './read-disk.ts';

export type JournalVerification = {
  readonly id: VolumeId;
  readonly path: string;
  readonly state: JournalReport['state'];
  /** The newest commit in the journal. */
  readonly revision: Revision | undefined;
  readonly bytes: number;
  readonly problems: readonly JournalProblem[];
};

type VerifiedReport = { readonly verification: JournalVerification; readonly report: JournalReport };

/**
 * Checks all journals of the current set, or all given directories if no journal names the set. An incomplete record at
 * the end is not an error.
 */
export async function verifyPlaces(
  places: readonly ReadablePlace[],
  storeId: StoreId,
  options: CallOptions = {},
): Promise<JournalVerification[]> {
  const verified = await Promise.all(places.map((place) => verifyPlace(place, storeId, options)));
  const known = newestCommittedSet(verified.map(({ report }) => report));
  return verified
    .map(({ verification }) => verification)
    .filter(({ id }) => known === undefined || known.set.members.includes(id));
}

async function verifyPlace(place: ReadablePlace, storeId: StoreId, options: CallOptions): Promise<VerifiedReport> {
  const { id } = place;
  const path = place.disk.root;
  try {
    const { view, problems } = await verifyJournal(place, storeId, options);
    const { report, bytes } = view;
    const revision = report.state === 'intact' ? report.tail.revision : undefined;
    return { verification: { id, path, state: report.state, revision, bytes, problems }, report };
  } catch (cause) {
    throwIfAborted(options.signal);
    const problems = [{ file: '', problem: toCopysetError(cause).message }];
    const verification = { id, path, state: 'missing' as const, revision: undefined, bytes: 0, problems };
    return { verification, report: { id, state: 'missing' } };
  }
}

export type Examination = {
  /** Why the store cannot start; undefined if it can. */
  readonly refusal: Refusal | undefined;
  /** The data from which the store could continue, or undefined if nothing is left. */
  readonly remaining: Remaining | undefined;
  /** For each journal, its state or the error that prevented reading it. */
  readonly journals: ReadonlyMap<VolumeId, string>;
  /** The newest changes in the remaining journal. */
  readonly newestChanges: readonly Change[];
};

export type ExaminationInput = {
  readonly places: readonly JournalPlace[];
  readonly storeId: StoreId;
  readonly inner: InnerState;
  readonly clock: Clock;
};

type JournalReadResult = {
  readonly place: ReadablePlace;
  readonly report: JournalReport;
  readonly view?: JournalView;
  readonly error?: CopysetError;
};

/** How many of the newest records are read. This should be enough to include a change of an object. */
const newestRecords = 1000;

export async function examineJournals({ places, storeId, inner, clock }: ExaminationInput): Promise<Examination> {
  const found = await Promise.all(
    places.map(({ id, disk }) => {
      return readPlace({ id, disk: diskWithTimeouts(disk, clock, defaultJournalLimits.inspectTimeoutMs) }, storeId);
    }),
  );
  const shown = markOutdated({ reports: found.map(({ report }) => report), inner });
  const decision = decideRecovery(shown.reports, shown.inner);
  const remaining = findRemaining(shown);
  const states = shown.reports.map(({ id, state }, at) => {
    const error = found[at]?.error;
    return [id, error?.code === 'disk.not_found' ? state : (error?.message ?? state)] as const;
  });
  return {
    refusal: decision.kind === 'refuse' ? decision : undefined,
    remaining,
    journals: new Map(states),
    newestChanges: remaining?.journal === undefined ? [] : await changesOf(remaining.journal, found, storeId),
  };
}

/**
 * Whether the journals have commits, and everything that is needed to rebuild a database. As in a recovery, the
 * snapshot may come from another journal than the records, and damage to the records before it does not matter.
 */
export async function hasCompleteHistory(
  places: readonly ReadablePlace[],
  storeId: StoreId,
  { signal }: CallOptions = {},
): Promise<boolean> {
  const found = await Promise.all(places.map((place) => readPlace(place, storeId)));
  const intact = found.flatMap(({ report }) => (report.state === 'intact' ? report : []));
  const [newest] = intact.toSorted((left, right) => comparePoints(right.tail, left.tail));
  if (newest === undefined || newest.tail.revision === 0) return false;
  const sources = found.flatMap(({ place, view }) => (view === undefined ? [] : { place, view }));
  for (const { header, snapshot } of new AdoptedHistory(storeId, newest, sources).snapshots()) {
    if (header.point.sequence > newest.tail.sequence) continue;
    try {
      for await (const _ of snapshot.batches) throwIfAborted(signal);
      return true;
    } catch (error) {
      throwIfAborted(signal);
      throwIfBug(error);
    }
  }
  return false;
}

async function readPlace(place: ReadablePlace, storeId: StoreId): Promise<JournalReadResult> {
  try {
    const view = await readJournal(place, storeId);
    return { place, report: view.report, view };
  } catch (error) {
    return { place, report: { id: place.id, state: 'missing' }, error: toCopysetError(error) };
  }
}

async function changesOf({ id, chain, tail }: IntactJournal, found: readonly JournalReadResult[], storeId: StoreId) {
  const { place, view } = present(
    found.find((each) => each.place.id === id),
    'the remaining journal',
  );
  const after = Math.max(chain.after, tail.sequence - newestRecords);
  const changes: Change[] = [];
  for await (const record of readRecords({ place, storeId, files: view?.files ?? [], after, until: tail.sequence })) {
    const content = contentOf(record);
    if (content.kind === 'batch') changes.push(...content.changes);
  }
  return changes;
}
