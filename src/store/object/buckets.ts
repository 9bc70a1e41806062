/**
 * Creates and changes buckets, and lists their content page by page: objects, versions and open uploads.
 */

import { present } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { utf8 } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { currentTeam, serverTeam } from '../../base/teams/current-team.ts';
import { changedRules } from '../../contracts/checkpoints/rules.ts';
import { changedNamespaces, noNamespaces } from '../../contracts/hub/namespaces.ts';
import { newPublicAccessBlock } from '../../contracts/s3/acl.ts';
import { checkBucketName, refuseReservedName } from '../../contracts/s3/names.ts';
import type { BucketChangeOptions, NotificationRule } from '../../contracts/s3/notifications.ts';
import type { ErasureCode } from '../../contracts/storage/erasure-code.ts';
import { codeOfClass, isCodedClass } from '../../contracts/storage/erasure-code.ts';
import { type BucketId, newId } from '../../contracts/storage/ids.ts';
import { defaultQuorum, showsAsCold } from '../catalog/bucket-classes.ts';
import { addBucket, type BucketPlacement, changeBucket as changeBucketRecord, findBucket } from '../catalog/buckets.ts';
import { testEventPuts } from '../catalog/events.ts';
import { keepsVersions, mayHaveSeveralNulls } from '../catalog/find-version.ts';
import { refuseFrozenFork, refusePartialFork } from '../catalog/forks.ts';
import { hasTransitions } from '../catalog/lifecycle/rules.ts';
import { requireColdPlacement } from '../catalog/lifecycle/transition.ts';
import { listUploads, listVersions } from '../catalog/listing.ts';
import type { ListingGaps } from '../catalog/listing-gaps.ts';
import { requireVersioning } from '../catalog/object-lock.ts';
import { refuseIfPaused } from '../catalog/quotas.ts';
import {
  type BucketRecord,
  bucketCodec,
  bucketKey,
  classOf,
  ruleKinds,
  sharedFields,
} from '../catalog/records/bucket.ts';
import type { VersionRecord } from '../catalog/records/version.ts';
import { isReplicated, requireHome } from '../catalog/replicated.ts';
import { realIdOf, versionIdOf } from '../catalog/stamps.ts';
import type { UploadRecord } from '../catalog/uploads.ts';
import type { Kv } from '../kv/kv.ts';
import { classWithCode } from '../replica/coded-classes.ts';
import type { ObjectContext } from './context.ts';
import { wrapContentKey } from './encryption/content-keys.ts';
import type { BucketEncryption } from './encryption/encryption.ts';
import { bucketInfo, objectInfo, uploadInfo } from './info.ts';
import { checkLifecycleSize } from './lifecycle-info.ts';
import type {
  BucketChange,
  BucketInfo,
  BucketOptions,
  Charged,
  ListPage,
  ListQuery,
  NewBucket,
  UploadPage,
  UploadQuery,
  VersionPage,
  VersionQuery,
} from './store.ts';

type Creation = CallOptions & NewBucket & Pick<BucketRecord, 'isFromOption'>;

export async function createBucket(context: ObjectContext, name: string, request: Creation): Promise<BucketInfo> {
  const record = await newBucketRecord(context, name, request);
  await addBucket(context.kv, record, { signal: request.signal, isLimited: true });
  return bucketInfo(record);
}

