/**
 * Wraps the object store, the checkpoints and the lookup of keys, so that requests to a replicated bucket wait for
 * other sites where its roles demand that.
 *
 * - A site that has just started first hears from the other sites, because it may have been replaced or restored.
 * - A write waits while the home moves.
 * - No request is served from a copy that is known to be wrong: a copy that was restored, is being scanned, or lacks a
 *   write that this site has forwarded (unseen-writes.ts).
 * - After a write, the standby confirms it. That includes a write that has changed nothing or has failed its condition,
 *   because its answer reveals a state that the standby may lack.
 * - A standby that keeps failing must also confirm before an upload. The log keeps the data of failed writes for it, so
 *   clients that retry would otherwise fill the home's disks. A delete goes ahead, because it can mend a stopped link.
 * - With automatic failover, neither the home nor the standby answers without proof of being current (proof.ts).
 * - With automatic failover, the home shows only what would survive it. So a read waits if the standby may lack what
 *   it has found.
 * - With `readsLatest`, a replica catches up before a read, and a home has the standby confirm after it.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { deadline } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { dayMs } from '../../../base/units.ts';
import type { Wrapper } from '../../../base/wrapper.ts';
import { commitsFolder } from '../../../contracts/checkpoints/commit-keys.ts';
import type { CheckpointInfo, CheckpointPage, LatestCheckpoint } from '../../../contracts/checkpoints/contract.ts';
import type { BucketChangeOptions } from '../../../contracts/s3/notifications.ts';
import type { KeyStore } from '../../../store/access/credentials.ts';
import { isQuotaError } from '../../../store/catalog/quotas.ts';
import { type BucketRecord, bucketCodec, bucketKey } from '../../../store/catalog/records/bucket.ts';
import {
  isReplica,
  isReplicated,
  isWriter,
  type ReplicatedBucket,
  readOwnReport,
  requireHome,
  sourcesOf,
} from '../../../store/catalog/replicated.ts';
import { readRecord } from '../../../store/catalog/stored.ts';
import type { Checkpoints } from '../../../store/object/checkpoint-contract.ts';
import { bucketInfo } from '../../../store/object/info.ts';
import type {
  BucketChange,
  BucketInfo,
  ObjectInfo,
  ObjectPath,
  ObjectReader,
  ObjectStore,
  WriteOptions,
} from '../../../store/object/store.ts';
import type { BlockDependencies } from '../blocks/intakes.ts';
import { findUnseenWrite, type Keys } from '../link/unseen-keys.ts';
import { isSiteFailure } from '../peers.ts';
import { hasKeptHistory } from '../protocol/core/roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { withCurrentRoles } from '../roles/agree.ts';
import type { CatchUp } from '../roles/catch-up.ts';
import { enableObjectLock } from '../roles/enable-object-lock.ts';
import { mayAnswer } from '../roles/link-reports.ts';
import type { RoleExchange } from '../roles/role-exchange.ts';
import type { Leases } from '../roles/sets/leases.ts';
import type { Availability } from './availability.ts';
import { headInPair, pairBuckets } from './pair-buckets.ts';
import type { PairKeys } from './pair-keys.ts';
import { mayAnswerFor } from './proof.ts';
import type { DataSender } from './standby/data-sender.ts';

export type GuardDependencies = BlockDependencies & {
  readonly availability: Availability;
  readonly catchUp: CatchUp;
  readonly exchange: RoleExchange;
  readonly leases: Leases;
  readonly pairKeys: PairKeys;
  readonly sender: DataSender;
};

const maxHoldMs = 5_000;
const holdPollMs = 20;
const unseenPollMs = 100;
const maxWriteDelayMs = 2_000;

const below = (bucket: string, prefix: string) => ({ bucket, key: prefix, isPrefix: true });
const source = ({ bucket, key }: ObjectPath) => ({ bucket, key, isForCopy: true });
const adding = ({ bucket, key }: ObjectPath) => ({ bucket, key, addsData: true });
const checkpointAt = (bucket: string, path: string) => ({ bucket, key: path, isPrefix: path.endsWith('/') });

export function guardStore(deps: GuardDependencies, store: ObjectStore): Wrapper<ObjectStore> {
  // A site that is in no group skips the guard, which saves a read of the bucket's record in each request.
  const read = <T>(target: Read, { signal }: CallOptions = {}, work: () => Promise<T>) =>
    deps.exchange.isAlone ? work() : guardRead(deps, target, work, { signal });
  const write = <T>(target: Omit<Write, 'decides'>, { signal, condition }: WriteOptions = {}, work: () => Promise<T>) =>
    guardWrite(deps, { ...target, decides: condition !== undefined }, work, { signal });
  const decide = <T>(bucket: string, { signal }: CallOptions = {}, work: () => Promise<T>) =>
    guardWrite(deps, { bucket, decides: true }, work, { signal });
  const onUpload = <T>(target: UploadChange, { signal }: CallOptions = {}, work: () => Promise<T>) =>
    guardUpload(deps, target, work, { signal });
  const pair = pairBuckets(deps, store);
  return {
    // Requests begin with this call, so they are guarded even on a node that has not read its new group yet.
    headBucket: headInPair(deps, async (bucket, options) => {
      if (options?.awaitsHome === true) await deps.availability.awaitHome(bucket, options);
      const call = { signal: options?.signal };
      const found = deps.exchange.isAlone ? undefined : await findReplicated(deps, bucket, call);
      const isCurrent = found === undefined || (await mayAnswerFor(deps, found, call));
      const info = await store.headBucket(bucket, options);
      if (info.sites !== undefined) deps.exchange.noteReplicatedBucket();
      const { replicaOf } = info;
      if (replicaOf === undefined) return info;
      const isOld = !isCurrent || (options?.isForStranger === true && (await isTooOldForStrangers(deps, bucket, call)));
      return isOld ? { ...info, replicaOf: { ...replicaOf, isIncomplete: true } } : info;
    }),
    get: (bucket, key, options) => read({ bucket, key }, options, () => store.get(bucket, key, options)),
    head: (bucket, key, options) => read({ bucket, key }, options, () => store.head(bucket, key, options)),
    list: (bucket, query, options) =>
      read(below(bucket, query.prefix), options, () => store.list(bucket, query, options)),
    listVersions: (bucket, query, options) =>
      read(below(bucket, query.prefix), options, () => store.listVersions(bucket, query, options)),
    listLocks: (bucket, query, options) =>
      read(below(bucket, query.prefix), options, () => store.listLocks(bucket, query, options)),
    copyPart: (from, to, options) =>
      read(source(from), options, () => onUpload(to, options, () => store.copyPart(from, to, options))),
    copy: (from, to, options) =>
      read(source(from), options, () => write(adding(to), options, () => store.copy(from, to, options))),
    put: (bucket, key, object, options) =>
      write(adding({ bucket, key }), options, () => store.put(bucket, key, object, options)),
    delete: (bucket, key, options) => write({ bucket, key }, options, () => store.delete(bucket, key, options)),
    completeUpload: (upload, completion, options) =>
      write(adding(upload), options, () => store.completeUpload(upload, completion, options)),
    createUpload: (bucket, key, options) =>
      onUpload({ bucket, decides: options.fence !== undefined }, options, () =>
        store.createUpload(bucket, key, options),
      ),
    putPart: (upload, number, body, options) =>
      onUpload(upload, options, () => store.putPart(upload, number, body, options)),
    abortUpload: (upload, options) => onUpload(upload, options, () => store.abortUpload(upload, options)),
    changeObject: (bucket, key, change, options) =>
      decide(bucket, options, () => store.changeObject(bucket, key, change, options)),
    acquireLock: (lock, options) => decide(lock.bucket, options, () => store.acquireLock(lock, options)),
    renewLock: (lock, options) => decide(lock.bucket, options, () => store.renewLock(lock, options)),
    releaseLock: (lock, options = {}) => decide(lock.bucket, options, () => store.releaseLock(lock, options)),
    changeBucket: (bucket, change, options) =>
      decide(bucket, options, () => changeBucket(deps, store, { name: bucket, change }, options ?? {})),
    // The S3 API sends these calls to the site that has the upload. A completion checks every part again.
    listParts: store.listParts,
    listUploads: store.listUploads,
    createBucket: pair.createBucket,
    deleteBucket: pair.deleteBucket,
    listBuckets: pair.listBuckets,
    freeQuota: store.freeQuota,
    formatLevel: store.formatLevel,
  };
}

/** A commit needs no `sendDataFirst`, because the standby fetches its few bytes when it reads the log. */
export function guardCheckpoints(deps: GuardDependencies, checkpoints: Checkpoints): Wrapper<Checkpoints> {
  const search = <T extends Found>(target: Read, { signal }: CallOptions = {}, work: () => Promise<T>) =>
    deps.exchange.isAlone ? work() : guardSearch(deps, target, work, { signal });
  return {
    listCheckpoints: (bucket, query, options) =>
      search(below(bucket, query.prefix), options, () => checkpoints.listCheckpoints(bucket, query, options)),
    latestCheckpoint: (bucket, run, options) =>
      search(below(bucket, run), options, () => checkpoints.latestCheckpoint(bucket, run, options)),
    checkpointProgress: (bucket, path, options) => {
      const work = () => checkpoints.checkpointProgress(bucket, path, options);
      const call = { signal: options?.signal };
      return deps.exchange.isAlone ? work() : guardRead(deps, checkpointAt(bucket, path), work, call);
    },
    commitCheckpoint: (bucket, request, options) => {
      const work = () => checkpoints.commitCheckpoint(bucket, request, options);
      return guardWrite(deps, { bucket, decides: true }, work, { signal: options?.signal });
    },
    // The rules are a setting of the bucket, and `headBucket` has been guarded at the start of the request.
    listCheckpointRules: checkpoints.listCheckpointRules,
    // The question is what this site has, and a job reads its data from the same copy.
    findData: checkpoints.findData,
  };
}

