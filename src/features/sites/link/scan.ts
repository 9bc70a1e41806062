/**
 * A replica without a valid position in the home's log compares the whole bucket. That happens when it is new, when the
 * log has been trimmed past its position, and when it starts over.
 *
 * 1. The replica notes the end of the home's log, drops its uploads and locks, and marks its bucket as incomplete.
 * 2. *Check*: it asks the home about each of its own versions. A version that the home neither stores nor has a
 *    tombstone for means that the histories differ. The link then stops, unless an operator has asked for a rejoin.
 * 3. *Add*: it reads the home's versions page by page, and receives those that it lacks.
 * 4. *Remove*: it asks about its own versions again, and removes those for which the home has a tombstone. Removals
 *    come last, so that an old checkpoint is deleted only after its successor has arrived.
 * 5. *Tombstones*: it copies the home's tombstones, which it needs if it becomes the home. In a multi-primary bucket
 *    they replace its own tombstones, and keep out the versions that another writer has not removed yet.
 * 6. *Replay*: it notes the end of the log again, and follows the log from the first position to the second. The
 *    replica then has a state that the home once had, and the bucket is complete.
 *
 * A writer that scans another writer only merges: it runs steps 3, 5 and 6, keeps its own tombstones, and goes on
 * serving clients.
 *
 * A *first copy* begins with an empty bucket, and can take weeks. It has no old checkpoint to lose, so it skips step 4,
 * and interrupts steps 3 and 5 to follow the log. The home's log then stays short, however busy the bucket is. If the
 * log is trimmed anyway, the next scan runs all steps, and interrupts steps 2 and 4 as well.
 *
 * The link's record stores the phase and the last key, so an interrupted scan continues where it stopped.
 */

import { present } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { MiB } from '../../../base/units.ts';
import type { VersionLock } from '../../../contracts/s3/object-lock.ts';
import { isEmpty } from '../../../store/catalog/buckets.ts';
import { breaksCompliance, weakens } from '../../../store/catalog/object-lock.ts';
import { sharesQuota } from '../../../store/catalog/quotas.ts';
import {
  tombstoneKey,
  tombstonesIn,
  type VersionName,
  type VersionRecord,
  versionCodec,
  versionKey,
  versionsIn,
} from '../../../store/catalog/records/version.ts';
import { readOwnReport, type ScanState } from '../../../store/catalog/replicated.ts';
import { scanPages } from '../../../store/catalog/stored.ts';
import { isNewer, isSameWrite } from '../protocol/core/merge.ts';
import { countVersions, lookUpVersions, readHead, readTombstones, readVersions } from '../protocol/messages.ts';
import { diverged, unreadableInSource } from '../protocol/problems.ts';
import { checkFloor } from '../roles/detect-restore.ts';
import { dropCopies } from '../roles/drop-copies.ts';
import { type LocalVersion, readLocal, withSettings } from './apply-changes.ts';
import { unreadableVersion } from './fetch-content.ts';
import { followQuota } from './follow-quota.ts';
import type { LinkRun } from './link-run.ts';
import { receive, type Step } from './receive.ts';
import { discardLocalState, setAside } from './rejoin.ts';
import { rangeAfter } from './serve-links.ts';

const lookupsPerPage = 500;
const readsAtOnce = 16;
const deletesPerCommit = 64;
/** A first copy follows the log when it is this far behind, or by a quarter of a limit if that is less. */
const maxUnreadBytes = MiB / 4;
/** It also reads removals this often, because a home that needs space keeps deleted data only for a few minutes. */
const maxUnreadMs = 60_000;
/** A first copy learns how far it is behind with each page, so a page must not take long to fetch. */
const maxContentBytesPerPage = 256 * MiB;

/** Runs step 1. It replaces any scan that is running. */
export async function beginScan(run: LinkRun): Promise<void> {
  const { context, bucket, source } = run.deps;
  const { scan: earlier, applied, endOfNext } = run.link;
  const floor = (await readOwnReport(context.kv, bucket, source, run.call))?.record.floor;
  const head = await run.ask(readHead, { beginsScan: true, seen: earlier?.seen ?? endOfNext ?? applied, floor });
  // A restore shows as a position below the source's floor. The scan is about to replace that position, so this is the
  // last chance to notice a restore.
  await checkFloor(run.deps, { bucket, site: source, floor: head.floor }, run.call);
  if (!run.merges) await dropCopies(run.deps, run.bucket, run.call);
  await run.deps.intakes.of(source).forgetBeforeScan({ bucketId: bucket.id, source }, run.call);
  await followQuota(run, head.bucket);
  const wasEmpty = await isCopyEmpty(run);
  const isFirst = wasEmpty || (earlier?.isFirst === true && !run.merges);
  const scan = { phase: 'check', isFirst, wasEmpty, seen: head.seen, leftVersions: 0, leftBytes: 0 } as const;
  const position = { applied: head.seen, appliedOfNext: 0, endOfNext: undefined };
  await run.transact(() => ({
    link: { ...position, scan, lastScan: run.link.token, hasComparedQuota: sharesQuota(run.bucket) || undefined },
    bucket: {
      ...withSettings(run, head.bucket),
      sites: { ...run.bucket.sites, isIncomplete: run.merges ? undefined : true },
    },
  }));
}

