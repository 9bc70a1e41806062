/**
 * Decides which sites have a bucket. The home's record is the truth. The home tells new replicas at once, and every
 * replica learns of later changes from the answers to its reports. A replica that is left out, or whose home has left
 * the group, becomes an independent bucket. No change of the sites ever deletes an object.
 */
import type { CallOptions } from '../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../base/errors.ts';
import { findBucket, isEmpty } from '../catalog/buckets.ts';
import { type BucketRecord, bucketCodec, bucketKey } from '../catalog/records/bucket.ts';
import { logHeadKey } from '../catalog/records/bucket-log.ts';
import type { BucketSites } from '../catalog/records/bucket-sites.ts';
import { linkKey, linkReportKey } from '../catalog/records/link.ts';
import { isReplica, isReplicated, sharedSettings } from '../catalog/replicated.ts';
import { asRead, readRecord, type Stored, transact, unchanged } from '../catalog/stored.ts';
import type { Commit, Kv } from '../kv/kv.ts';
import type { ObjectContext } from '../object/context.ts';
import { checkBucketName } from '../object/names.ts';
import { type BucketName, offerBucket } from './link/messages.ts';
import { independentCopy, notShared } from './link/problems.ts';
import { ask, type GroupView, type Peer, type Peers } from './peers.ts';
import type { ForcedOptions } from './replication.ts';

const maxReplicas = 7;

export type GroupMember = { readonly context: ObjectContext; readonly peers: Peers; readonly group: GroupView };

/** See `Replication.replicate`. If it is interrupted, the same call finishes the work. */
export async function setReplicas(
  { context: { kv }, peers, group }: GroupMember,
  { name, sites }: { readonly name: string; readonly sites: readonly string[] },
  { force, ...options }: ForcedOptions,
): Promise<void> {
  const replicas = [...new Set(sites)].filter((site) => site !== group.self.name);
  checkReplicas(group, replicas);
  const { record } = await findBucket(kv, name, options);
  checkHome(record);
  const added = replicas.filter((site) => record.sites?.replicas.includes(site) !== true);
  const planned = { ...record, sites: withReplicas(record, group.self, replicas) };
  // An earlier replica gets the offer too, in case an earlier call was interrupted. It need not be reachable.
  const offerToAll = async (bucket: BucketRecord, onlyChecks: boolean) => {
    for (const site of replicas)
      await ask({ peers, site }, offerBucket, { bucket, onlyChecks, force }, options).catch((error: unknown) => {
        if (added.includes(site) || !isCopysetError(error, 'site.unreachable')) throw error;
      });
  };
  await offerToAll(planned, true);
  await offerToAll(
    await changeReplicas(kv, { bucket: record, self: group.self, change: () => replicas }, options),
    false,
  );
}

function checkReplicas({ sites, self }: GroupView, replicas: readonly string[]): void {
  const names = sites.map((site) => site.name);
  const unknown = replicas.find((site) => !names.includes(site));
  if (unknown !== undefined)
    throw new CopysetError('not_found', `The group has no site ${unknown}. Its sites are: ${names.join(', ')}`, {
      details: { hint: '`copyset site invite` adds a site' },
    });
  if (replicas.length === 0)
    throw new CopysetError('request.invalid', `Name at least one site besides ${self.name}, or use --stop`);
  if (replicas.length > maxReplicas)
    throw new CopysetError('request.invalid', `A bucket can be in at most ${maxReplicas + 1} sites`);
}

function checkHome(bucket: BucketRecord): void {
  if (bucket.isRootOnly === true)
    throw new CopysetError(
      'precondition_failed',
      `Bucket ${bucket.name} belongs to a rejoin, and cannot be replicated`,
    );
  if (!isReplica(bucket)) return;
  const advice = `Run the command in its home site ${bucket.sites.home}`;
  throw new CopysetError('precondition_failed', `Bucket ${bucket.name} is a replica here. ${advice}`);
}

type ReplicaChange = {
  readonly bucket: BucketName;
  readonly self: Peer;
  readonly change: (replicas: readonly string[]) => readonly string[];
};

/** Changes the list of replicas in the home, and resolves with the bucket's record. */
export function changeReplicas(
  kv: Kv,
  { bucket, self, change }: ReplicaChange,
  options: CallOptions,
): Promise<BucketRecord> {
  const attempt = async () => {
    const stored = await findSame(kv, bucket, options);
    const { record } = stored;
    checkHome(record);
    const before = record.sites?.replicas ?? [];
    const after = change(before);
    const changed = [...before, ...after].filter((site) => before.includes(site) !== after.includes(site));
    if (changed.length === 0) return { commit: {}, value: record };
    const value = { ...record, sites: withReplicas(record, self, after) };
    // Removals have no tombstones while a bucket is not replicated, so an earlier log must not be continued.
    const oldLog = isReplicated(record) ? [] : [logHeadKey(record.id)];
    const reports = changed.map((site) => linkReportKey(record.id, site));
    return { commit: { ...replacing(stored, value), delete: [...oldLog, ...reports] }, value };
  };
  return transact(kv, attempt, options);
}