/** In a protected pair, the other site may have created or changed a key. */
export function guardKeys({ exchange, pairKeys }: GuardDependencies, keys: KeyStore): Wrapper<KeyStore> {
  return {
    findKeyChain: (id, options = {}) =>
      exchange.isAlone ? keys.findKeyChain(id, options) : pairKeys.findChain(keys, id, options),
  };
}

/** Changes the bucket's settings. Turning object lock on in a replicated bucket needs all its sites. */
async function changeBucket(
  deps: GuardDependencies,
  store: ObjectStore,
  { name, change }: { readonly name: string; readonly change: BucketChange },
  options: BucketChangeOptions,
): Promise<BucketInfo> {
  const { objectLock, ...rest } = change;
  if (objectLock === undefined) return await store.changeBucket(name, change, options);
  if (Object.keys(rest).length > 0) await store.changeBucket(name, rest, options);
  const enable = async (bucket: BucketRecord) =>
    isReplicated(bucket) && bucket.objectLock === undefined
      ? bucketInfo(await enableObjectLock(deps, bucket, objectLock, options))
      : await store.changeBucket(name, { objectLock }, options);
  return await withCurrentRoles(deps, name, enable, options);
}

async function findReplicated({ context }: SiteDependencies, name: string, options: CallOptions) {
  const bucket = (await readRecord(context.kv, bucketCodec, bucketKey(name), options))?.record;
  return bucket !== undefined && isReplicated(bucket) ? bucket : undefined;
}