async function isCopyEmpty({ deps, bucket, merges, link, call }: LinkRun): Promise<boolean> {
  const { kv } = deps.context;
  if (merges || link.rejoin?.isRunning === true || !(await isEmpty(kv, bucket, call))) return false;
  return (await kv.range({ ...tombstonesIn(bucket.id), limit: 1 }, call)).entries.length === 0;
}

function shouldFollowLog(
  { link, followedAtMs, deps: { limits, context } }: LinkRun,
  { isFirst, seen }: ScanState,
): boolean {
  const { changes, removals, recordBytes } = present(link.applied, 'the position of the link');
  const hasManyBytes = seen.recordBytes - recordBytes > Math.min(maxUnreadBytes, limits.maxLogBytes / 4);
  const isOverdue = seen.removals > removals && context.clock.monotonicMs() - followedAtMs > maxUnreadMs;
  return isFirst === true && (isOverdue || hasManyBytes || seen.changes - changes > limits.maxLogChanges / 4);
}

/** Yields pages of steps, and returns whether it has reached the end of the bucket. */
type Pages = (run: LinkRun, call: CallOptions) => AsyncGenerator<Step[], boolean, void>;

async function receivePages(run: LinkRun, pages: Pages): Promise<boolean> {
  let hasEnded = false;
  await receive(run, async function* (call) {
    hasEnded = yield* pages(run, call);
  });
  return hasEnded;
}

/** Runs the phases before the replay, if any are left. A first copy returns early when it should follow the log. */
export async function continueScan(run: LinkRun): Promise<void> {
  const isMultiPrimary = run.bucket.sites.writers !== undefined;
  if (run.link.scan?.phase === 'check') {
    if (!run.merges && !(await compareOwnVersions(run))) return;
    await enter(run, { phase: 'add', ...(await countSourceVersions(run)) });
  }
  if (run.link.scan?.phase === 'add') {
    if (!(await addVersions(run))) return;
    await enter(run, { phase: 'remove' });
  }
  if (run.link.scan?.phase === 'remove') {
    if (!onlyMerges(run) && !(await compareOwnVersions(run))) return;
    if (!onlyMerges(run) && isMultiPrimary) await forgetTombstones(run);
    await enter(run, { phase: 'tombstones' });
  }
  if (run.link.scan?.phase === 'tombstones') {
    if (!(await receivePages(run, pagesOfTombstones))) return;
    const { seen, floor } = await run.ask(readHead, { beginsScan: false, seen: run.link.scan?.seen });
    await checkFloor(run.deps, { bucket: run.bucket, site: run.deps.source, floor }, run.call);
    await enter(run, { phase: 'replay', seen });
  }
}

/** A copy that was empty cannot have diverged, and the log brings its removals. */
function onlyMerges({ merges, link }: LinkRun): boolean {
  return merges || link.scan?.wasEmpty === true;
}

/**
 * Deletes this site's tombstones, before the next phase copies the home's. A delete that never reached the home would
 * otherwise spread when this site becomes a writer again.
 */
async function forgetTombstones(run: LinkRun): Promise<void> {
  const range = { ...tombstonesIn(run.bucket.id), pageSize: deletesPerCommit };
  for await (const entries of scanPages(run.deps.context.kv, range, run.call)) {
    if (entries.length > 0) await run.transact(() => ({ delete: entries.map(({ key }) => key) }));
  }
}

async function* pagesOfTombstones(run: LinkRun, call: CallOptions): ReturnType<Pages> {
  let scan = present(run.link.scan, 'the state of the scan');
  for (;;) {
    const { removed, seen, isLast } = await run.ask(readTombstones, { after: scan.after, seen: scan.seen }, call);
    if (removed.length === 0) yield [{ change: {}, link: { scan: { ...scan, seen } } }];
    yield removed.map((version) => {
      scan = { ...scan, seen, after: tombstoneKey(run.bucket.id, version) };
      return { change: { removed: version }, link: { scan } };
    });
    if (isLast || shouldFollowLog(run, scan)) return isLast;
  }
}

