/** Writes and reads objects. */

import { isCopysetError } from '../../../base/errors.ts';
import { storageClassOf } from '../../../contracts/s3/storage-class.ts';
import type { XmlFields } from '../../../contracts/s3/write-xml.ts';
import { requireCustomerKey } from '../../../store/object/encryption/encryption.ts';
import { resolveReadRange } from '../../../store/object/info.ts';
import type { ObjectInfo, ObjectReader, RangeRequest, ReadRange } from '../../../store/object/store.ts';
import { s3Error } from '../errors.ts';
import {
  checksumHeaders,
  checksumOfPart,
  checksumTypeName,
  partChecksumElements,
  partChecksumHeaders,
  plainChecksumElements,
} from '../fields/checksums.ts';
import {
  checkReadConditions,
  isRangeOutdated,
  readConditions,
  writeCondition,
  writeConditions,
} from '../fields/conditions.ts';
import {
  createdEncryptionHeaders,
  customerKeyOf,
  encryptionHeaderNames,
  encryptionHeaders,
  newEncryption,
} from '../fields/encryption.ts';
import { expirationHeaders } from '../fields/expiration.ts';
import {
  asksForCold,
  checksObjectEtag,
  notModifiedHeaders,
  objectHeaderNames,
  objectReplyHeaders,
  quoteEtag,
  readObjectHeaders,
  replicationHeaders,
} from '../fields/object-headers.ts';
import { headerLock, lockHeaderNames, lockHeaders, lockPermissions, requireChecksum } from '../fields/object-lock.ts';
import {
  httpTime,
  newVersionHeaders,
  parseCount,
  partNumberField,
  versionHeaders,
  versionIdField,
} from '../fields/values.ts';
import { type AnyOperation, type Call, emptyReply, type Operation, type Reply, xmlReply } from '../operation.ts';
import { type HeaderFields, headerValue, type ObjectTarget } from '../request.ts';
import { aclPermissions, newObjectAcl } from './acl.ts';
import { conditionPermissions, newObjectValues } from './permissions.ts';
import { headerTags, tagPermissions } from './tagging.ts';

/** PUT /bucket/key. */
export const putObject = {
  name: 'PutObject',
  level: 'object',
  method: 'PUT',
  headers: [
    ...objectHeaderNames,
    ...encryptionHeaderNames,
    ...lockHeaderNames,
    ...writeConditions,
    'x-amz-acl',
    'x-amz-tagging',
  ],
  action: 's3:PutObject',
  additionalPermissions: (headers) => [
    ...tagPermissions(headers),
    ...aclPermissions(headers),
    ...lockPermissions(headers),
    ...conditionPermissions(headers),
  ],
  conditionValues: newObjectValues,
  body: 'object',
  async handle(call) {
    const { target, headers, store, body, signal } = call;
    const acl = await newObjectAcl(call);
    const lock = headerLock(headers);
    if (lock !== undefined) requireChecksum(headers);
    const encryption = newEncryption(headers);
    const attributes = { tags: headerTags(headers), acl, lock, encryption, isCold: asksForCold(headers) };
    const object = { body, headers: readObjectHeaders(headers), ...attributes };
    const options = {
      signal,
      requester: call.requester,
      origin: call.origin,
      condition: writeCondition(headers),
      md5Etag: checksObjectEtag(headers),
      addsChecksum: body.checksumKind === undefined,
    };
    const info = await store.put(target.bucket, target.key, object, options);
    return emptyReply(200, {
      etag: quoteEtag(info.etag),
      ...checksumHeaders(info),
      ...newVersionHeaders(info),
      ...expirationHeaders(info),
      ...createdEncryptionHeaders(info, headers),
    });
  },
} as const satisfies Operation<ObjectTarget>;

const overrides: Readonly<Record<string, string>> = {
  'response-cache-control': 'cache-control',
  'response-content-disposition': 'content-disposition',
  'response-content-encoding': 'content-encoding',
  'response-content-language': 'content-language',
  'response-content-type': 'content-type',
  'response-expires': 'expires',
};

const overrideNames: readonly string[] = Object.keys(overrides);

/** The query parameters and headers that GetObject and HeadObject read. */
const readQuery: readonly string[] = ['partNumber', 'versionId', ...overrideNames];
const readHeaders: readonly string[] = [...readConditions, ...encryptionHeaderNames, 'if-range', 'x-amz-checksum-mode'];