/** Whether this replica cannot show that it has every change that the home made until a day ago. */
async function isTooOldForStrangers(deps: SiteDependencies, name: string, options: CallOptions): Promise<boolean> {
  const bucket = await findReplicated(deps, name, options);
  // A copy that the operator has left out no longer follows the home's settings.
  if (bucket === undefined || !isReplica(bucket) || bucket.sites.dropped !== undefined) return false;
  const report = await readOwnReport(deps.context.kv, bucket, bucket.sites.home, options);
  return Math.abs(deps.wallMs() - (report?.record.watermarkMs ?? 0)) > dayMs;
}

/** `isForCopy` marks the source of a copy. That read cannot be forwarded, because the copy may go to another bucket. */
type Read = Keys & { readonly bucket: string; readonly isForCopy?: boolean };

async function guardRead<T>(deps: GuardDependencies, read: Read, work: () => Promise<T>, options: CallOptions) {
  let bucket = await findForRead(deps, read.bucket, options);
  // A replica that only follows has no writes of its own, so the home can answer a read of a key with an unseen write.
  // `requireHome` throws the error that makes the S3 API forward the read.
  if (bucket && onlyFollows(bucket) && read.isForCopy !== true && findUnseenWrite(bucket, read)) requireHome(bucket);
  bucket = await waitUntilSeen(deps, bucket, read, options);
  return await readCopy(deps, bucket, work, options);
}

