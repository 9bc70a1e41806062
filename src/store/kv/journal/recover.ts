/**
 * Recovery runs at every start and after the loss of a write quorum. The journals may then disagree about the end of
 * the log, and the recovery must settle on one history that contains every acknowledged commit:
 *
 * 1. Read all journals.
 * 2. Decide which history to continue (core/recovery.ts).
 * 3. Make that history durable in a write quorum.
 * 4. Start a new term.
 * 5. Only then, bring the inner store up to date.
 *
 * A recovery can be repeated after a failure at any step.
 */

import { present } from '../../../base/assert.ts';
import { raceAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { deadline } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../base/errors.ts';
import { newId, type VolumeId } from '../../../contracts/storage/ids.ts';
import { AdoptedHistory, catchUp } from './catch-up.ts';
import type { JournalSet, PlacedSet } from './core/history.ts';
import { type Point, sharedSequence, type Term } from './core/history.ts';
import {
  type Adoption,
  canWrite,
  decideRecovery,
  endOf,
  findRemaining,
  type IntactJournal,
  markOutdated,
  membersOf,
  type Refusal,
} from './core/recovery.ts';
import type { Finding } from './create-journals.ts';
import { createJournals, recreateJournals } from './create-journals.ts';
import type { JournalPlace } from './files.ts';
import { copyJournal, extendJournal, holdSnapshot, whileCopying } from './fill-journal.ts';
import type { JournalGroup } from './group.ts';
import { readJournal, type Skipping } from './journal-view.ts';
import type { Member, OpenedJournal } from './member.ts';
import type { JournalContext } from './options.ts';
import { diskWithTimeouts } from './read-disk.ts';

/** Resolves when the group has a new term and the inner store is up to date. */
export async function recover(
  context: JournalContext,
  group: JournalGroup,
  places: readonly JournalPlace[],
  skipping?: Skipping,
): Promise<void> {
  throwIfAborted(context.stopping);
  const found = await Promise.all(places.map((place) => inspect(context, group.member(place), skipping)));
  const shown = markOutdated({ reports: found.map(({ report }) => report), inner: await context.inner.status() });
  const findings = found.map((finding, at) => ({ ...finding, report: shown.reports[at] ?? finding.report }));
  const decision = decideRecovery(shown.reports, shown.inner);
  if (decision.kind === 'adopt') {
    const history = historyOf(context, findings, decision.source);
    return adopt(context, group, { findings, decision, history });
  }
  // A loss is judged only after all files were read.
  if (decision.kind !== 'create' && findings.some(({ source }) => source?.view.isPartial))
    return recover(context, group, places);
  if (decision.kind === 'create') await createJournals(context, findings);
  else {
    const remaining = findings.some(isReachable) ? findRemaining(shown) : undefined;
    const isAccepted = remaining !== undefined && (await context.acceptLoss?.(remaining)) === true;
    if (!isAccepted) {
      for (const { member } of findings.filter(isReachable)) member.end('lagging');
      throw refusal(decision, findings);
    }
    await recreateJournals(context, findings, { ...shown, remaining });
  }
  return recover({ ...context, acceptLoss: undefined }, group, places);
}

function isReachable({ source }: Finding): boolean {
  return source !== undefined;
}

/**
 * Locks and reads one journal. If its disk does not answer, the journal counts as missing, and the hung call continues
 * in the background.
 */
async function inspect(context: JournalContext, member: Member, skipping: Skipping | undefined): Promise<Finding> {
  const { clock, limits, storeId } = context;
  const { id } = member;
  member.end('missing');
  try {
    await lockJournal(context, member);
    const place = { id, disk: diskWithTimeouts(member.place.disk, clock, limits.inspectTimeoutMs) };
    const view = await readJournal(place, storeId, { skipping });
    member.foundRevision ??= endOf(view.report)?.revision;
    member.wasReadInPart = view.isPartial;
    return { member, report: view.report, source: { place, view }, error: undefined };
  } catch (cause) {
    if (isFatal(cause)) throw cause;
    const error = toCopysetError(cause);
    member.end('missing', error);
    return { member, report: { id, state: 'missing' }, source: undefined, error };
  }
}

/** Waits for running work on the journal, then locks its directory. */
async function lockJournal({ clock, limits }: JournalContext, member: Member): Promise<void> {
  using limit = deadline(clock, limits.inspectTimeoutMs, `taking ${member.place.disk.root}`);
  await raceAbort(
    member.settled().then(() => member.lock()),
    limit.signal,
  );
}

/**
 * Whether the error must stop the recovery. Continuing without such a journal could damage the data of another process
 * or of a newer program.
 */
function isFatal(error: unknown): boolean {
  return isCopysetError(error, 'volume.locked', 'format.unknown_version');
}

async function adopt(context: JournalContext, group: JournalGroup, adopted: AdoptionPlan): Promise<void> {
  const { decision, findings, history } = adopted;
  const { tail } = decision;
  const sets = decision.sets.map(({ set }) => set);
  group.keepOnly(membersOf(sets));
  const committed = history?.journal.committed ?? tail.sequence;
  group.continueFrom({ term: nextTerm(context, findings), head: tail, committed, sets });
  const { copies } = fillMembers(context, group, adopted);
  const timeoutMs = copies ? context.limits.copyTimeoutMs : context.limits.syncTimeoutMs;
  await whileCopying([...group.members.values()], () => group.reached(tail.sequence, timeoutMs));
  await group.append({ kind: 'term' });
  await settleSets(group, sets);
  if (history === undefined) return;
  const damaged = (id: VolumeId) => group.members.get(id)?.snapshotIsDamaged();
  await catchUp({ inner: context.inner, history, progress: context.progress, damaged });
}

/**
 * Completes an interrupted change of the set. The new set was committed together with the term record, and one more
 * record is appended to state that. Without that record, a start would still need the old set. Journals outside the new
 * set are erased, so that they cannot be used later.
 */
async function settleSets(group: JournalGroup, sets: readonly JournalSet[]): Promise<void> {
  const settled = sets.slice(-1);
  group.changeSets(settled);
  if (sets.length === 1) return;
  await group.append({ kind: 'batch', changes: [] });
  group.keepOnly(membersOf(settled), { erase: true });
}

function historyOf(
  { storeId }: JournalContext,
  findings: readonly Finding[],
  journal: IntactJournal | undefined,
): AdoptedHistory | undefined {
  const sources = findings.flatMap(({ source }) => source ?? []);
  return journal === undefined ? undefined : new AdoptedHistory(storeId, journal, sources);
}

/**
 * Returns a term that is higher than all known terms. Another process that read fewer journals may have chosen the same
 * number, so a random nonce keeps the two terms distinct.
 */
function nextTerm({ random }: JournalContext, findings: readonly Finding[]): Term {
  const seen = findings.map(({ report }) => endOf(report)?.term.number ?? 0);
  return { number: Math.max(...seen) + 1, nonce: newId(random) };
}

function refusal({ code, reason, needed }: Refusal, findings: readonly Finding[]): CopysetError {
  const lines = needed.map((id) => {
    const found = findings.find(({ member }) => member.id === id);
    return found === undefined
      ? `${id} (not configured)`
      : `${id} in ${found.member.place.disk.root}${describeState(found)}`;
  });
  const paths = findings.filter(({ member }) => needed.includes(member.id)).map(({ member }) => member.place.disk.root);
  const message = `${reason}; needed: ${lines.join(', ') || 'a newer copy of a journal'}`;
  return new CopysetError(code, message, { details: { needed, paths } });
}

function describeState({ report, error }: Finding): string {
  return ` (${error === undefined || error.code === 'disk.not_found' ? report.state : error.message})`;
}

export type AdoptionPlan = {
  readonly findings: readonly Finding[];
  readonly decision: Adoption;
  /** The history to continue, or undefined if the inner store already contains everything. */
  readonly history: AdoptedHistory | undefined;
};

/**
 * Extends all journals that only lack the newest records. The others need a full copy, which takes a long time. They
 * are copied now only if the write quorum needs them, and otherwise in the background.
 */
function fillMembers(context: JournalContext, group: JournalGroup, adopted: AdoptionPlan): { copies: boolean } {
  const filler = new Filler(context, adopted);
  const readable = adopted.findings.filter(
    ({ member, source }) => group.members.has(member.id) && source !== undefined,
  );
  const extended = new Set<VolumeId>();
  for (const finding of readable) {
    const from = filler.lastGood(finding);
    if (from === undefined) continue;
    extended.add(finding.member.id);
    void finding.member.begin(() => filler.extend(finding, from));
  }
  const suffices = adopted.decision.sets.every(({ set }) => canWrite(set, (id) => extended.has(id)));
  for (const { member } of readable.filter((one) => !extended.has(one.member.id))) {
    if (suffices) member.end('lagging');
    else void member.begin(() => filler.copy(member));
  }
  return { copies: !suffices };
}

class Filler {
  readonly #context: JournalContext;
  readonly #tail: Point;
  readonly #sets: readonly PlacedSet[];
  readonly #history: AdoptedHistory | undefined;

  constructor(context: JournalContext, { decision, history }: AdoptionPlan) {
    this.#context = context;
    this.#tail = decision.tail;
    this.#sets = history?.journal.sets ?? decision.sets;
    this.#history = history;
  }

  /**
   * The sequence up to which the journal is durable and agrees with the recovered history; undefined if it needs a full
   * copy.
   */
  lastGood({ report, source }: Finding): number | undefined {
    const history = this.#history;
    if (report.state !== 'intact' || source === undefined || history === undefined) return undefined;
    const shared = sharedSequence(report.runs, history.journal.runs);
    if (shared === undefined) return undefined;
    const last = Math.min(shared, source.view.synced);
    return last >= report.base.sequence && history.holds(last) ? last : undefined;
  }

  async extend({ member, source }: Finding, from: number): Promise<OpenedJournal> {
    const { view } = present(source, 'a journal that was read');
    const { previous, records } = await present(this.#history, 'a history to extend it by').from(from);
    try {
      return await extendJournal({ ...this.#target(member, previous), records }, view);
    } finally {
      await records.return(undefined);
    }
  }

  /** Copies from the first snapshot that is readable to its end, or from the inner store if it is up to date. */
  async copy(member: Member): Promise<OpenedJournal> {
    const history = this.#history;
    for (const { header, snapshot } of history?.snapshots() ?? []) {
      const { point, set } = header;
      const records = present(history, 'the history of a snapshot').records(point.sequence);
      try {
        return await copyJournal({ ...this.#target(member, point), set, records, snapshot, isForeign: false });
      } catch (error) {
        if (!isCopysetError(error, 'format.damaged')) throw error;
      }
    }
    return this.#copyInner(member);
  }

  async #copyInner(member: Member): Promise<OpenedJournal> {
    const { snapshot, release } = await holdSnapshot(this.#context.inner);
    try {
      if (snapshot.status.revision !== this.#tail.revision) {
        throw new CopysetError('journal.damaged', 'no snapshot of the journals can be read to its end');
      }
      return await copyJournal({ ...this.#target(member, this.#tail), records: [], snapshot, isForeign: false });
    } finally {
      await release();
    }
  }

  #target(member: Member, previous: Point) {
    const { storeId, limits } = this.#context;
    return { member, storeId, reserveBytes: limits.reserveBytes, set: setAt(this.#sets, previous.sequence), previous };
  }
}

/** Returns the set of journals that is in effect after the record with this sequence. */
function setAt(sets: readonly PlacedSet[], sequence: number): JournalSet {
  return present(sets.findLast((placed) => placed.sequence <= sequence) ?? sets[0], 'a set').set;
}