/** GET /bucket/key. */
const getObject = {
  name: 'GetObject',
  level: 'object',
  method: 'GET',
  query: readQuery,
  headers: readHeaders,
  action: 's3:GetObject',
  versionAction: 's3:GetObjectVersion',
  body: 'none',
  async handle(call) {
    // The range is parsed first, so that an invalid request is reported even if the object does not exist.
    const asked = requestedRange(call);
    try {
      return await read(call, asked);
    } catch (error) {
      if (!isCopysetError(error, 'request.invalid')) throw error;
      return (await replyWithoutRange(call)) ?? Promise.reject(error);
    }
  },
} as const satisfies Operation<ObjectTarget>;

async function read(call: Call<ObjectTarget>, asked: ReadRange | undefined): Promise<Reply> {
  const { target, query, headers, store, requester, signal } = call;
  const { customerKey } = customerKeyOf(headers);
  const options = { signal, requester, versionId: versionIdField(query), range: asked, customerKey };
  const reader = await store.get(target.bucket, target.key, options);
  const { info, range } = reader;
  try {
    if (checkReadConditions(headers, info) === 'not-modified') {
      await closeUnread(reader);
      return emptyReply(304, notModifiedHeaders(info));
    }
    if (asked !== undefined && isRangeOutdated(headers, info)) {
      await closeUnread(reader);
      return await read(call, undefined);
    }
    const body = { kind: 'buffers', bytes: range.to - range.from, reader } as const;
    const reply = objectReply(call, info, { asked, range });
    return { status: reply.status, headers: reply.headers, body };
  } catch (error) {
    await closeUnread(reader);
    throw error;
  }
}

export async function closeUnread({ buffers }: Pick<ObjectReader, 'buffers'>): Promise<void> {
  await buffers[Symbol.asyncIterator]().return?.();
}

/** Conditions and If-Range take precedence over a range that cannot be satisfied (RFC 9110, section 13.2.2). */
async function replyWithoutRange(call: Call<ObjectTarget>): Promise<Reply | undefined> {
  const { headers } = call;
  if (!headers.hasAny(readConditions) && !headers.has('if-range')) return undefined;
  const info = await describe(call);
  if (checkReadConditions(headers, info) === 'not-modified') return emptyReply(304, notModifiedHeaders(info));
  return isRangeOutdated(headers, info) ? await read(call, undefined) : undefined;
}

/** As in S3, even the metadata of an object with SSE-C needs the client's key. */
async function describe({ target, query, headers, store, signal }: Call<ObjectTarget>): Promise<ObjectInfo> {
  const key = customerKeyOf(headers);
  const info = await store.head(target.bucket, target.key, { signal, versionId: versionIdField(query), ...key });
  requireCustomerKey(info.encryption, key);
  return info;
}

/** HEAD /bucket/key. */
const headObject = {
  name: 'HeadObject',
  level: 'object',
  method: 'HEAD',
  query: readQuery,
  headers: readHeaders,
  action: 's3:GetObject',
  versionAction: 's3:GetObjectVersion',
  body: 'none',
  async handle(call) {
    const { headers } = call;
    const requested = requestedRange(call);
    const info = await describe(call);
    if (checkReadConditions(headers, info) === 'not-modified') return emptyReply(304, notModifiedHeaders(info));
    const asked = isRangeOutdated(headers, info) ? undefined : requested;
    const range = resolveReadRange(asked, info);
    const reply = objectReply(call, info, { asked, range });
    return emptyReply(reply.status, { ...reply.headers, 'content-length': String(range.to - range.from) });
  },
} as const satisfies Operation<ObjectTarget>;

/** The range or part that the request asks for, or undefined if it asks for the whole object. */
function requestedRange({ query, headers }: Pick<Call, 'query' | 'headers'>): ReadRange | undefined {
  const range = parseRange(headers.get('range'));
  if (!query.has('partNumber')) return range;
  if (range !== undefined) {
    throw s3Error('InvalidRequest', 'Cannot specify both Range header and partNumber query parameter');
  }
  return { kind: 'part', number: partNumberField(query) };
}

type ByteRange = { readonly from: number; readonly to: number };
type ResponseRange = { readonly asked: ReadRange | undefined; readonly range: ByteRange };

