/**
 * A replica without a valid position in the home's log compares the whole bucket. That happens when it is new, when it
 * was down for longer than the log reaches back, and when it was restored from an old copy.
 *
 * 1. The replica notes the end of the home's log, and marks its bucket as incomplete.
 * 2. *Check*: it asks the home about each of its own versions. A version that the home neither stores nor has a
 *    tombstone for means that the histories differ. The link then stops, unless an operator has asked for a rejoin.
 * 3. *Add*: it reads the home's versions page by page, and receives those that it lacks.
 * 4. *Remove*: it asks about its own versions again, and removes those for which the home has a tombstone. Removals
 *    come
 *    last, so that an old checkpoint is deleted only after its successor has arrived.
 * 5. *Replay*: it notes the end of the log again, and follows the log from the first position to the second. Then it
 *    has
 *    a state that the home once had, and the bucket is complete.
 *
 * The link's record stores the phase and the last key, so an interrupted scan continues where it stopped.
 */

import { present } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { mapBounded } from '../../base/async/promises.ts';
import { CopysetError } from '../../base/errors.ts';
import type { ScanState } from '../../catalog/records/link.ts';
import { type VersionName, type VersionRecord, versionCodec, versionKey } from '../../catalog/records/version.ts';
import { sharedSettings } from '../../catalog/replicated.ts';
import { isNewer } from '../core/merge.ts';
import { readLocal } from './apply-changes.ts';
import { unreadableVersion, unstage } from './fetch-content.ts';
import type { LinkRun } from './link-run.ts';
import { countVersions, lookUpVersions, readHead, readVersions } from './messages.ts';
import { receive, type Step } from './receive.ts';
import { discardLocalState, setAside, setAsideBucketName } from './rejoin.ts';
import { versionsAfter } from './serve-links.ts';

const lookupsPerPage = 500;
const readsAtOnce = 16;

export async function beginScan(run: LinkRun): Promise<void> {
  const { position, bucket: settings } = await run.ask(readHead, { beginsScan: true });
  const scan = { phase: 'check', leftVersions: 0, leftBytes: 0 } as const;
  await run.transact(() => ({
    link: { applied: position, appliedOfNext: 0, scan },
    bucket: { ...run.bucket, ...sharedSettings(settings), sites: { ...run.bucket.sites, isIncomplete: true } },
  }));
}

/** Runs the phases before the replay. It does nothing if they have ended or if no scan is running. */
export async function continueScan(run: LinkRun): Promise<void> {
  if (run.link.scan?.phase === 'check') {
    await compareOwnVersions(run);
    const left = await countHomeVersions(run);
    await run.transact(() => ({ link: { scan: { phase: 'add', ...left } } }));
  }
  if (run.link.scan?.phase === 'add') {
    await addVersions(run);
    await unstage(run, { all: true });
    await run.transact(() => ({ link: { scan: { phase: 'remove', leftVersions: 0, leftBytes: 0 } } }));
  }
  if (run.link.scan?.phase === 'remove') {
    await compareOwnVersions(run);
    const until = (await run.ask(readHead, { beginsScan: false })).position.sequence;
    await run.transact(() => ({ link: { scan: { phase: 'replay', until, leftVersions: 0, leftBytes: 0 } } }));
  }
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
  for (;;) {
    const scan = present(run.link.scan, 'the state of the scan');
    const range = versionsAfter({ id: bucket.id, after: scan.after });
    const { entries } = await context.kv.range({ ...range, limit: lookupsPerPage }, run.call);
    if (entries.length === 0) return;
    const versions = entries.map(({ value }) => nameOf(versionCodec.decode(value)));
    const { states } = await run.ask(lookUpVersions, { versions });
    for (const version of versions.filter((_, at) => states[at] === 'unknown')) {
      if (run.link.rejoin?.isRunning !== true)
        throw diverged(run, `a version of "${version.key}" that the home does not know`);
      await setAside(run, version);
    }
    const removed = scan.phase === 'remove' ? versions.filter((_, at) => states[at] === 'removed') : [];
    await receive(run, async function* () {
      yield removed.map((version) => ({ change: { removed: version }, link: {} }));
    });
    await run.transact(() => ({ link: { scan: { ...scan, after: entries.at(-1)?.key } } }));
    run.parts.onProgress();
  }
}