/** Commits the beginning of the next phase, which starts at the first key. */
function enter(run: LinkRun, next: Pick<ScanState, 'phase'> & Partial<ScanState>): Promise<void> {
  const { seen, isFirst, wasEmpty } = present(run.link.scan, 'the state of the scan');
  return run.transact(() => ({ link: { scan: { seen, isFirst, wasEmpty, leftVersions: 0, leftBytes: 0, ...next } } }));
}

/** Marks the bucket as complete. Call this when the replay has reached its end. */
export function endScan(run: LinkRun): Promise<void> {
  return run.transact(() => {
    const { rejoin } = run.link;
    return {
      link: { scan: undefined, rejoin: rejoin && { ...rejoin, isRunning: false } },
      bucket: { ...run.bucket, sites: { ...run.bucket.sites, isIncomplete: undefined } },
    };
  });
}

/** Runs the phase `check` or the phase `remove`. Resolves with false if it should follow the log first. */
async function compareOwnVersions(run: LinkRun): Promise<boolean> {
  const { context, bucket } = run.deps;
  using job = run.deps.jobs?.show({ kind: 'site-scan', bucket: bucket.name, unit: 'records' });
  for (let isConfirmed = false; ;) {
    const scan = present(run.link.scan, 'the state of the scan');
    const range = rangeAfter(versionsIn(bucket.id), scan.after);
    const { entries, more } = await context.kv.range({ ...range, limit: lookupsPerPage }, run.call);
    if (entries.length === 0) return true;
    const records = entries.map(({ value }) => versionCodec.decode(value));
    const versions = records.map(nameOf);
    const { states, seen, hasDropped } = await run.ask(lookUpVersions, { versions, seen: scan.seen });
    if (!isConfirmed && run.link.rejoin?.isRunning === true && states.includes('unknown')) {
      await run.confirmSource();
      isConfirmed = true;
      continue;
    }
    // The home has never had these versions, or has dropped their tombstones. They may be the only copies of writes.
    for (const version of versions.filter((_, at) => states[at] === 'unknown')) {
      if (run.link.rejoin?.isRunning !== true)
        throw diverged(run.ends, `a version of s3://${run.ends.bucket}/${version.key}`, { hasDropped });
      await setAside(run, version);
    }
    for (const record of records.filter((each, at) => states[at] === 'removed' && losesLock(run, each, undefined)))
      await keepLocked(run, record);
    // The phase `check` removes nothing, because the versions that replace these have not arrived yet.
    const removed = scan.phase === 'remove' ? versions.filter((_, at) => states[at] === 'removed') : [];
    await receive(run, async function* () {
      yield removed.map((version) => ({ change: { removed: version }, link: { scan: { ...scan, seen } } }));
    });
    await run.transact(() => ({ link: { scan: { ...scan, seen, after: entries.at(-1)?.key } } }));
    run.deps.onProgress();
    job?.advance(entries.length);
    if (more && shouldFollowLog(run, { ...scan, seen })) return false;
  }
}

/**
 * Whether replacing the lock of `own` with the home's lock would take away protection that must stay. `home` is
 * undefined if the home has no lock or has removed the version. A lock from the current epoch and lineage came from the
 * home, so the home has released it on purpose, and only compliance retention still counts. Any other lock may be
 * unknown to the home, and must not be weakened at all.
 */
function losesLock({ bucket: { sites }, deps }: LinkRun, own: VersionRecord, home: VersionLock | undefined): boolean {
  if (own.lock === undefined) return false;
  const nowMs = deps.context.stamps.passedMs();
  const isFromHome = own.homeEpoch === sites.epoch && (own.lock.lineage ?? sites.lineage) === sites.lineage;
  return isFromHome ? breaksCompliance(own.lock, home, nowMs) : weakens(own.lock, home, nowMs);
}

/** Sets a locked version aside instead of weakening its lock. Outside a rejoin, it throws, which stops the link. */
async function keepLocked(run: LinkRun, version: VersionRecord): Promise<void> {
  if (run.link.rejoin?.isRunning !== true)
    throw diverged(run.ends, `a lock on a version of s3://${run.ends.bucket}/${version.key}`);
  await setAside(run, version);
}

function nameOf({ key, stamp, site }: VersionName): VersionName {
  return { key, stamp, site };
}

async function countSourceVersions(run: LinkRun): Promise<Pick<ScanState, 'leftVersions' | 'leftBytes'>> {
  for (;;) {
    const scan = present(run.link.scan, 'the state of the scan');
    const { versions, bytes, last } = await run.ask(countVersions, { after: scan.countedTo });
    const counts = { leftVersions: scan.leftVersions + versions, leftBytes: scan.leftBytes + bytes };
    if (last === undefined) return counts;
    await run.transact(() => ({ link: { scan: { ...scan, ...counts, countedTo: last } } }));
  }
}

