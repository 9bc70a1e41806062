/** Copies objects and parts. A copy refers to the same blocks as its source. */

import { isCopysetError } from '../../../base/errors.ts';
import type { Action, ConditionValues } from '../../../contracts/policy/action.ts';
import type { CustomerKey } from '../../../store/object/encryption/encryption.ts';
import type { Announcement, CopyOptions, ObjectInfo, ObjectPath, RangeRequest } from '../../../store/object/store.ts';
import { s3Error } from '../errors.ts';
import { checksumElements, checksumHeaders, partChecksumElements, requestedKind } from '../fields/checksums.ts';
import { checkSourceConditions, sourceConditions, writeCondition, writeConditions } from '../fields/conditions.ts';
import {
  createdEncryptionHeaders,
  customerKeyOf,
  encryptionHeaderNames,
  encryptionHeaders,
  newEncryption,
  sourceKeyHeaders,
  sourceKeyOf,
} from '../fields/encryption.ts';
import { expirationHeaders } from '../fields/expiration.ts';
import {
  asksForCold,
  objectHeaderNames,
  quoteEtag,
  readObjectHeaders,
  websiteRedirect,
} from '../fields/object-headers.ts';
import { headerLock, lockHeaderNames, lockPermissions } from '../fields/object-lock.ts';
import { isoTime, newVersionHeaders, partNumberField, uploadPath } from '../fields/values.ts';
import type { LateHeaders } from '../late-headers.ts';
import {
  type AnyOperation,
  type Call,
  lateReply,
  type Operation,
  type Permission,
  type Reply,
  xmlReply,
} from '../operation.ts';
import { type HeaderFields, type ObjectTarget, parseObjectPath } from '../request.ts';
import { aclPermissions, newObjectAcl } from './acl.ts';
import { conditionPermissions, createsNoObject, newObjectValues, uploadValues } from './permissions.ts';
import { headerTags, tagPermissions } from './tagging.ts';

/** PUT /bucket/key with x-amz-copy-source. */
const copyObject = {
  name: 'CopyObject',
  level: 'object',
  method: 'PUT',
  when: { header: 'x-amz-copy-source' },
  headers: [
    ...objectHeaderNames,
    ...lockHeaderNames,
    ...encryptionHeaderNames,
    ...sourceKeyHeaders,
    ...sourceConditions,
    ...writeConditions,
    'x-amz-acl',
    'x-amz-checksum-algorithm',
    'x-amz-metadata-directive',
    'x-amz-tagging',
    'x-amz-tagging-directive',
  ],
  action: 's3:PutObject',
  additionalPermissions: (headers) => [
    ...sourcePermissions(headers),
    ...tagPermissions(headers),
    ...aclPermissions(headers),
    ...lockPermissions(headers),
    ...conditionPermissions(headers),
  ],
  conditionValues: ({ headers, nowMs }) => ({
    ...newObjectValues({ headers, nowMs }),
    ...sourceValues(headers),
    's3:x-amz-metadata-directive': headers.has('x-amz-metadata-directive')
      ? directive(headers, 'x-amz-metadata-directive')
      : undefined,
  }),
  body: 'none',
  async handle(call) {
    const from = copySource(call.headers);
    const replaced = replacedBy(call.headers);
    await refuseNoChange(call, from, replaced);
    const acl = await newObjectAcl(call);
    const source = { ...from, ...sourceKeyOf(call.headers) };
    const options = { ...replaced, acl, lock: headerLock(call.headers), isCold: asksForCold(call.headers) };
    return lateReply((late) => copy(call, source, options, late).catch(refuseDeleteMarker));
  },
} as const satisfies Operation<ObjectTarget>;

async function copy(
  call: Call<ObjectTarget>,
  from: SourcePath & CustomerKey,
  replaced: CopyOptions,
  late: LateHeaders,
): Promise<Reply> {
  const { target, headers, store, signal } = call;
  let sourceVersion: string | undefined;
  const checkConditions = checkSourceConditions(headers);
  const condition = (source: ObjectInfo) => {
    checkConditions(source);
    if (replaced.tags === undefined && Object.keys(source.tags).length > 0) requireTagPermissions(call, from, source);
    sourceVersion = source.versionId;
  };
  const propose = (object: Announcement) =>
    late.propose({
      ...newVersionHeaders(object),
      ...expirationHeaders(object),
      ...createdEncryptionHeaders(object, headers),
      ...sourceVersionHeaders(sourceVersion),
    });
  const options = {
    ...replaced,
    announce: (object: Announcement) => void propose(object),
    signal,
    requester: call.requester,
    origin: call.origin,
    condition: writeCondition(headers),
  };
  const info = await store.copy({ ...from, condition }, { bucket: target.bucket, key: target.key }, options);
  const etag = quoteEtag(info.etag);
  const result = { LastModified: isoTime(info.modifiedAtMs), ETag: etag, ...checksumElements(info) };
  return { ...xmlReply('CopyObjectResult', result, propose(info)), entryHeaders: { etag, ...checksumHeaders(info) } };
}