/** Checks the request, and returns the record that it asks for. */
export async function newBucketRecord(context: ObjectContext, name: string, request: Creation): Promise<BucketRecord> {
  checkBucketName(name);
  // Some clients create a bucket before each upload, and expect to hear that it exists.
  if ((await context.kv.get(bucketKey(name), request)) === undefined) refuseReservedName(name);
  const copies = request.set?.copies ?? context.bucketDefaults.copies;
  const coded = request.classId === undefined ? {} : codedPlacement(request.classId);
  const options = { ...context.bucketDefaults, copies, writeQuorum: defaultQuorum(copies), ...request.set, ...coded };
  checkOptions(context, options);
  const { modifiedAtMs: createdAtMs } = context.stamps.next();
  const { lifecycle, tags, acl, ownership, isFromOption } = request;
  const bucket = {
    id: newId<BucketId>(context.random),
    name,
    createdAtMs,
    lifecycle,
    tags,
    acl,
    ownership,
    publicAccessBlock: newPublicAccessBlock,
    isFromOption,
    ...(request.set?.copies !== undefined && { hasChosenCopies: true }),
    ...options,
  };
  return request.hasObjectLock === true ? { ...bucket, versioning: 'enabled', objectLock: {} } : bucket;
}

/**
 * Changes a bucket's settings without touching its existing blocks. The number of copies (M) cannot be changed here.
 */
export async function changeBucket(
  context: ObjectContext,
  name: string,
  request: BucketChangeOptions & { readonly change: BucketChange },
): Promise<BucketInfo> {
  const { options: set, hubNamespaces, checkpointRules, ...rest } = request.change;
  checkDocuments(rest);
  checkLifecycleSize(rest);
  if (rest.encryption !== undefined) await prepareEncryption(context, name, rest.encryption, request);
  if (rest.notifications !== undefined) requireWebhooks(context, rest.notifications);
  const change = (bucket: BucketRecord) => {
    // Setting a quota fails if the bucket changes meanwhile, so a client could otherwise prevent it.
    refuseIfPaused(bucket, context.stamps.nowMs());
    // Such rules could never delete anything.
    if ((rest.lifecycle ?? checkpointRules) !== undefined) refuseFrozenFork(bucket);
    const namespaces = hubNamespaces && {
      hubNamespaces: changedNamespaces(bucket.hubNamespaces ?? noNamespaces, hubNamespaces),
    };
    const rules = checkpointRules && { checkpointRules: changedRules(bucket, checkpointRules) };
    const ruleTeams = changedRuleTeams(bucket, request.change);
    const changed = checkObjectLock(bucket, { ...bucket, ...rest, ...set, ...namespaces, ...rules, ruleTeams });
    const named = { ...rest, ...namespaces, ...rules };
    // An option counts only if its value changes, so that a replica accepts a request which repeats a shared option.
    const isShared = sharedFields.some(
      (field) => field in named || (field in (set ?? {}) && changed[field] !== bucket[field]),
    );
    if (isShared) requireHome(bucket);
    if (needsColdPlacement(request.change)) requireColdPlacement(bucket);
    if (changed.writeQuorum !== bucket.writeQuorum && isCodedClass(classOf(bucket)))
      throw new CopysetError(
        'request.invalid',
        `bucket ${name} has no write quorum to set, because it has an erasure code`,
      );
    checkOptions(context, changed);
    checkRecordSize(bucket, changed);
    return isShared && isReplicated(bucket) ? { ...changed, settingsCount: (bucket.settingsCount ?? 0) + 1 } : changed;
  };
  const changed = await changeBucketRecord(context.kv, name, change, request);
  if (request.testsWebhooks === true) await queueTestEvents(context, changed, request);
  return bucketInfo(changed);
}

function needsColdPlacement({ lifecycle, checkpointRules: change }: BucketChange): boolean {
  return (
    lifecycle?.rules.some(hasTransitions) === true ||
    (change !== undefined && 'put' in change && change.put.cold === true)
  );
}

/** The requester who stores a rule pays for the bucket's rules of that kind. Removing one does not move the charge. */
function changedRuleTeams({ ruleTeams }: BucketRecord, change: BucketChange): BucketRecord['ruleTeams'] {
  const team = currentTeam();
  const stored = ruleKinds.filter((kind) => change[kind] !== undefined && !('remove' in change[kind]));
  if (stored.length === 0 || team === serverTeam) return ruleTeams;
  return { ...ruleTeams, ...Object.fromEntries(stored.map((kind) => [kind, team])) };
}