async function addVersions(run: LinkRun): Promise<boolean> {
  for (;;) {
    try {
      return await receivePages(run, pagesOfSource);
    } catch (error) {
      // The version was removed or moved after its page was read, so the page is read again.
      if (!(await isOutdatedVersion(run, error))) throw error;
    }
  }
}

async function* pagesOfSource(run: LinkRun, call: CallOptions): ReturnType<Pages> {
  let scan = present(run.link.scan, 'the state of the scan');
  const maxContentBytes = scan.isFirst ? Math.min(maxContentBytesPerPage, run.deps.limits.maxLogBytes) : undefined;
  for (;;) {
    const request = { after: scan.after, seen: scan.seen, maxContentBytes };
    const { versions, seen, isLast } = await run.ask(readVersions, request, call);
    // An empty page says that the source has no further versions, so the replay must reach this position, too.
    if (versions.length === 0) yield [{ change: {}, link: { scan: { ...scan, seen } } }];
    const pairs = await mapBounded(versions, readsAtOnce, async (version) => ({
      version,
      local: await readLocal(run, version),
    }));
    // A rejoin counts what it changes, and so changes one version at a time.
    const isWanted = await mapBounded(pairs, 1, ({ version, local }) => isLacking(run, version, local));
    yield versions.flatMap((version, at): Step[] => {
      const leftVersions = Math.max(0, scan.leftVersions - 1);
      const leftBytes = Math.max(0, scan.leftBytes - version.bytes);
      scan = { ...scan, seen, after: versionKey(run.bucket.id, version), leftVersions, leftBytes };
      if (isWanted[at]) return [{ change: { version }, link: { scan } }];
      // The last version of a page always gets a step, so that the progress is stored even if nothing was lacking.
      return at === versions.length - 1 ? [{ change: {}, link: { scan } }] : [];
    });
    if (isLast || shouldFollowLog(run, scan)) return isLast;
  }
}

/**
 * Whether this site must receive the source's record of a version. A writer only merges. Any other site must become
 * equal to the home, so it has diverged if it has something that the home's record does not replace. The function then
 * throws, unless a rejoin is running, which sets that state aside.
 */
async function isLacking(run: LinkRun, version: VersionRecord, local: LocalVersion): Promise<boolean> {
  // After a restore, two different writes can have the same id.
  if (!onlyMerges(run) && local.record !== undefined && !isSameWrite(local.record, version)) {
    if (run.link.rejoin?.isRunning !== true)
      throw diverged(run.ends, `a version of s3://${run.ends.bucket}/${version.key}`);
    await setAside(run, version);
    return true;
  }
  if (!onlyMerges(run) && local.record !== undefined && losesLock(run, local.record, version.lock)) {
    await keepLocked(run, local.record);
    return true;
  }
  const isBehind = !local.isRemoved && (local.record === undefined || isNewer(version, local.record));
  if (isBehind) return true;
  if (onlyMerges(run)) return false;
  const own = local.record !== undefined && hasSameAttributes(local.record, version) ? local.record : undefined;
  if (own !== undefined && !isNewer(own, version) && own.isCold === version.isCold) return false;
  // This site has deleted or changed the version, and the home does not know that. Undoing a mere transition loses
  // nothing that a client has written, so it needs no operator.
  if (own === undefined && run.link.rejoin?.isRunning !== true)
    throw diverged(run.ends, `a change of s3://${run.ends.bucket}/${version.key}`);
  await discardLocalState(run, local, version);
  return true;
}

/** Compares the attributes that clients can change. */
function hasSameAttributes(left: VersionRecord, right: VersionRecord): boolean {
  const describe = ({ acl, tags = {}, lock }: VersionRecord) =>
    JSON.stringify([acl, tags, lock?.retention, lock?.hasLegalHold]);
  return describe(left) === describe(right);
}

/**
 * Resolves with true if `error` says that the source cannot read a version, and the source has since removed or moved
 * that version. If the source still stores the version unchanged, its data is unavailable there. The function then
 * throws, which stops the link.
 */
export async function isOutdatedVersion(run: LinkRun, error: unknown): Promise<boolean> {
  const version = unreadableVersion(error);
  if (version === undefined) return false;
  const { states } = await run.ask(lookUpVersions, { versions: [version], classId: version.classId });
  if (states[0] !== 'stored') return true;
  throw unreadableInSource(run.bucket.name, run.deps.source, version.key);
}