function withReplicas({ sites }: BucketRecord, self: Peer, replicas: readonly string[]): BucketSites {
  const { epoch = 0, changeCount = 0 } = sites ?? {};
  return { self: self.name, selfNumber: self.number, home: self.name, replicas, epoch, changeCount: changeCount + 1 };
}

export type Offer = {
  readonly bucket: BucketRecord;
  readonly home: string;
  readonly onlyChecks?: boolean;
  readonly force?: boolean | undefined;
};

/**
 * Creates the replica. An independent copy of the same bucket may be in use, so it becomes a replica again only if it
 * is empty or with `force`. Its scan stops if it has versions of its own. Rejects with `already_exists` if another
 * bucket has the name.
 */
export function acceptOffer(
  { context, group: { self } }: Omit<GroupMember, 'peers'>,
  { bucket: offered, home, onlyChecks, force }: Offer,
  options: CallOptions,
): Promise<void> {
  const { name, id, createdAtMs } = offered;
  checkBucketName(name);
  if (offered.sites?.home !== home || !offered.sites.replicas.includes(self.name))
    throw new CopysetError('site.refused', `Site ${home} offered a bucket that it does not replicate to ${self.name}`);
  const sites = { ...offered.sites, self: self.name, selfNumber: self.number, isIncomplete: true };
  const key = bucketKey(name);
  const attempt = async () => {
    const stored = await readRecord(context.kv, bucketCodec, key, options);
    const own = stored?.record ?? { ...context.bucketDefaults, name, id, createdAtMs };
    const isKnown = own.id === id && isReplica(own) && own.sites.home === home;
    if (!isKnown && (own.id !== id || isReplicated(own)))
      throw new CopysetError(
        'already_exists',
        `Site ${self.name} has another bucket named ${name}. Delete it there first`,
        { details: { hint: 'or leave that site out' } },
      );
    if (!isKnown && force !== true && !(await isEmpty(context.kv, own, options)))
      throw independentCopy(name, self.name);
    if (isKnown || onlyChecks === true) return { commit: {}, value: undefined };
    const put = [{ key, value: bucketCodec.encode({ ...own, ...sharedSettings(offered), sites }) }];
    const stale = [linkKey(id), linkReportKey(id, self.name)];
    return { commit: { expect: [asRead(key, stored)], put, delete: stale }, value: undefined };
  };
  return transact(context.kv, attempt, options);
}

/** Takes over the list of replicas that the home has sent. */
export async function followHome(kv: Kv, bucket: BucketName, home: BucketSites, options: CallOptions): Promise<void> {
  const stored = await findSame(kv, bucket, options);
  const { record } = stored;
  if (!isReplica(record) || record.sites.home !== home.home) return;
  const isListed = home.replicas.includes(record.sites.self);
  // A home that was restored from an old copy has not decided to end the replication, so the link stops instead.
  if (!isListed && home.changeCount <= record.sites.changeCount) throw notShared(bucket.name);
  if (home.changeCount === record.sites.changeCount && home.replicas.join() === record.sites.replicas.join()) return;
  const sites = { ...record.sites, replicas: home.replicas, changeCount: home.changeCount };
  await kv.commit(replacing(stored, { ...record, sites: isListed ? sites : independent(sites) }), options);
}

/** Throws if this site's replica is in a scan, which may have copied objects out of order. */
export async function refuseUnfinishedScan(kv: Kv, bucket: BucketRecord, options: CallOptions): Promise<void> {
  if (bucket.sites?.isIncomplete !== true || (await isEmpty(kv, bucket, options))) return;
  throw new CopysetError(
    'precondition_failed',
    `This replica of bucket ${bucket.name} is in the middle of a scan, which copies objects out of order. ` +
      "It may have a checkpoint's last file without the others; trust only what was written before its watermark. " +
      `To keep it anyway, run \`copyset bucket replicate ${bucket.name} --stop --force\``,
  );
}

/** Makes this site's copy an independent bucket, whether it is the home or a replica. */
export function detach(kv: Kv, bucket: BucketName, options: CallOptions): Promise<void> {
  const attempt = async () => {
    const stored = await findSame(kv, bucket, options);
    const { record } = stored;
    if (!isReplicated(record)) return { commit: {}, value: undefined };
    const sites = independent({ ...record.sites, changeCount: record.sites.changeCount + 1 });
    return { commit: replacing(stored, { ...record, sites }), value: undefined };
  };
  return transact(kv, attempt, options);
}

function independent(sites: BucketSites): BucketSites {
  return { ...sites, home: sites.self, replicas: [], isIncomplete: undefined };
}

function replacing(stored: Stored<BucketRecord>, record: BucketRecord): Commit {
  return { expect: [unchanged(stored)], put: [{ key: stored.key, value: bucketCodec.encode(record) }] };
}

async function findSame(kv: Kv, { name, id }: BucketName, options: CallOptions): Promise<Stored<BucketRecord>> {
  const stored = await findBucket(kv, name, options);
  if (stored.record.id === id) return stored;
  throw new CopysetError('not_found', `bucket ${name} was deleted in the meantime`, { details: { what: 'bucket' } });
}
