/**
 * A replica without a valid position in the home's log compares the whole bucket. That happens when it is new, when the
 * log has been trimmed past its position, and when it starts over.
 *
 * 1. The replica notes the end of the home's log, and marks its bucket as incomplete.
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
 * The link's record stores the phase and the last key, so an interrupted scan continues where it stopped.
 */

import { present } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import type { VersionLock } from '../../../base/object-lock.ts';
import { breaksCompliance, weakens } from '../../../store/catalog/object-lock.ts';
import type { ScanState } from '../../../store/catalog/records/link.ts';
import { tombstoneKey, tombstonesIn } from '../../../store/catalog/records/tombstone.ts';
import {
  type VersionName,
  type VersionRecord,
  versionCodec,
  versionKey,
  versionsIn,
} from '../../../store/catalog/records/version.ts';
import { readOwnReport } from '../../../store/catalog/replicated.ts';
import { isNewer, isSameWrite } from '../core/merge.ts';
import { checkFloor } from '../roles/detect-restore.ts';
import { readLocal, withSettings } from './apply-changes.ts';
import { unreadableVersion, unstage } from './fetch-content.ts';
import type { LinkRun } from './link-run.ts';
import { countVersions, lookUpVersions, readHead, readTombstones, readVersions } from './messages.ts';
import { diverged, unreadableInSource } from './problems.ts';
import { receive, type Step } from './receive.ts';
import { discardLocalState, setAside } from './rejoin.ts';
import { rangeAfter } from './serve-links.ts';

const lookupsPerPage = 500;
const readsAtOnce = 16;
const deletesPerCommit = 64;

/** Runs step 1. It replaces any scan that is running. */
export async function beginScan(run: LinkRun): Promise<void> {
  const { context, bucket, source } = run.parts;
  const { scan: earlier, applied, endOfNext } = run.link;
  const floor = (await readOwnReport(context.kv, bucket, source, run.call))?.record.floor;
  const head = await run.ask(readHead, { beginsScan: true, seen: earlier?.seen ?? endOfNext ?? applied, floor });
  // A restore shows as a position below the source's floor. The scan is about to replace that position, so this is the
  // last chance to notice a restore.
  await checkFloor(run.parts, { bucket, site: source, floor: head.floor }, run.call);
  const scan = { phase: 'check', seen: head.seen, leftVersions: 0, leftBytes: 0 } as const;
  await run.transact(() => ({
    link: { applied: head.seen, appliedOfNext: 0, endOfNext: undefined, scan },
    bucket: {
      ...withSettings(run, head.bucket),
      sites: { ...run.bucket.sites, isIncomplete: run.merges ? undefined : true },
    },
  }));
}

/** Runs the phases before the replay. It does nothing if they have ended or if no scan is running. */
export async function continueScan(run: LinkRun): Promise<void> {
  const isMultiPrimary = run.bucket.sites.writers !== undefined;
  if (run.link.scan?.phase === 'check') {
    if (!run.merges) await compareOwnVersions(run);
    await enter(run, { phase: 'add', ...(await countSourceVersions(run)) });
  }
  if (run.link.scan?.phase === 'add') {
    await addVersions(run);
    await unstage(run, { all: true });
    await enter(run, { phase: 'remove' });
  }
  if (run.link.scan?.phase === 'remove') {
    if (!run.merges) await compareOwnVersions(run);
    if (!run.merges && isMultiPrimary) await forgetTombstones(run);
    await enter(run, { phase: 'tombstones' });
  }
  if (run.link.scan?.phase === 'tombstones') {
    await receive(run, (call) => pagesOfTombstones(run, call));
    const { seen, floor } = await run.ask(readHead, { beginsScan: false, seen: run.link.scan?.seen });
    await checkFloor(run.parts, { bucket: run.bucket, site: run.parts.source, floor }, run.call);
    await enter(run, { phase: 'replay', seen });
  }
}

/**
 * Deletes this site's tombstones, before the next phase copies the home's. A delete that never reached the home would
 * otherwise spread when this site becomes a writer again.
 */
async function forgetTombstones(run: LinkRun): Promise<void> {
  const range = { ...tombstonesIn(run.bucket.id), limit: deletesPerCommit };
  for (;;) {
    const { entries } = await run.parts.context.kv.range(range, run.call);
    if (entries.length === 0) return;
    await run.transact(() => ({ delete: entries.map(({ key }) => key) }));
  }
}

async function* pagesOfTombstones(run: LinkRun, call: CallOptions): AsyncGenerator<Step[], void, void> {
  let scan = present(run.link.scan, 'the state of the scan');
  for (;;) {
    const { removed, seen } = await run.ask(readTombstones, { after: scan.after, seen: scan.seen }, call);
    if (removed.length === 0) return yield [{ change: {}, link: { scan: { ...scan, seen } } }];
    yield removed.map((version) => {
      scan = { ...scan, seen, after: tombstoneKey(run.bucket.id, version) };
      return { change: { removed: version }, link: { scan } };
    });
  }
}