type Found = LatestCheckpoint | CheckpointPage;

/**
 * Guards a search for checkpoints. An unseen write does not send it to the home, which could name a step that has not
 * arrived here. The search waits only if such a write may be a commit of the run, as in a rollback, or may have changed
 * a checkpoint that it has found intact.
 */
async function guardSearch<T extends Found>(
  deps: GuardDependencies,
  read: Read,
  work: () => Promise<T>,
  options: CallOptions,
) {
  const bucket = await findForRead(deps, read.bucket, options);
  const found = await readCopy(deps, bucket, work, options);
  if (bucket === undefined) return found;
  const isUnseen = (url: string) =>
    findUnseenWrite(bucket, checkpointAt(bucket.name, url.slice(`s3://${bucket.name}/`.length))) !== undefined;
  const mayHaveChanged = ({ url, run }: CheckpointInfo) => isUnseen(url) || isUnseen(`${run}${commitsFolder}`);
  if (!intactIn(found).some(mayHaveChanged)) return found;
  return await readCopy(deps, await waitUntilSeen(deps, bucket, read, options), work, options);
}

function intactIn(found: Found): readonly CheckpointInfo[] {
  if ('checkpoints' in found) return found.checkpoints.filter(({ state }) => state === 'intact');
  return found.outcome === 'found' ? [found.checkpoint] : [];
}

/** Runs a read on this site's copy, if that can be trusted. `found` is undefined unless the bucket is replicated. */
async function readCopy<T>(
  deps: GuardDependencies,
  found: ReplicatedBucket | undefined,
  work: () => Promise<T>,
  options: CallOptions,
) {
  if (found !== undefined) requireTrustedCopy(found);
  if (found === undefined) return await work();
  if (found.sites.readsLatest !== true)
    return await (mayBeReplaced(found) ? readSurviving(deps, found, work, options) : work());
  const { name } = found;
  await deps.exchange.waitForSites(found, { needsAnswers: false }, options);
  const catchUp = async (bucket: BucketRecord) => {
    if (!isReplicated(bucket)) return undefined;
    requireTrustedCopy(bucket);
    await deps.catchUp.withSources(bucket, options);
    return bucket;
  };
  const attempt = () => withCurrentRoles(deps, name, catchUp, options);
  const before = await attempt().catch(async (error: unknown) => {
    if (!isCopysetError(error, 'site.unreachable') || found.sites.failsOverAutomatically !== true) throw error;
    await deps.availability.awaitHome(name, { ...options, hasFailed: true });
    return await attempt();
  });
  return await settled(deps, { name, before }, work, options);
}

function mayBeReplaced({ sites }: ReplicatedBucket): boolean {
  return sites.home === sites.self && sites.failsOverAutomatically === true;
}

/**
 * Runs a read at a home, and holds back its result until the standby has everything that the read may have seen. Most
 * reads find a version that the standby has reported long ago, and do not wait.
 */
async function readSurviving<T>(
  deps: GuardDependencies,
  before: ReplicatedBucket,
  work: () => Promise<T>,
  options: CallOptions,
) {
  const request = { name: before.name, before, isRead: true };
  const result = await work().catch(confirmRefusal(deps, request, options));
  if (!sitesWithVersion(result).includes(before.sites.standby?.site ?? '')) await confirm(deps, request, options);
  return result;
}

/** Returns the sites that have the version which `get` or `head` has found. The other reads have no such version. */
function sitesWithVersion(result: unknown): readonly string[] {
  const found = result as Partial<ObjectInfo & Pick<ObjectReader, 'info'>> | undefined;
  return (found?.info ?? found)?.replication?.durableIn ?? [];
}