/** The status and headers of a response to GET or HEAD, except Content-Length. */
function objectReply(call: Call, info: ObjectInfo, responseRange: ResponseRange) {
  const { asked, range } = responseRange;
  const isPlain = asked === undefined && call.query.size === 0 && !call.headers.has('x-amz-checksum-mode');
  if (isPlain) return { status: 200, headers: visibleHeaders(call, info) };
  const isPartial = asked !== undefined && range.from < range.to;
  const headers: Record<string, string> = {
    ...visibleHeaders(call, info),
    ...requestedChecksum(call, info, responseRange),
    ...partsCount(asked, info),
    ...(isPartial ? { 'content-range': contentRange(range, info.bytes) } : {}),
    ...overriddenHeaders(call),
  };
  return { status: isPartial ? 206 : 200, headers };
}

/**
 * Returns the object's headers. The number of tags is included only if the client may read the tags (API_GetObject,
 * `x-amz-tagging-count`).
 */
function visibleHeaders({ query, may, headers: request }: Call, info: ObjectInfo): Readonly<Record<string, string>> {
  const cached = objectReplyHeaders(info);
  const plain = info.encryption === undefined ? cached : { ...cached, ...encryptionHeaders(info, request) };
  const stored = info.lock === undefined ? plain : { ...plain, ...lockHeaders(info.lock, may) };
  const headers = info.replication === undefined ? stored : { ...stored, ...replicationHeaders(info.replication) };
  if (headers['x-amz-tagging-count'] === undefined) return headers;
  if (may({ action: query.has('versionId') ? 's3:GetObjectVersionTagging' : 's3:GetObjectTagging' })) return headers;
  const { 'x-amz-tagging-count': _, ...others } = headers;
  return others;
}

/** The header with the number of parts, which is sent only if the request has a `partNumber`. */
function partsCount(asked: ReadRange | undefined, { partBytes }: ObjectInfo): Readonly<Record<string, string>> {
  return asked?.kind === 'part' && partBytes.length > 0 ? { 'x-amz-mp-parts-count': String(partBytes.length) } : {};
}

/**
 * Returns the checksum headers if the client requested them. A checksum is sent only if it covers exactly the bytes in
 * the response, because clients use it to verify what they receive.
 */
function requestedChecksum({ headers }: Pick<Call, 'headers'>, info: ObjectInfo, { asked, range }: ResponseRange) {
  const mode = headers.get('x-amz-checksum-mode')?.toUpperCase();
  if (mode !== undefined && mode !== 'ENABLED') throw s3Error('InvalidArgument', 'x-amz-checksum-mode must be ENABLED');
  if (mode !== 'ENABLED') return {};
  const checksum = asked?.kind === 'part' ? checksumOfPart(info, asked.number) : undefined;
  if (checksum !== undefined) {
    return { ...partChecksumHeaders(checksum), 'x-amz-checksum-type': checksumTypeName(checksum.type) };
  }
  const isWhole = range.from === 0 && range.to === info.bytes;
  return isWhole ? checksumHeaders(info) : {};
}

/**
 * Returns the response headers that the query overrides. Only signed requests may override headers (API_GetObject,
 * `response-*`).
 */
function overriddenHeaders({ query, identity }: Pick<Call, 'query' | 'identity'>): Record<string, string> {
  if (query.size === 0) return {};
  const asked = overrideNames.filter((name) => query.has(name));
  if (asked.length > 0 && identity.kind === 'anonymous') {
    throw s3Error('InvalidRequest', 'Only signed requests can set response headers');
  }
  return Object.fromEntries(asked.map((name) => [overrides[name], overriddenValue(name, query.get(name) ?? '')]));
}

function overriddenValue(name: string, text: string): string {
  if (/\p{Cc}/u.test(text)) throw s3Error('InvalidArgument', `${name} must not contain control characters`);
  return headerValue(text);
}

/**
 * Parses a Range header, and returns undefined for the whole object. A header is ignored if it is malformed, names
 * several ranges or uses another unit. S3 does the same, and RFC 9110 (section 14.2) allows it.
 */
