/** Plans the commit that merges received changes into this site's bucket. */

import { assert } from '../../../base/assert.ts';
import { equalBytes } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { isInRepository } from '../../../contracts/hub/layout.ts';
import { planLockCopies } from '../../../store/catalog/app-locks.ts';
import { planVersions } from '../../../store/catalog/plan-versions.ts';
import { type BucketRecord, bucketCodec, sharedSettings, tracksUsage } from '../../../store/catalog/records/bucket.ts';
import type { BucketChange } from '../../../store/catalog/records/bucket-log.ts';
import {
  operationsPerContent,
  tombstoneKey,
  type VersionName,
  type VersionRecord,
  versionCodec,
  versionKey,
} from '../../../store/catalog/records/version.ts';
import type { ReplicatedBucket } from '../../../store/catalog/replicated.ts';
import { readRecord, type Stored } from '../../../store/catalog/stored.ts';
import { recordKeyUse } from '../../../store/catalog/used-keys.ts';
import { idOf, merge, type VersionState } from '../protocol/core/merge.ts';
import { type Effect, planKeeping } from '../protocol/keep-removed.ts';
import { wouldBreakRetention } from '../protocol/problems.ts';
import { planUploads, type UploadPlan } from './apply-uploads.ts';
import type { LinkCommit, LinkRun } from './link-run.ts';

/**
 * The most operations that one change adds to a commit: two expectations, two puts, a delete, and a count. With a
 * quota, it may also delete the result of an upload, and with a cold placement it may write or delete a queued move.
 * A change of an upload or a lock adds up to five.
 */
export function operationsOf(bucket: BucketRecord, change: BucketChange): number {
  const { version, removed, upload, part, endedUpload, lock, endedLock } = change;
  const forOpen = (upload ?? part ?? endedUpload ?? lock ?? endedLock) === undefined ? 0 : 5;
  if (forOpen > 0 && version === undefined) return forOpen;
  const forContent = isInRepository((version ?? removed)?.key ?? '') ? operationsPerContent : 0;
  const forMove = bucket.cold === undefined ? 0 : 1;
  return (removed === undefined ? 3 : 5) + forContent + forOpen + forMove + (tracksUsage(bucket) ? 1 : 0);
}

/** The state of one version in this site, with the stored record that a commit must expect. */
export type LocalVersion = VersionState & {
  readonly name: VersionName;
  readonly stored: Stored<VersionRecord> | undefined;
};

export async function readLocal({ deps, call }: LinkRun, name: VersionName): Promise<LocalVersion> {
  const { kv } = deps.context;
  const stored = await readRecord(kv, versionCodec, versionKey(deps.bucket.id, name), call);
  const isRemoved = stored === undefined && (await kv.get(tombstoneKey(deps.bucket.id, name), call)) !== undefined;
  return { name, stored, record: stored?.record, isRemoved };
}

export type Arrival = {
  readonly changes: readonly BucketChange[];
  /**
   * The ids of the fetched versions, each with the placement class in which its blocks are durable. This site had
   * neither their records nor their tombstones when it began to fetch them.
   */
  readonly fetched: ReadonlyMap<string, number>;
  /** The keys of the early parts that the commit replaces with versions. */
  readonly taken?: readonly Uint8Array[];
};

type Plan = LinkCommit & { readonly endedUploads: UploadPlan['ended'] };

/**
 * Returns a commit that applies the changes in order. It expects every version and tombstone that it changes.
 *
 * The first plan assumes that the fetched versions are still missing, although an earlier unit or another link may have
 * stored or removed them since. That is safe because every change has an effect on a missing version, so the commit
 * expects that both its record and its tombstone are absent. After a failed commit, `isRetry` reads everything again.
 */