/** Rejects rules for webhooks that the operator has not configured. */
function requireWebhooks({ webhooks = [] }: ObjectContext, rules: readonly NotificationRule[]): void {
  const unknown = rules.find(({ webhook }) => !webhooks.includes(webhook));
  if (unknown !== undefined) {
    const problem = `Unable to validate the destination ${unknown.arn}: the server has no webhook ${unknown.webhook}`;
    throw new CopysetError('request.invalid', `${problem}. An operator can add it with the option \`webhooks\``, {
      details: { s3: 'InvalidArgument' },
    });
  }
}

async function queueTestEvents(
  { kv, stamps }: ObjectContext,
  bucket: BucketRecord,
  { origin, signal }: BucketChangeOptions,
): Promise<void> {
  await kv.commit({ put: testEventPuts(bucket, stamps, origin) }, { signal });
}

/** Returns the record to store. Suspending versioning cancels an unfinished attempt to turn object lock on. */
function checkObjectLock(before: BucketRecord, after: BucketRecord): BucketRecord {
  if (after.objectLock === undefined)
    return after.versioning === 'enabled' ? after : { ...after, lockPreparedAt: undefined };
  requireVersioning(after);
  // The sites of a replicated bucket must agree first, which features/sites/roles/enable-object-lock.ts does.
  if (before.objectLock === undefined && isReplicated(before))
    throw new CopysetError('conflict', `the sites of bucket ${before.name} have just changed`);
  return { ...after, lockPreparedAt: undefined };
}

/** Tries the key, so that a default under which every write would fail is refused. */
async function prepareEncryption(
  context: ObjectContext,
  name: string,
  { kind, kmsKeyId }: BucketEncryption,
  { signal }: CallOptions,
): Promise<void> {
  requireHome((await findBucket(context.kv, name, { signal })).record);
  if (kind !== undefined) await wrapContentKey(context, { kind, kmsKeyId }, { signal });
}

const maxDocumentBytes = 64 * 1024;

function checkDocuments({ policy = '', cors = '', publicAccessBlock = '' }: BucketChange): void {
  const isSmall = [policy, cors, publicAccessBlock].every((text) => utf8(text).byteLength <= maxDocumentBytes);
  if (isSmall) return;
  throw new CopysetError('request.too_large', `a document of a bucket has at most ${maxDocumentBytes} bytes`, {
    details: { reason: 'bucket-document' },
  });
}

/**
 * This is half of what a record can hold. Restores, failovers, unseen writes and the bucket's log each add to the
 * record, and would fail if a client had filled it.
 */
const maxSettingsBytes = 256 * 1024;

function checkRecordSize(before: BucketRecord, after: BucketRecord): void {
  const sizeOf = (bucket: BucketRecord) => bucketCodec.encode({ ...bucket, unseenWrites: undefined }).byteLength;
  const bytes = sizeOf(after);
  if (bytes <= maxSettingsBytes || bytes <= sizeOf(before)) return;
  const problem = 'the settings of the bucket need more than 256 KiB together; remove some rules, tags or documents';
  throw new CopysetError('request.too_large', problem, { details: { reason: 'bucket-document' } });
}

export function minQuorum(copies: number): number {
  return Math.min(copies, 2);
}

/** Returns the fields of a coded bucket's record. Every bucket has valid copies and a valid quorum. */
export function codedPlacement(classId: number): BucketPlacement {
  const copies = present(codeOfClass(classId), 'the code of the class').parity + 1;
  return { classId, copies, writeQuorum: defaultQuorum(copies) };
}

/** Creates the code's placement class if necessary. Rejects with `precondition_failed` if the site cannot hold it. */
export async function placementWithCode(kv: Kv, code: ErasureCode, options: CallOptions): Promise<BucketPlacement> {
  return codedPlacement(await classWithCode(kv, { code }, options));
}

