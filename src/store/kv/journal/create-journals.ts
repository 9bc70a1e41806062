/** Creates the journals of a store: at its first start, and after an operator accepted a loss. */

import { present } from '../../../base/assert.ts';
import { raceAbort } from '../../../base/async/abort.ts';
import { deadline } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { digestBytes } from '../../../base/hash/hash.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import type { Source } from './catch-up.ts';
import { AdoptedHistory, catchUp } from './catch-up.ts';
import type { JournalSet, Point } from './core/history.ts';
import type { JournalReport } from './core/recovery.ts';
import { endOf, nextIncarnation, type RecoveryInput, type Remaining } from './core/recovery.ts';
import { snapshotName } from './files.ts';
import { copyJournal, holdSnapshot, whileCopying } from './fill-journal.ts';
import type { Member } from './member.ts';
import { notReadyError } from './member.ts';
import type { JournalContext } from './options.ts';
import { readSnapshot, readSnapshotHeader } from './snapshot-file.ts';

const lossStep = 1_000_000;

/** The point before the first record. */
const origin: Point = {
  sequence: 0,
  term: { number: 0, nonce: '0000000000000000' },
  revision: 0,
  hash: new Uint8Array(digestBytes),
};

/** Creates an empty journal in every configured directory. */
export async function createJournals(context: JournalContext, findings: readonly Finding[]): Promise<void> {
  const domains = new Set(findings.map(({ member }) => member.place.domain));
  if (domains.size < findings.length) {
    throw new CopysetError('request.invalid', 'two journals are in one failure domain');
  }
  const set = { number: 1, members: findings.map(({ member }) => member.id) };
  const { incarnation } = await context.inner.status();
  await writeInitialJournals(context, findings, { previous: origin, set, incarnation, isForeign: true });
}

/** Starts a new history from the remaining data, in every reachable member. */
export async function recreateJournals(
  context: JournalContext,
  findings: readonly Finding[],
  shown: RecoveryInput & { readonly remaining: Remaining },
): Promise<void> {
  const { inner, random, storeId, progress } = context;
  const { journal } = shown.remaining;
  if (journal !== undefined) {
    const sources = findings.flatMap(({ source }) => source ?? []);
    const history = new AdoptedHistory(storeId, journal, sources);
    await catchUp({ inner, history, progress, damaged: () => undefined });
  }
  const seen = findings.flatMap(({ report }) => endOf(report) ?? []);
  const previous: Point = {
    sequence: Math.max(0, ...seen.map(({ sequence }) => sequence)) + 1,
    term: { number: Math.max(0, ...seen.map(({ term }) => term.number)) + 1, nonce: newId(random) },
    revision: (await inner.status()).revision,
    hash: random.bytes(digestBytes),
  };
  const last = newestSet(findings);
  const members = reachableMembers(findings, last);
  // The random step makes it unlikely that two independent losses lead to the same set number.
  const number = (last?.number ?? 0) + 1 + random.integer(lossStep);
  const set = { number, members: members.map(({ member }) => member.id) };
  const incarnation = nextIncarnation(shown, newId(random));
  await writeInitialJournals(context, members, { previous, set, incarnation, isForeign: false });
  await takeIncarnation(context, members, previous);
}

function newestSet(findings: readonly Finding[]): JournalSet | undefined {
  const placed = findings.flatMap(({ report }) => ('sets' in report ? report.sets : []));
  return placed
    .map(({ set }) => set)
    .toSorted((left, right) => left.number - right.number)
    .at(-1);
}

/** Returns the reachable members of the last set. If there are none, returns all reachable journal directories. */
function reachableMembers(findings: readonly Finding[], set: JournalSet | undefined): Finding[] {
  const reachable = findings.filter(({ source }) => source !== undefined);
  const members = reachable.filter(({ member }) => set?.members.includes(member.id));
  return members.length > 0 ? members : reachable;
}

type InitialState = {
  readonly previous: Point;
  readonly set: JournalSet;
  readonly incarnation: string;
  readonly isForeign: boolean;
};

async function writeInitialJournals(
  context: JournalContext,
  findings: readonly Finding[],
  initial: InitialState,
): Promise<void> {
  const { storeId, limits, clock, inner } = context;
  const members = findings.map(({ member }) => member);
  const filled = members.map(async (member) => {
    const { snapshot, release } = await holdSnapshot(inner);
    const status = { ...snapshot.status, incarnation: initial.incarnation };
    const target = { member, storeId, reserveBytes: limits.reserveBytes, records: [] };
    await member.begin(() => copyJournal({ ...target, ...initial, snapshot: { ...snapshot, status } }));
    await release();
    if (member.state !== 'ok') throw notReadyError(member);
  });
  await whileCopying(members, async () => {
    using limit = deadline(clock, limits.copyTimeoutMs, 'creating the journals');
    await raceAbort(Promise.all(filled), limit.signal);
  });
}

/** Restores the inner store from the new journals, so that it gets their incarnation. */
async function takeIncarnation(
  { inner }: JournalContext,
  findings: readonly Finding[],
  { sequence }: Point,
): Promise<void> {
  const { disk } = present(findings[0], 'a journal that can be reached').member.place;
  const header = await readSnapshotHeader(disk, snapshotName(sequence));
  await inner.restore(readSnapshot(disk, present(header, 'the snapshot that was just written')));
}

/** The state of one journal, as recovery found it. */
export type Finding = {
  readonly member: Member;
  readonly report: JournalReport;
  /** Undefined if the journal cannot be read. In that case, `error` gives the reason. */
  readonly source: Source | undefined;
  readonly error: CopysetError | undefined;
};