export async function planChanges(run: LinkRun, arrival: Arrival, { isRetry = false } = {}): Promise<Plan> {
  const { kv, stamps } = run.deps.context;
  const names = new Map(arrival.changes.flatMap(({ version, removed }) => version ?? removed ?? []).map(withId));
  const stateOf = async ([id, name]: [string, VersionName]): Promise<LocalVersion> =>
    !isRetry && arrival.fetched.has(id) ? { name, stored: undefined, isRemoved: false } : readLocal(run, name);
  const before = await Promise.all([...names].map(stateOf));
  const locals = new Map(before.map((local) => [idOf(local.name), local]));
  const states = new Map<string, VersionState>(locals);
  const effects: Effect[] = [];
  for (const change of arrival.changes) {
    const name = change.version ?? change.removed;
    if (name === undefined) continue;
    const state = states.get(idOf(name)) as VersionState;
    const next = merge(state, change);
    states.set(idOf(name), next);
    // Only a change that adds or removes a version has an effect for undo. A change of tags, for example, has none.
    const version = state.record ?? next.record;
    if (version === undefined || (state.record !== undefined && next.record !== undefined)) continue;
    const local = locals.get(idOf(name)) as LocalVersion;
    // A version can arrive in the same commit that removes it.
    effects.push({ version: localRecord(version, local, arrival), isRemoval: next.isRemoved });
  }
  const changes = before.flatMap((local) => {
    const { record } = states.get(idOf(local.name)) as VersionState;
    return states.get(idOf(local.name)) === local
      ? []
      : { name: local.name, before: local.stored, after: record && localRecord(record, local, arrival) };
  });
  const uploads = await planUploads(run, arrival.changes, arrival.taken ?? []);
  const locks = await planLockCopies(kv, run.bucket, run.merges ? new Map() : lastStatesOfLocks(arrival), run.call);
  const request = { cause: 'replication', changes, stamps, endedUploadBytes: -uploads.addedBytes } as const;
  const plan = await planVersions(kv, run.bucket, request, run.call).catch((error: unknown) => {
    throw isCopysetError(error, 'object.locked')
      ? wouldBreakRetention(run.ends, String(error.details.key), run.bucket)
      : error;
  });
  // A removed version may be kept for undo, and then still needs its master key.
  const removed = effects.filter(({ isRemoval }) => isRemoval).map(({ version }) => version);
  await recordKeyUse(kv, removed, run.call);
  const kept = await planKeeping(run, effects);
  return {
    expect: [...plan.expect, ...kept.expect, ...uploads.expect, ...locks.expect],
    put: [...plan.put, ...kept.put, ...uploads.put, ...locks.put],
    // A repair can bring a version before its completion arrives, so the same commit may write and delete its result.
    delete: [
      ...plan.delete.filter((key) => !uploads.put.some((put) => equalBytes(put.key, key))),
      ...uploads.delete,
      ...locks.delete,
    ],
    bucket: changedBucket(run, arrival.changes),
    endedUploads: uploads.ended,
  };
}

function lastStatesOfLocks({ changes }: Arrival) {
  const states = changes.map(({ lock, endedLock }) => [lock?.name ?? endedLock, lock] as const);
  return new Map(states.flatMap(([name, lock]) => (name === undefined ? [] : [[name, lock] as const])));
}

function withId(name: VersionName): [string, VersionName] {
  return [idOf(name), name];
}

/**
 * Returns the received record as this site stores it. Only the placement class and the wrapping of the content key
 * differ between sites. Throws `conflict` if this site neither has the version nor has fetched its blocks.
 */
function localRecord(received: VersionRecord, { record }: LocalVersion, { fetched }: Arrival): VersionRecord {
  if (received.isDeleteMarker) return received;
  if (record !== undefined) {
    assert(record.etag === received.etag, 'two records of a version have the same content');
    const { blocks, manifest, manifestDepth, encryption } = record;
    return { ...received, classId: record.classId, blocks, manifest, manifestDepth, encryption };
  }
  const classId = fetched.get(idOf(received));
  if (classId !== undefined) return { ...received, classId };
  throw new CopysetError('conflict', 'a version disappeared while its change was on its way');
}

/** Returns the bucket's record with the last received settings, or undefined if they change nothing. */
function changedBucket(run: LinkRun, changes: readonly BucketChange[]) {
  const settings = changes.findLast((change) => change.settings !== undefined)?.settings;
  if (settings === undefined) return undefined;
  const changed = withSettings(run, settings);
  return equalBytes(bucketCodec.encode(changed), bucketCodec.encode(run.bucket)) ? undefined : changed;
}

/**
 * Returns the bucket's record with the received settings. A writer also receives settings from writers that are behind,
 * so it takes them only if they are newer than its own.
 */
export function withSettings({ bucket, merges }: LinkRun, received: BucketRecord): ReplicatedBucket {
  if (merges && (received.settingsCount ?? 0) <= (bucket.settingsCount ?? 0)) return bucket;
  return { ...bucket, ...sharedSettings(received) };
}
