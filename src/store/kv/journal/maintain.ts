/**
 * Maintenance of the journals. Each journal has its own loop, so that a hung disk does not delay the others. The loop
 * rebuilds a journal that failed or fell behind, repairs damage, writes a snapshot when the log is long, and restores
 * the reserved disk space.
 */
import { present } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { isCopysetError, toCopysetError } from '../../../base/errors.ts';
import { copyJournal, ensureReserve, holdSnapshot } from './fill-journal.ts';
import type { JournalService } from './group.ts';
import type { Damage, Member } from './member.ts';
import { writeSnapshot } from './snapshot-file.ts';

const maxBackoffFactor = 30;
/** Once the log has grown by this much during a snapshot, the rest of the snapshot is written without pauses. */
const urgentLogBytes = 16 * 2 ** 20;

/** Runs the maintenance loop of one journal until the store closes or the journal leaves the set. */
export async function maintain(service: JournalService, member: Member): Promise<void> {
  const { clock, limits } = service.context;
  let waitMs = limits.maintainIntervalMs;
  while (await slept(() => clock.sleep(waitMs, { signal: service.context.stopping }))) {
    if (service.group.members.get(member.id) !== member) return;
    const succeeded = await member.during(attempt(member, () => maintainOnce(service, member)));
    waitMs = succeeded ? limits.maintainIntervalMs : Math.min(2 * waitMs, maxBackoffFactor * limits.maintainIntervalMs);
  }
}

async function slept(sleep: () => Promise<void>): Promise<boolean> {
  try {
    await sleep();
    return true;
  } catch {
    return false; // A sleep only rejects when it is aborted.
  }
}

/** Runs `work` and returns false if it fails. An I/O error deactivates the journal, but a full disk does not. */
async function attempt(member: Member, work: () => Promise<boolean>): Promise<boolean> {
  try {
    return await work();
  } catch (cause) {
    const error = toCopysetError(cause);
    if (error.kind === 'bug') throw error;
    if (isCopysetError(error, 'disk.io') && member.state === 'ok') member.end('failed', error);
    return false;
  }
}

/** Runs one round of maintenance. Returns false if something has to be retried. */
async function maintainOnce(service: JournalService, member: Member): Promise<boolean> {
  if (!member.isActive) {
    await rebuildJournal(service, member, { isForeign: false });
    return member.state === 'ok';
  }
  if (member.damage !== undefined) await repairDamage(service, member, member.damage);
  if (member.snapshotIsDue) await takeSnapshot(service, member);
  const covered = service.group.coveredByAll;
  if (covered !== undefined) await member.prune(covered);
  if (member.opened?.hasReserve === false) return makeReserve(service, member);
  return true;
}

/**
 * Rebuilds the journal from a snapshot of the current state, followed by the records committed meanwhile. The caller
 * must check `member.state` to see whether this succeeded.
 */
export async function rebuildJournal(
  service: JournalService,
  member: Member,
  { isForeign }: { readonly isForeign: boolean },
): Promise<void> {
  await member.settled();
  const { context, group } = service;
  const { inner, storeId, limits, stopping } = context;
  const begun = await service.exclusively(async () => {
    if (member.isActive) return undefined; // A recovery has already reactivated the journal.
    const { head } = present(group.position, 'the position of the log');
    const { set } = group;
    const held = await holdSnapshot(inner, stopping);
    const target = {
      member,
      storeId,
      reserveBytes: limits.reserveBytes,
      set,
      previous: head,
      records: [],
    };
    const filled = member.begin(async (attempt) => {
      await member.lockAgain();
      const recordsDuring = (written: Promise<unknown>) => member.queuedDuring(written, attempt);
      return copyJournal({ ...target, snapshot: held.snapshot, isForeign, recordsDuring });
    });
    return { filled, held };
  });
  try {
    await begun?.filled;
  } finally {
    await begun?.held.release();
  }
}

/**
 * Repairs a journal by continuing the log in a new file and then writing a new snapshot. After that, none of the older
 * files is needed, so all of them are deleted. The journal accepts records throughout, and never contains less than it
 * did before.
 */
async function repairDamage(service: JournalService, member: Member, damage: Damage): Promise<void> {
  const { attempt } = member;
  try {
    await member.startNewLog();
    if (member.attempt !== attempt) return;
    await takeSnapshot(service, member);
    await member.dropCovered();
    if (member.damage === damage && member.attempt === attempt) member.setDamage(undefined);
  } catch (error) {
    if (member.damage === damage) member.setDamage({ ...damage, obstacle: toCopysetError(error).message });
    throw error;
  }
}

async function takeSnapshot(service: JournalService, member: Member): Promise<void> {
  const { context, group } = service;
  const { inner, storeId, clock, stopping } = context;
  const { held, point, set, coveredBytes } = await service.exclusively(async () => ({
    held: await holdSnapshot(inner, stopping),
    point: present(group.position, 'the position of the log').head,
    set: group.set,
    coveredBytes: member.opened?.logBytes ?? 0,
  }));
  try {
    const header = { storeId, journalId: member.id, point, set, status: held.snapshot.status };
    const isUrgent = () => (member.opened?.logBytes ?? 0) - coveredBytes > urgentLogBytes;
    const batches = withPauses(held.snapshot.batches, clock, { signal: stopping, isUrgent });
    const bytes = await writeSnapshot(member.place.disk, header, batches);
    member.tookSnapshot(point.sequence, bytes, coveredBytes);
  } finally {
    await held.release();
  }
}

async function makeReserve({ context }: JournalService, member: Member): Promise<boolean> {
  const { reserveBytes } = context.limits;
  if (reserveBytes === 0) return true;
  const made = await ensureReserve(member.place, reserveBytes);
  if (made) member.tookReserve();
  return made;
}

/** The minimum time that a snapshot is written between two pauses. */
const minWorkMs = 4;
/** The length of a pause, in milliseconds per millisecond of work. */
const pausePerWorkMs = 2;
/**
 * At most this much work counts toward a pause. A batch that took longer probably spent the time waiting for other
 * work.
 */
const maxWorkMs = 20;

export type PauseOptions = CallOptions & {
  /** Whether to continue without pauses. */
  readonly isUrgent: () => boolean;
};

/**
 * Adds pauses to the writing of a snapshot, which takes seconds of CPU time for a large catalog and would otherwise
 * delay requests. The pauses stop if many commits arrive, because the store retains the records that they replace,
 * and the log cannot be shortened until the snapshot is complete.
 */
export async function* withPauses<T>(
  batches: AsyncIterable<T>,
  clock: Clock,
  { isUrgent, signal }: PauseOptions,
): AsyncGenerator<T> {
  let sinceMs = clock.monotonicMs();
  for await (const batch of batches) {
    yield batch;
    const workedMs = clock.monotonicMs() - sinceMs;
    if (workedMs < minWorkMs || isUrgent()) continue;
    await clock.sleep(pausePerWorkMs * Math.min(workedMs, maxWorkMs), { signal });
    sinceMs = clock.monotonicMs();
  }
}