function nameOf({ key, stamp, site }: VersionName): VersionName {
  return { key, stamp, site };
}

async function countHomeVersions(run: LinkRun): Promise<Pick<ScanState, 'leftVersions' | 'leftBytes'>> {
  let [leftVersions, leftBytes] = [0, 0];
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
      return await receive(run, (call) => pagesOfHome(run, call));
    } catch (error) {
      // The version was removed after its page was read. The page no longer has it when it is read again.
      if (!(await isRemovedUnreadable(run, error))) throw error;
    }
  }
}

async function* pagesOfHome(run: LinkRun, call: CallOptions): AsyncGenerator<Step[]> {
  let scan = present(run.link.scan, 'the state of the scan');
  // A rejoin counts what it changes, and so compares one version at a time.
  const atOnce = run.link.rejoin?.isRunning === true ? 1 : readsAtOnce;
  for (;;) {
    const { versions } = await run.ask(readVersions, { after: scan.after }, call);
    if (versions.length === 0) return;
    const isWanted = await mapBounded(versions, atOnce, (version) => isLacking(run, version));
    yield versions.flatMap((version, at): Step[] => {
      const [leftVersions, leftBytes] = [
        Math.max(0, scan.leftVersions - 1),
        Math.max(0, scan.leftBytes - version.bytes),
      ];
      scan = { phase: 'add', after: versionKey(run.bucket.id, version), leftVersions, leftBytes };
      if (isWanted[at]) return [{ change: { version }, link: { scan } }];
      return at === versions.length - 1 ? [{ change: {}, link: { scan } }] : [];
    });
  }
}

/** Whether the replica lacks this record of the home. Throws if the replica has a later state than the home. */
async function isLacking(run: LinkRun, version: VersionRecord): Promise<boolean> {
  const local = await readLocal(run, version);
  if (!local.isRemoved && (local.record === undefined || isNewer(version, local.record))) return true;
  if (local.record !== undefined && !isNewer(local.record, version) && hasSameAttributes(local.record, version))
    return false;
  if (run.link.rejoin?.isRunning !== true)
    throw diverged(run, `a change of "${version.key}" that the home does not know`);
  await discardLocalState(run, local, version);
  return true;
}

function hasSameAttributes(left: VersionRecord, right: VersionRecord): boolean {
  return left.acl === right.acl && JSON.stringify(left.tags ?? {}) === JSON.stringify(right.tags ?? {});
}

/**
 * Resolves with true if `error` says that the home cannot read a version, and the home has removed that version. If
 * the home still has it, the link cannot continue, and this function throws an error that says what to do.
 */
export async function isRemovedUnreadable(run: LinkRun, error: unknown): Promise<boolean> {
  const version = unreadableVersion(error);
  if (version === undefined) return false;
  const { states } = await run.ask(lookUpVersions, { versions: [version] });
  if (states[0] !== 'stored') return true;
  const { home, bucket } = run.parts;
  const object = `s3://${bucket.name}/${version.key}`;
  throw new CopysetError(
    'site.refused',
    `Site ${home} cannot read the data of ${object}, and later changes wait for it. Reconnect its volumes in site ` +
      `${home}; \`copyset status\` there names them. If the data is lost, delete that version of the object`,
  );
}

function diverged({ parts: { bucket, home }, bucket: { sites } }: LinkRun, what: string): CopysetError {
  const advice = rejoinAdvice(bucket.name, { home, replica: sites.self });
  return new CopysetError(
    'site.refused',
    `The replica of bucket ${bucket.name} in site ${sites.self} has ${what}. One of the two sites was restored from ` +
      `an old copy, or the replica was an independent bucket. ${advice}`,
  );
}

export function rejoinAdvice(
  bucket: string,
  { home, replica }: { readonly home: string; readonly replica: string },
): string {
  return (
    `Run \`copyset bucket rejoin ${bucket}\` in site ${replica}. It makes the replica equal to the bucket in site ` +
    `${home}, and moves what only the replica has to bucket ${setAsideBucketName(bucket)}`
  );
}
