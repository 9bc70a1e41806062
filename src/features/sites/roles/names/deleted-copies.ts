/** Removes this site's copies of buckets that their home has deleted without it. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { isCopysetError } from '../../../../base/errors.ts';
import { KiB } from '../../../../base/units.ts';
import { type Deleting, removeBucket } from '../../../../store/catalog/buckets.ts';
import { readKeptBucket } from '../../../../store/catalog/kept.ts';
import { planVersions, removing } from '../../../../store/catalog/plan-versions.ts';
import type { BucketRecord } from '../../../../store/catalog/records/bucket.ts';
import { versionCodec, versionsIn } from '../../../../store/catalog/records/version.ts';
import { isReplicated, type ReplicatedBucket } from '../../../../store/catalog/replicated.ts';
import { readRecord, transact, unchanged } from '../../../../store/catalog/stored.ts';
import { recordKeyUse } from '../../../../store/catalog/used-keys.ts';
import { resumeWrites } from '../../../../store/catalog/versions.ts';
import { forcedRoles } from '../../protocol/core/change-roles.ts';
import { compareRoles, isAwaitedStandby, onlyRoles } from '../../protocol/core/roles.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import { planKeeping } from '../../protocol/keep-removed.ts';
import type { BucketName, Copy } from '../../protocol/messages.ts';
import { findSame, storeSites } from '../store-roles.ts';
import { type DeletionNote, deletionNoteCodec, deletionNoteKey, reservationCodec, reservationKey } from './records.ts';

/** A removal takes up to ten operations, and the commit stores its record again. */
const perCommit = { versions: 9, bytes: 256 * KiB };

/**
 * Makes the copy unusable, and resolves with false if the note does not apply to it. A copy that an operator has made
 * independent, or the home in a forced failover, may have writes that the deleting site never saw. It stays.
 */
export async function condemnCopy(deps: SiteDependencies, note: DeletionNote, options: CallOptions): Promise<boolean> {
  const applies = (bucket: BucketRecord | undefined): bucket is ReplicatedBucket =>
    bucket !== undefined &&
    isReplicated(bucket) &&
    bucket.sites.lineage === note.roles.lineage &&
    compareRoles(bucket.sites, note.roles) <= 0;
  const plan = (bucket: BucketRecord) => {
    if (!applies(bucket) || (bucket.sites.isIncomplete && compareRoles(bucket.sites, note.roles) === 0))
      return undefined;
    const { self, selfNumber } = bucket.sites;
    return { sites: { ...onlyRoles(note.roles), self, selfNumber, isIncomplete: true }, startsOver: true };
  };
  if (!applies((await findSame(deps.context.kv, note, options))?.record)) return false;
  return applies(await storeSites(deps, note, plan, options));
}

/**
 * Removes a condemned copy, and keeps its versions for an undo as if their deletes had arrived. Resolves with false if
 * the monotonic time `endMs` has come first.
 */
export async function removeCondemned(
  deps: SiteDependencies,
  name: BucketName,
  { endMs, ...call }: CallOptions & { readonly endMs: number },
): Promise<boolean> {
  const { kv, clock, stamps } = deps.context;
  const removeSome = async () => {
    const found = await findSame(kv, name, call);
    if (found?.record.sites?.isDeleting !== true) return { commit: {}, value: 0 };
    const stored = await resumeWrites(kv, found, stamps, call);
    const { entries } = await kv.range({ ...versionsIn(name.id), limit: perCommit.versions }, call);
    const fit = entries.reduce((sum, { value }) => sum + value.byteLength, 0) <= perCommit.bytes;
    const taken = fit ? entries : entries.slice(0, 1);
    const versions = taken.map(({ key, value }) => ({ key, value, record: versionCodec.decode(value) }));
    const records = versions.map(({ record }) => record);
    const request = { cause: 'replication', changes: versions.map(removing), stamps } as const;
    const plan = await planVersions(kv, stored.record, request, call);
    await recordKeyUse(kv, records, call);
    const effects = records.map((version) => ({ version, isRemoval: true }));
    const kept = await planKeeping({ deps, bucket: stored.record, call }, effects);
    const expect = [unchanged(stored), ...plan.expect, ...kept.expect];
    return { commit: { expect, put: [...plan.put, ...kept.put], delete: plan.delete }, value: versions.length };
  };
  while ((await transact(kv, removeSome, call)) > 0) if (clock.monotonicMs() > endMs) return false;
  await removeCopy(deps, name, call);
  return true;
}

/**
 * Resolves with this site's last roles of the bucket if it has deleted that, and the other site's copy can have no
 * later write. That happens if an offer arrives after the deletion, and if the other site was restored.
 */
export async function findForgottenDeletion({ context }: SiteDependencies, { id, roles }: Copy, options: CallOptions) {
  const last = (await readKeptBucket(context.kv, id, options))?.sites;
  if (last?.isDeleting !== true || roles.isDeleting === true || compareRoles(roles, last) >= 0) return undefined;
  // A restored home that has gone on without this site may have acknowledged writes.
  return roles.home === last.self || isAwaitedStandby(roles, last.self) ? last : undefined;
}

/** Leaves a note for `site` if that lists a bucket whose deletion it has forgotten. */
export async function noteIfDeleted(
  deps: SiteDependencies,
  site: string,
  copy: Copy,
  options: CallOptions,
): Promise<void> {
  const { kv } = deps.context;
  const { name, id } = copy;
  const last = await findForgottenDeletion(deps, copy, options);
  if (last === undefined) return;
  // Only a replica's copy can be condemned, so a restored home must first lose its role.
  const failover = { inherited: undefined, survivors: [], ticket: '', isLossless: false };
  const roles = last.home === site ? { ...forcedRoles(last, failover), isDeleting: true } : last;
  if (roles.standby?.site !== site) return;
  const value = deletionNoteCodec.encode({ name, id, roles: onlyRoles(roles) });
  await kv.commit({ put: [{ key: deletionNoteKey(id), value }], isEssential: true }, options);
}

/**
 * Removes a copy whose roles say that it is being deleted. Several callers may finish a deletion, so the copy may be
 * gone, and its name in use again.
 */
export async function removeCopy(
  deps: SiteDependencies,
  bucket: BucketName,
  { also, ...options }: CallOptions & Pick<Deleting, 'also'>,
): Promise<void> {
  const { kv, stamps } = deps.context;
  // The partner has reserved the name while the bucket was entering its set, and may not have withdrawn that yet.
  const reserved = await readRecord(kv, reservationCodec, reservationKey(bucket.name), options);
  if (reserved?.record.id === bucket.id)
    await kv.commit({ expect: [unchanged(reserved)], delete: [reserved.key], isEssential: true }, options);
  const deleting = { id: bucket.id, atMs: stamps.nowMs(), also };
  await removeBucket(kv, bucket.name, { ...options, deleting }).catch(async (error: unknown) => {
    if (!isCopysetError(error) || (await findSame(kv, bucket, options)) !== undefined) throw error;
  });
  deps.onNewRoles();
}