/**
 * Resolves with the bucket if it is replicated. A home or writer that has just started first hears from the others. A
 * standby without proof throws the error that makes the S3 API forward the read.
 */
async function findForRead(deps: GuardDependencies, name: string, options: CallOptions) {
  const { contacts } = deps.exchange;
  const found = await findReplicated(deps, name, options);
  if (found === undefined) return undefined;
  const { readsLatest, failsOverAutomatically } = found.sites;
  const hasWaited = !onlyFollows(found) && (await deps.exchange.waitForSites(found, { needsAnswers: false }, options));
  const needsProof = failsOverAutomatically === true && !(readsLatest === true && onlyFollows(found));
  const isCurrent = !needsProof || (await mayAnswerFor(deps, found, options));
  const mayHaveChanged = hasWaited || needsProof || contacts !== deps.exchange.contacts;
  const bucket = mayHaveChanged ? await findReplicated(deps, name, options) : found;
  if (!isCurrent && bucket !== undefined) requireHome(bucket);
  return bucket;
}

function onlyFollows(bucket: ReplicatedBucket): boolean {
  return isReplica(bucket) && !isWriter(bucket.sites);
}

/**
 * Throws if this copy was restored or is being scanned. It may then have deleted objects, or lack acknowledged ones.
 */
function requireTrustedCopy(bucket: ReplicatedBucket): void {
  if (bucket.sites.isIncomplete === true || bucket.sites.hold === 'restored') requireHome(bucket);
}

/** Resolves with the bucket's record once no unseen write concerns the keys. Rejects if that takes too long. */
async function waitUntilSeen(
  deps: GuardDependencies,
  found: ReplicatedBucket | undefined,
  keys: Keys,
  options: CallOptions,
) {
  const { clock } = deps.context;
  const endMs = clock.monotonicMs() + maxHoldMs;
  for (let bucket = found; bucket !== undefined; bucket = await findReplicated(deps, bucket.name, options)) {
    const unseen = findUnseenWrite(bucket, keys);
    if (unseen === undefined) return bucket;
    if (clock.monotonicMs() >= endMs) {
      const problem = `This request depends on a write that site ${unseen.site} has made for this site`;
      throw new CopysetError('site.unreachable', `${problem}, and that write has not arrived here yet; try again`);
    }
    await clock.sleep(unseenPollMs, options);
  }
  return undefined;
}

/** `decides` is true for a write that only the home may make, such as a conditional write. */
type Write = { readonly bucket: string; readonly key?: string; readonly decides: boolean; readonly addsData?: boolean };

export async function guardWrite<T>(
  deps: GuardDependencies,
  write: Write,
  work: () => Promise<T>,
  options: CallOptions,
) {
  const before = await admit(deps, write, options);
  if (write.addsData === true && before !== undefined && deps.catchUp.isStandbyFailing(before))
    await confirm(deps, { name: write.bucket, before }, options);
  if (before?.sites.readsLatest === true && isWriter(before.sites)) await seeEarlierWrites(deps, before, options);
  return await settled(deps, { name: write.bucket, before }, work, options);
}

type UploadChange = { readonly bucket: string; readonly decides?: boolean };

/** A change of an open upload replaces no object, so it need not wait for the writes of other sites. */
async function guardUpload<T>(
  deps: GuardDependencies,
  change: UploadChange,
  work: () => Promise<T>,
  options: CallOptions,
) {
  const before = await admit(deps, { bucket: change.bucket, decides: change.decides === true }, options);
  return await settled(deps, { name: change.bucket, before }, work, options);
}

/**
 * Waits until the write may begin, and resolves with the bucket if it is replicated. The store itself refuses a write
 * that this site may not make.
 */