function checkOptions({ limits }: ObjectContext, options: Omit<BucketOptions, 'md5Etags'>): void {
  const { minBlockBytes, maxBlockBytes } = limits;
  const { copies, writeQuorum, blockBytes } = options;
  const problem =
    (!within(copies, 1, 5) && `copies must be 1 to 5, not ${copies}`) ||
    (!within(writeQuorum, minQuorum(copies), copies) &&
      `writeQuorum must be ${minQuorum(copies)} to ${copies}, not ${writeQuorum}`) ||
    (!within(blockBytes, minBlockBytes, maxBlockBytes) &&
      `blockBytes must be ${minBlockBytes} to ${maxBlockBytes}, not ${blockBytes}`);
  if (problem) throw new CopysetError('request.invalid', problem, { details: { reason: 'bucket-options' } });
}

function within(value: number, min: number, max: number): boolean {
  return Number.isInteger(value) && value >= min && value <= max;
}

export async function listObjects(
  context: Pick<ObjectContext, 'kv'> & { readonly gaps: ListingGaps },
  bucketName: string,
  query: ListQuery,
  options: CallOptions & Charged,
): Promise<ListPage> {
  const bucket = (await findBucket(context.kv, bucketName, options)).record;
  refusePartialFork(bucket);
  // `sync --delete` would take the missing objects for deleted ones. Versions are listed, so the bucket can be emptied.
  if (bucket.restore !== undefined)
    throw new CopysetError(
      'request.invalid',
      `The restore of bucket ${bucketName} has not ended, so it lacks objects. \`copyset status\` says how to go on`,
    );
  if (query.limit === 0) return { objects: [], commonPrefixes: [], next: undefined };
  const call = { signal: options.signal, team: options.requester?.team ?? '' };
  const { versions, commonPrefixes, next, hiddenRecords } = await context.gaps.list(context.kv, bucket, query, call);
  const objects = versions.map((each) =>
    each.isCold && !showsAsCold(bucket, each) ? { ...each, isCold: false } : each,
  );
  return { objects, commonPrefixes, next, hiddenRecords };
}

export async function listObjectVersions(
  context: ObjectContext,
  bucketName: string,
  query: VersionQuery,
  options: CallOptions,
): Promise<VersionPage> {
  const bucket = (await findBucket(context.kv, bucketName, options)).record;
  refusePartialFork(bucket);
  if (query.limit === 0) return { versions: [], commonPrefixes: [], next: undefined };
  const { versions, commonPrefixes, next } = await listVersions(context.kv, bucket, query, options);
  return {
    versions: versions.map((version) => {
      const { versionId, isLatest, isDeleteMarker } = version;
      return { ...objectInfo(bucket, version), versionId, isLatest, isDeleteMarker };
    }),
    commonPrefixes,
    next: next === undefined ? undefined : versionMarker(bucket, next),
  };
}

export async function listOpenUploads(
  context: ObjectContext,
  bucketName: string,
  query: UploadQuery,
  options: CallOptions,
): Promise<UploadPage> {
  const bucket = (await findBucket(context.kv, bucketName, options)).record;
  if (query.limit === 0) return { uploads: [], commonPrefixes: [], next: undefined };
  const { uploads, commonPrefixes, next } = await listUploads(context.kv, bucket, query, options);
  return {
    uploads: uploads.map(uploadInfo),
    commonPrefixes,
    next: next === undefined ? undefined : uploadMarker(next),
  };
}

/** Builds the marker for the next page from the last entry of a page, which is either a version or a common prefix. */
function versionMarker(bucket: BucketRecord, next: VersionRecord | string) {
  if (typeof next === 'string') return { key: next, versionId: undefined };
  // The marker `null` has no position once the client has deleted that version.
  const mayHaveOlder = keepsVersions(bucket) || mayHaveSeveralNulls(bucket);
  return { key: next.key, versionId: mayHaveOlder ? realIdOf(next) : versionIdOf(next) };
}

function uploadMarker(next: UploadRecord | string) {
  return typeof next === 'string' ? { key: next, id: undefined } : { key: next.key, id: next.id };
}