function sourceVersionHeaders(versionId: string | undefined): Readonly<Record<string, string>> {
  return versionId === undefined ? {} : { 'x-amz-copy-source-version-id': versionId };
}

/** A copy must not reveal tags to a client that may not read them. Conditions see the tags that it inherits. */
function requireTagPermissions({ may }: Call<ObjectTarget>, from: SourcePath, { tags }: ObjectInfo): void {
  const read = sourcePermission(from, ['s3:GetObjectTagging', 's3:GetObjectVersionTagging']);
  const writes = (action: Action) => may({ action, moreValues: { requestTags: tags } });
  if (may(read) && writes('s3:PutObjectTagging') && writes('s3:PutObject')) return;
  throw s3Error('AccessDenied', 'Copying tags needs permission to read and to write them');
}

/** Returns the properties of the source that the request replaces: headers, tags, checksum and encryption. */
function replacedBy(headers: HeaderFields): CopyOptions {
  const tags = headerTags(headers);
  const replacesTags = directive(headers, 'x-amz-tagging-directive') === 'REPLACE';
  if (tags !== undefined && !replacesTags) {
    throw s3Error('InvalidRequest', 'x-amz-tagging needs x-amz-tagging-directive: REPLACE');
  }
  const replacesHeaders = directive(headers, 'x-amz-metadata-directive') === 'REPLACE';
  const checksumKind = requestedKind(headers);
  const redirect = websiteRedirect(headers);
  const encryption = newEncryption(headers);
  return {
    ...(encryption === undefined ? {} : { encryption }),
    ...(replacesHeaders ? { headers: readObjectHeaders(headers) } : {}),
    ...(redirect === undefined ? {} : { websiteRedirect: redirect }),
    ...(replacesTags ? { tags: tags ?? {} } : {}),
    ...(checksumKind === undefined ? {} : { checksumKind }),
  };
}

function directive(headers: HeaderFields, name: string): 'COPY' | 'REPLACE' {
  const value = headers.get(name)?.toUpperCase() ?? 'COPY';
  if (value === 'COPY' || value === 'REPLACE') return value;
  throw s3Error('InvalidArgument', `${name} must be COPY or REPLACE`);
}

/** A bucket's default encryption counts as a change, because such a copy is how existing objects get encrypted. */
async function refuseNoChange(call: Call<ObjectTarget>, from: SourcePath, replaced: CopyOptions): Promise<void> {
  const { target: to, headers, store, signal } = call;
  const isItself = from.bucket === to.bucket && from.key === to.key && from.versionId === undefined;
  if (!isItself || Object.keys(replaced).length > 0 || headers.has('x-amz-storage-class')) return;
  if ((await store.headBucket(to.bucket, { signal })).encryption?.kind !== undefined) return;
  throw s3Error('InvalidRequest', 'Copying an object to itself needs x-amz-metadata-directive: REPLACE');
}

/** PUT /bucket/key?partNumber&uploadId with x-amz-copy-source. */
const uploadPartCopy = {
  name: 'UploadPartCopy',
  level: 'object',
  method: 'PUT',
  when: { query: { partNumber: true, uploadId: true }, header: 'x-amz-copy-source' },
  headers: [...sourceConditions, ...encryptionHeaderNames, ...sourceKeyHeaders, 'x-amz-copy-source-range'],
  action: 's3:PutObject',
  additionalPermissions: sourcePermissions,
  conditionValues: async (request) => ({
    ...sourceValues(request.headers),
    ...(await uploadValues(request)),
    ...createsNoObject,
  }),
  body: 'none',
  async handle(call) {
    const to = { ...uploadPath(call), number: partNumberField(call.query) };
    const range = exactRange(call.headers.get('x-amz-copy-source-range'));
    return lateReply((late) => copyPart(call, to, range, late).catch(refuseDeleteMarker));
  },
} as const satisfies Operation<ObjectTarget>;