async function admit(deps: GuardDependencies, { bucket: name, key, decides }: Write, options: CallOptions) {
  const { clock } = deps.context;
  const { contacts } = deps.exchange;
  let bucket = deps.exchange.isAlone ? undefined : await findReplicated(deps, name, options);
  if (bucket === undefined) return undefined;
  const hasWaited = await deps.exchange.waitForSites(bucket, { needsAnswers: decides }, options);
  if (hasWaited || contacts !== deps.exchange.contacts) bucket = await findReplicated(deps, name, options);
  // A standby for which writes wait fences them itself.
  if (bucket?.sites.standby?.state === 'behind' && !isReplica(bucket)) await mayAnswerFor(deps, bucket, options);
  const endMs = clock.monotonicMs() + maxHoldMs;
  while (bucket?.sites.hold !== undefined && bucket.sites.hold !== 'restored' && clock.monotonicMs() < endMs) {
    await clock.sleep(holdPollMs, options);
    bucket = await findReplicated(deps, name, options);
  }
  if (bucket === undefined || key === undefined) return bucket;
  const { sites } = bucket;
  const isMadeHere = sites.home === sites.self || (isWriter(sites) && !decides);
  return isMadeHere ? await waitUntilSeen(deps, bucket, { key }, options) : bucket;
}

/**
 * A client that has written in another site expects its next write to replace the earlier write. So a writer catches up
 * first, but only with the sites that it can reach, because it must accept writes during a partition.
 */
export async function seeEarlierWrites(
  deps: GuardDependencies,
  bucket: ReplicatedBucket,
  options: CallOptions,
): Promise<void> {
  const { kv, clock } = deps.context;
  using limit = deadline(clock, maxWriteDelayMs, 'catching up before a write', options);
  const catchUp = async (site: string) => {
    const report = await readOwnReport(kv, bucket, site, options);
    if (report !== undefined && !mayAnswer(report.record, deps.wallMs())) return;
    await deps.catchUp.withSite(bucket, site, limit).catch((error: unknown) => {
      if (!isSiteFailure(error) && !isCopysetError(error, 'conflict')) throw error;
    });
  };
  await Promise.all(sourcesOf(bucket.sites).map(catchUp));
}

/** With `isRead`, the standby is not asked if it is known to have the whole log. It may then have taken over. */
type Request = { readonly name: string; readonly before: ReplicatedBucket | undefined; readonly isRead?: boolean };

/** Runs the work, and holds back its result until that can be trusted. */
async function settled<T>(deps: GuardDependencies, request: Request, work: () => Promise<T>, options: CallOptions) {
  const result = await work().catch(confirmRefusal(deps, request, options));
  await confirm(deps, request, options).catch((cause: unknown) => {
    if (!isCopysetError(cause, 'not_found')) throw cause;
    // The work has taken effect, and `not_found` would tell the client that it has not.
    const problem = `Bucket ${request.name} was deleted before its standby confirmed this request`;
    throw new CopysetError('site.unreachable', `${problem}; try again`, { cause });
  });
  return result;
}

/** Returns a handler that holds back the errors which reveal the state of the bucket. */
function confirmRefusal(deps: GuardDependencies, request: Request, options: CallOptions) {
  return async (error: unknown): Promise<never> => {
    if (isCopysetError(error, 'not_found', 'precondition_failed', 'object.locked') || isQuotaError(error))
      await confirm(deps, request, options);
    throw error;
  };
}

/**
 * Waits until the standby has the result, and throws if this site's copy was replaced or restored during the request.
 * The roles are read after the work, because the bucket may have got a standby while a long upload was running.
 */
async function confirm(
  deps: GuardDependencies,
  { name, before, isRead }: Request,
  options: CallOptions,
): Promise<void> {
  // A site that is still in no group reads nothing more, so a failing catalog cannot fail a write that is durable.
  if (before === undefined && (deps.exchange.isAlone || !(await findReplicated(deps, name, options)))) return;
  const wait = async (bucket: BucketRecord) => {
    const { sites } = bucket;
    if (sites === undefined) return;
    if (sites.hold === 'restored' || (before !== undefined && !hasKeptHistory(before.sites, sites)))
      throw new CopysetError('site.unreachable', `This site stopped serving bucket ${name} during the request`);
    if (!isReplicated(bucket)) return;
    const standby = isRead === true ? deps.sender.standbyOf(bucket) : undefined;
    if (standby === undefined || !(await deps.catchUp.hasConfirmedAll(bucket, standby.site, options)))
      await deps.catchUp.waitForStandby(bucket, options);
  };
  await withCurrentRoles(deps, name, wait, options);
}