export function parseRange(header: string | undefined): RangeRequest | undefined {
  if (header === undefined) return undefined;
  const [, first = '', last = ''] = /^bytes\s*=\s*(\d*)-(\d*)\s*$/i.exec(header) ?? [];
  if (first === '') return last === '' ? undefined : { kind: 'suffix', bytes: count(last) };
  if (last !== '' && count(last) < count(first)) return undefined;
  return { kind: 'from', first: count(first), last: last === '' ? undefined : count(last) };
}

/**
 * Parses a number in a range and caps it at the largest safe integer. Some clients send 2^63 - 2 to mean "to the end".
 */
function count(digits: string): number {
  return Math.min(Number(digits), Number.MAX_SAFE_INTEGER);
}

export function contentRange(range: { readonly from: number; readonly to: number }, of: number): string {
  return `bytes ${range.from}-${range.to - 1}/${of}`;
}

/** GET /bucket/key?attributes. */
const getObjectAttributes = {
  name: 'GetObjectAttributes',
  level: 'object',
  method: 'GET',
  when: { query: { attributes: true } },
  query: ['versionId'],
  headers: [...encryptionHeaderNames, 'x-amz-max-parts', 'x-amz-object-attributes', 'x-amz-part-number-marker'],
  action: 's3:GetObjectAttributes',
  versionAction: 's3:GetObjectVersionAttributes',
  additionalPermissions: (_, query) => [{ action: query.has('versionId') ? 's3:GetObjectVersion' : 's3:GetObject' }],
  body: 'none',
  async handle(call) {
    const { headers } = call;
    const requested = requestedAttributes(headers);
    const info = await describe(call);
    const elements = requested.map((name) => attributes[name](info, headers));
    const modified = { 'last-modified': httpTime(info.modifiedAtMs) };
    return xmlReply('GetObjectAttributesResponse', Object.assign({}, ...elements), {
      ...modified,
      ...versionHeaders(info),
    });
  },
} as const satisfies Operation<ObjectTarget>;

/** The attributes, in the order in which the response lists them. Unlike in other responses, the ETag has no quotes. */
const attributes = {
  ETag: ({ etag }) => ({ ETag: etag }),
  Checksum: ({ checksum }) => (checksum === undefined ? {} : { Checksum: plainChecksumElements(checksum) }),
  ObjectParts: (info, headers) => (info.partBytes.length === 0 ? {} : { ObjectParts: objectParts(info, headers) }),
  StorageClass: (info) => ({ StorageClass: storageClassOf(info) }),
  ObjectSize: ({ bytes }) => ({ ObjectSize: bytes }),
} as const satisfies Record<string, (info: ObjectInfo, headers: HeaderFields) => XmlFields>;

type Attribute = keyof typeof attributes;

function requestedAttributes(headers: HeaderFields): readonly Attribute[] {
  const names = headers.all('x-amz-object-attributes').flatMap((list) => list.split(',').map((name) => name.trim()));
  const known = Object.keys(attributes) as Attribute[];
  const unknown = names.filter((name) => !known.includes(name as Attribute));
  if (names.length > 0 && unknown.length === 0) return known.filter((name) => names.includes(name));
  throw s3Error('InvalidArgument', `x-amz-object-attributes must list some of ${known.join(', ')}`);
}

/** Returns one page of the object's parts. They are numbered consecutively from 1, like `partNumber` in GetObject. */
function objectParts(info: ObjectInfo, headers: HeaderFields): XmlFields {
  const limit = parseCount(headers.get('x-amz-max-parts'), 'x-amz-max-parts', { min: 0, max: 1000, default: 1000 });
  const bounds = { min: 0, max: 10_000, default: 0 };
  const after = parseCount(headers.get('x-amz-part-number-marker'), 'x-amz-part-number-marker', bounds);
  const { partBytes } = info;
  const shown = partBytes.slice(after, after + limit);
  const last = after + shown.length;
  return {
    PartsCount: partBytes.length,
    PartNumberMarker: after,
    NextPartNumberMarker: last,
    MaxParts: limit,
    IsTruncated: last < partBytes.length,
    Part: shown.map((bytes, at) => {
      const number = after + at + 1;
      return { PartNumber: number, Size: bytes, ...partChecksumElements(checksumOfPart(info, number)) };
    }),
  };
}

export const objectOperations: readonly AnyOperation[] = [putObject, getObject, headObject, getObjectAttributes];