/** Commits the beginning of the next phase, which starts at the first key. */
function enter(run: LinkRun, next: Pick<ScanState, 'phase'> & Partial<ScanState>): Promise<void> {
  const { seen } = present(run.link.scan, 'the state of the scan');
  return run.transact(() => ({ link: { scan: { seen, leftVersions: 0, leftBytes: 0, ...next } } }));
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

/** Runs the phase `check` or the phase `remove`. */
async function compareOwnVersions(run: LinkRun): Promise<void> {
  const { context, bucket } = run.parts;
  for (let isConfirmed = false; ; ) {
    const scan = present(run.link.scan, 'the state of the scan');
    const range = rangeAfter(versionsIn(bucket.id), scan.after);
    const { entries } = await context.kv.range({ ...range, limit: lookupsPerPage }, run.call);
    if (entries.length === 0) return;
    const records = entries.map(({ value }) => versionCodec.decode(value));
    const versions = records.map(nameOf);
    const { states, seen } = await run.ask(lookUpVersions, { versions, seen: scan.seen });
    if (!isConfirmed && run.link.rejoin?.isRunning === true && states.includes('unknown')) {
      await run.confirmSource();
      isConfirmed = true;
      continue;
    }
    // The home has never had these versions, or has dropped their tombstones. They may be the only copies of writes.
    for (const version of versions.filter((_, at) => states[at] === 'unknown')) {
      if (run.link.rejoin?.isRunning !== true)
        throw diverged(run.ends, `a version of s3://${run.ends.bucket}/${version.key}`);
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
    run.parts.onProgress();
  }
}

/**
 * Whether replacing the lock of `own` with the home's lock would take away protection that must stay. `home` is
 * undefined if the home has no lock or has removed the version. A lock from the current epoch and lineage came from the
 * home, so the home has released it on purpose, and only compliance retention still counts. Any other lock may be
 * unknown to the home, and must not be weakened at all.
 */
function losesLock({ bucket: { sites }, parts }: LinkRun, own: VersionRecord, home: VersionLock | undefined): boolean {
  if (own.lock === undefined) return false;
  const nowMs = parts.context.stamps.passedMs();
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
  let leftVersions = 0;
  let leftBytes = 0;
  for (let after: Uint8Array | undefined; ; ) {
    const { versions, bytes, last } = await run.ask(countVersions, { after });
    leftVersions += versions;
    leftBytes += bytes;
    if (last === undefined) return { leftVersions, leftBytes };
    after = last;
  }
}

async function addVersions(run: LinkRun): Promise<void> {
  for (;;) {
    try {
      return await receive(run, (call) => pagesOfSource(run, call));
    } catch (error) {
      // The version was removed or moved after its page was read, so the page is read again.
      if (!(await isOutdatedVersion(run, error))) throw error;
    }
  }
}

async function* pagesOfSource(run: LinkRun, call: CallOptions): AsyncGenerator<Step[], void, void> {
  let scan = present(run.link.scan, 'the state of the scan');
  // A rejoin counts what it changes, and so compares one version at a time.
  const atOnce = run.link.rejoin?.isRunning === true ? 1 : readsAtOnce;
  for (;;) {
    const { versions, seen } = await run.ask(readVersions, { after: scan.after, seen: scan.seen }, call);
    // An empty page says that the source has no further versions, so the replay must reach this position, too.
    if (versions.length === 0) return yield [{ change: {}, link: { scan: { ...scan, seen } } }];
    const isWanted = await mapBounded(versions, atOnce, (version) => isLacking(run, version));
    yield versions.flatMap((version, at): Step[] => {
      const leftVersions = Math.max(0, scan.leftVersions - 1);
      const leftBytes = Math.max(0, scan.leftBytes - version.bytes);
      scan = { phase: 'add', seen, after: versionKey(run.bucket.id, version), leftVersions, leftBytes };
      if (isWanted[at]) return [{ change: { version }, link: { scan } }];
      // The last version of a page always gets a step, so that the progress is stored even if nothing was lacking.
      return at === versions.length - 1 ? [{ change: {}, link: { scan } }] : [];
    });
  }
}

/**
 * Whether this site must receive the source's record of a version. A writer only merges. Any other site must become
 * equal to the home, so it has diverged if it has something that the home's record does not replace. The function then
 * throws, unless a rejoin is running, which sets that state aside.
 */
async function isLacking(run: LinkRun, version: VersionRecord): Promise<boolean> {
  const local = await readLocal(run, version);
  // After a restore, two different writes can have the same id.
  if (!run.merges && local.record !== undefined && !isSameWrite(local.record, version)) {
    if (run.link.rejoin?.isRunning !== true)
      throw diverged(run.ends, `a version of s3://${run.ends.bucket}/${version.key}`);
    await setAside(run, version);
    return true;
  }
  if (!run.merges && local.record !== undefined && losesLock(run, local.record, version.lock)) {
    await keepLocked(run, local.record);
    return true;
  }
  const isBehind = !local.isRemoved && (local.record === undefined || isNewer(version, local.record));
  if (isBehind) return true;
  if (run.merges) return false;
  const isEqual =
    local.record !== undefined && !isNewer(local.record, version) && hasSameAttributes(local.record, version);
  if (isEqual) return false;
  // This site has deleted or changed the version, and the home does not know that.
  if (run.link.rejoin?.isRunning !== true)
    throw diverged(run.ends, `a change of s3://${run.ends.bucket}/${version.key}`);
  await discardLocalState(run, local, version);
  return true;
}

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
  throw unreadableInSource(run.bucket.name, run.parts.source, version.key);
}