type Destination = ReturnType<typeof uploadPath> & { readonly number: number };
type ExactRange = Extract<RangeRequest, { kind: 'from' }> & { readonly last: number };

async function copyPart(
  call: Call<ObjectTarget>,
  to: Destination,
  range: ExactRange | undefined,
  late: LateHeaders,
): Promise<Reply> {
  const { headers, store, signal } = call;
  let replyHeaders = {};
  const checkConditions = checkSourceConditions(headers);
  const condition = async (source: ObjectInfo) => {
    checkConditions(source);
    if (range !== undefined && range.last >= source.bytes) throw rangeBeyondSource(source.bytes);
    const { upload } = await store.listParts(to, 0, { signal, limit: 0 });
    replyHeaders = late.propose({ ...encryptionHeaders(upload, headers), ...sourceVersionHeaders(source.versionId) });
  };
  const part = await store.copyPart({ ...copySource(headers), ...sourceKeyOf(headers), condition }, to, {
    ...customerKeyOf(headers),
    signal,
    requester: call.requester,
    range,
  });
  return xmlReply(
    'CopyPartResult',
    { LastModified: isoTime(part.modifiedAtMs), ETag: quoteEtag(part.etag), ...partChecksumElements(part.checksum) },
    replyHeaders,
  );
}

/** Parses x-amz-copy-source-range. Unlike in a Range header, both ends are required and must lie within the source. */
function exactRange(header: string | undefined): ExactRange | undefined {
  if (header === undefined) return undefined;
  const match = /^bytes=(\d{1,15})-(\d{1,15})$/.exec(header);
  const [first, last] = [Number(match?.[1]), Number(match?.[2])];
  if (match !== null && first <= last) return { kind: 'from', first, last };
  throw s3Error('InvalidArgument', 'x-amz-copy-source-range must have the form bytes=first-last');
}

function rangeBeyondSource(bytes: number) {
  return s3Error('InvalidArgument', `The range is not valid for a source object of size: ${bytes}`);
}

type SourcePath = ObjectPath & { readonly versionId: string | undefined };

/**
 * Parses x-amz-copy-source, which is `bucket/key` or `/bucket/key`, optionally followed by `?versionId=`. The path is
 * percent-encoded, and some clients encode the slashes too.
 */
export function copySource(headers: HeaderFields): SourcePath {
  const header = headers.required('x-amz-copy-source');
  const [, path = '', versionId] = /^(?:\/|%2F)?(.*?)(?:\?versionId=([^?]*))?$/is.exec(header) ?? [];
  if (versionId === '') throw s3Error('InvalidArgument', 'Version id cannot be the empty string');
  const source = parseObjectPath(path.includes('/') ? path : path.replace(/%2F/i, '/'));
  if (source.level !== 'object') throw s3Error('InvalidArgument', 'x-amz-copy-source must be bucket/key');
  return { bucket: source.bucket, key: source.key, versionId };
}

/** A copy needs permission to read its source. */
function sourcePermissions(headers: HeaderFields): readonly Permission[] {
  return [sourcePermission(copySource(headers), ['s3:GetObject', 's3:GetObjectVersion'])];
}

function sourcePermission(
  { bucket, key, versionId }: SourcePath,
  [action, versionAction]: readonly [Action, Action],
): Permission {
  const values = { 's3:VersionId': versionId };
  return { action: versionId === undefined ? action : versionAction, resource: { bucket, key }, values };
}

/**
 * Returns the copy source for policy conditions. It is normalized: decoded, without a leading slash and without the
 * version id.
 */
function sourceValues(headers: HeaderFields): ConditionValues {
  const { bucket, key } = copySource(headers);
  return { 's3:x-amz-copy-source': `${bucket}/${key}` };
}

/** Copying a delete marker is an invalid request, not a missing object (API_UploadPartCopy, x-amz-copy-source). */
function refuseDeleteMarker(error: unknown): never {
  const isMarker = isCopysetError(error, 'not_found') && error.details.what === 'delete_marker';
  throw isMarker ? s3Error('InvalidRequest', 'The source of a copy cannot be a delete marker') : error;
}

export const copyOperations: readonly AnyOperation[] = [copyObject, uploadPartCopy];
