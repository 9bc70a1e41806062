/** Multipart uploads (docs.aws.amazon.com/AmazonS3/latest/userguide/mpuoverview.html). */

import { type Computation, mapping } from '../../../base/async/computation.ts';
import { computeInSteps } from '../../../base/async/steps.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { storageClassOf } from '../../../contracts/s3/storage-class.ts';
import type { XmlFields } from '../../../contracts/s3/write-xml.ts';
import type {
  Announcement,
  CompletedPart,
  Completion,
  PartInfo,
  UploadChecksum,
  UploadInfo,
  UploadPage,
  UploadQuery,
} from '../../../store/object/store.ts';
import { readDocument } from '../body.ts';
import { s3Error } from '../errors.ts';
import {
  checksumElementNames,
  checksumElements,
  checksumTypeName,
  elementChecksum,
  expectedObjectChecksum,
  partChecksumElements,
  partChecksumHeaders,
  requestedType,
  requestedUploadChecksum,
  uploadChecksumElements,
  uploadChecksumHeaders,
} from '../fields/checksums.ts';
import { writeCondition, writeConditions } from '../fields/conditions.ts';
import {
  createdEncryptionHeaders,
  customerKeyHeaders,
  customerKeyOf,
  encryptionHeaderNames,
  encryptionHeaders,
  newEncryption,
} from '../fields/encryption.ts';
import { abortHeaders, expirationHeaders } from '../fields/expiration.ts';
import { readFence } from '../fields/fence.ts';
import {
  asksForCold,
  checksEtags,
  objectHeaderNames,
  quoteEtag,
  readObjectHeaders,
  unquoteEtag,
} from '../fields/object-headers.ts';
import { headerLock, lockHeaderNames, lockPermissions } from '../fields/object-lock.ts';
import {
  countField,
  isoTime,
  nameEncoding,
  newVersionHeaders,
  owner,
  parseCount,
  parseUploadId,
  partNumberField,
  printUploadId,
  uploadPath,
} from '../fields/values.ts';
import type { LateHeaders } from '../late-headers.ts';
import {
  type AnyOperation,
  type Call,
  emptyReply,
  lateReply,
  longXmlReply,
  type Operation,
  type Reply,
  xmlReply,
} from '../operation.ts';
import { listVisible } from '../private-repositories.ts';
import type { BucketTarget, ObjectTarget } from '../request.ts';
import { readXml, type XmlElement } from '../xml.ts';
import { aclPermissions, newObjectAcl } from './acl.ts';
import { groupingValues, prefixElements } from './listings.ts';
import {
  conditionPermissions,
  createsNoObject,
  newObjectValues,
  uploadValues,
  writeConditionValues,
} from './permissions.ts';
import { headerTags, tagPermissions } from './tagging.ts';

/** POST /bucket/key?uploads. */
const createMultipartUpload = {
  name: 'CreateMultipartUpload',
  level: 'object',
  method: 'POST',
  when: { query: { uploads: true } },
  headers: [
    ...objectHeaderNames,
    ...lockHeaderNames,
    ...encryptionHeaderNames,
    'x-amz-acl',
    'x-amz-checksum-algorithm',
    'x-amz-checksum-type',
    'x-amz-tagging',
  ],
  action: 's3:PutObject',
  additionalPermissions: (headers) => [
    ...tagPermissions(headers),
    ...aclPermissions(headers),
    ...lockPermissions(headers),
  ],
  conditionValues: (request) => ({ ...newObjectValues(request), ...createsNoObject }),
  body: 'none',
  async handle(call) {
    const { headers, store, signal } = call;
    const { bucket, key } = call.target;
    const checksum = requestedUploadChecksum(headers);
    const object = { headers: readObjectHeaders(headers), tags: headerTags(headers), acl: await newObjectAcl(call) };
    const id = await store.createUpload(bucket, key, {
      signal,
      ...object,
      checksum,
      lock: headerLock(headers),
      fence: readFence(headers),
      encryption: newEncryption(headers),
      isCold: asksForCold(headers),
    });
    const document = { Bucket: bucket, Key: key, UploadId: printUploadId(id, call.ownSite) };
    const { upload } = await store.listParts({ bucket, key, id }, 0, { signal, limit: 0, orFinished: true });
    return xmlReply('InitiateMultipartUploadResult', document, {
      ...uploadChecksumHeaders(checksum),
      ...abortHeaders(upload),
      ...createdEncryptionHeaders(upload, headers),
    });
  },
} as const satisfies Operation<ObjectTarget>;

/** PUT /bucket/key?partNumber&uploadId. */
const uploadPart = {
  name: 'UploadPart',
  level: 'object',
  method: 'PUT',
  when: { query: { partNumber: true, uploadId: true } },
  headers: encryptionHeaderNames,
  action: 's3:PutObject',
  conditionValues: async (request) => ({ ...(await uploadValues(request)), ...createsNoObject }),
  body: 'object',
  async handle(call) {
    const { store, body, headers, requester, signal } = call;
    const addsChecksum = body.checksumKind !== 'crc64nvme';
    const options = { signal, requester, md5Etag: checksEtags(headers), addsChecksum, ...customerKeyOf(headers) };
    const part = await store.putPart(uploadPath(call), partNumberField(call.query), body, options);
    return emptyReply(200, {
      etag: quoteEtag(part.etag),
      ...partChecksumHeaders(part.checksum),
      ...encryptionHeaders(part, headers),
    });
  },
} as const satisfies Operation<ObjectTarget>;

const maxParts = 10_000;

/** POST /bucket/key?uploadId: combines the listed parts into an object. */
const completeMultipartUpload = {
  name: 'CompleteMultipartUpload',
  level: 'object',
  method: 'POST',
  when: { query: { uploadId: true } },
  headers: [...writeConditions, ...encryptionHeaderNames, 'x-amz-checksum-type', 'x-amz-mp-object-size'],
  action: 's3:PutObject',
  additionalPermissions: conditionPermissions,
  conditionValues: async (request) => ({
    ...(await uploadValues(request)),
    ...writeConditionValues(writeCondition(request.headers)),
  }),
  body: 'document',
  checksumIsOfObject: true,
  async handle(call) {
    const parts = await computeInSteps(
      namedParts(await readXml(await readDocument(call.body), 'CompleteMultipartUpload')),
      call,
    );
    const promised = expectedObjectChecksum(call.headers, parts.length);
    await refuseOtherChecksumType(call);
    const completion = { parts, checksum: promised, bytes: objectSize(call), ...customerKeyOf(call.headers) };
    return lateReply((late) => complete(call, completion, late));
  },
} as const satisfies Operation<ObjectTarget>;

async function complete(call: Call<ObjectTarget>, completion: Completion, late: LateHeaders): Promise<Reply> {
  const { target, headers, store, signal, origin, requester } = call;
  const propose = (object: Announcement) =>
    late.propose({ ...newVersionHeaders(object), ...expirationHeaders(object), ...encryptionHeaders(object, headers) });
  const announce = (object: Announcement) => void propose(object);
  const options = { signal, condition: writeCondition(headers), origin, requester, announce };
  const info = await store.completeUpload(uploadPath(call), completion, options);
  const document = {
    Location: call.url(),
    Bucket: target.bucket,
    Key: target.key,
    ETag: quoteEtag(info.etag),
    ...checksumElements(info),
  };
  return xmlReply('CompleteMultipartUploadResult', document, propose(info));
}

function* namedParts(document: XmlElement): Computation<readonly CompletedPart[]> {
  document.expectOnly('Part');
  const parts = yield* mapping(document.all('Part'), completedPart);
  if (parts.length === 0 || parts.length > maxParts)
    throw s3Error('MalformedXML', `The document must contain 1 to ${maxParts} parts`);
  if (!parts.every(({ number }, at) => number > (parts[at - 1]?.number ?? 0))) throw s3Error('InvalidPartOrder');
  return parts;
}

function completedPart(part: XmlElement): CompletedPart {
  part.expectOnly('PartNumber', 'ETag', ...checksumElementNames);
  const number = part.textOf('PartNumber')?.trim() ?? '';
  const etag = part.textOf('ETag');
  if (!/^\d{1,5}$/.test(number) || etag === undefined) {
    throw s3Error('MalformedXML', 'A <Part> must contain a <PartNumber> and an <ETag>');
  }
  return { number: Number(number), etag: unquoteEtag(etag), checksum: elementChecksum(part) };
}

function objectSize({ headers }: Call): number | undefined {
  const name = 'x-amz-mp-object-size';
  if (!headers.has(name)) return undefined;
  return parseCount(headers.get(name), name, { min: 0, max: Number.MAX_SAFE_INTEGER, default: 0 });
}

/** The checksum type of the completion must match that of CreateMultipartUpload. The store checks the algorithm. */
async function refuseOtherChecksumType(call: Call<ObjectTarget>): Promise<void> {
  const type = requestedType(call.headers);
  if (type === undefined) return;
  const announced = await openUploadChecksum(call);
  if (announced === 'completed' || announced?.type === type) return;
  const has = announced ? `the checksum type ${checksumTypeName(announced.type)}` : 'no checksum';
  throw s3Error('InvalidRequest', `The upload was created with ${has}; its completion must use the same`);
}

/**
 * Returns the checksum settings of an open upload. An upload that is not found may already have been completed, and in
 * that case the store repeats its response to the completion.
 */
async function openUploadChecksum(call: Call<ObjectTarget>): Promise<UploadChecksum | undefined | 'completed'> {
  try {
    return (await call.store.listParts(uploadPath(call), 0, { signal: call.signal, limit: 0 })).upload.checksum;
  } catch (error) {
    if (isCopysetError(error, 'not_found')) return 'completed';
    throw error;
  }
}

/** DELETE /bucket/key?uploadId. */
const abortMultipartUpload = {
  name: 'AbortMultipartUpload',
  level: 'object',
  method: 'DELETE',
  when: { query: { uploadId: true } },
  action: 's3:AbortMultipartUpload',
  body: 'none',
  async handle(call) {
    await call.store.abortUpload(uploadPath(call), { signal: call.signal });
    return emptyReply(204);
  },
} as const satisfies Operation<ObjectTarget>;

/** GET /bucket/key?uploadId. */
const listParts = {
  name: 'ListParts',
  level: 'object',
  method: 'GET',
  when: { query: { uploadId: true } },
  query: ['encoding-type', 'max-parts', 'part-number-marker'],
  // Clients send their key, which S3 needs to decrypt the checksums of the parts. This store does not need it.
  headers: customerKeyHeaders,
  action: 's3:ListMultipartUploadParts',
  body: 'none',
  async handle(call) {
    const { target, query, store, signal } = call;
    const path = uploadPath(call);
    const limit = countField(query, 'max-parts', { min: 0, max: 1000, default: 1000 });
    const after = countField(query, 'part-number-marker', { min: 0, max: 10_000, default: 0 });
    const found = await store.listParts(path, after, { requester: call.requester, signal, limit: limit + 1 });
    const parts = found.parts.slice(0, limit);
    const document = {
      Bucket: target.bucket,
      Key: nameEncoding(query)(target.key),
      EncodingType: query.get('encoding-type'),
      UploadId: query.get('uploadId'),
      Initiator: owner,
      Owner: owner,
      StorageClass: storageClassOf(found.upload),
      ...uploadChecksumElements(found.upload.checksum),
      PartNumberMarker: after,
      NextPartNumberMarker: parts.at(-1)?.number ?? after,
      MaxParts: limit,
      IsTruncated: limit > 0 && found.parts.length > limit,
      Part: parts.map(partElements),
    };
    return await longXmlReply('ListPartsResult', document, abortHeaders(found.upload));
  },
} as const satisfies Operation<ObjectTarget>;

function partElements({ number, modifiedAtMs, etag, bytes, checksum }: PartInfo): XmlFields {
  return {
    PartNumber: number,
    LastModified: isoTime(modifiedAtMs),
    ETag: quoteEtag(etag),
    Size: bytes,
    ...partChecksumElements(checksum),
  };
}

/** GET /bucket?uploads. Lists the open uploads, ordered by key and then by upload id. */
const listMultipartUploads = {
  name: 'ListMultipartUploads',
  level: 'bucket',
  method: 'GET',
  when: { query: { uploads: true } },
  query: ['delimiter', 'encoding-type', 'key-marker', 'max-uploads', 'prefix', 'upload-id-marker'],
  action: 's3:ListBucketMultipartUploads',
  conditionValues: groupingValues,
  body: 'none',
  async handle({ target, query, store, identity, ownSite, requester, signal }) {
    const encode = nameEncoding(query);
    const listing: UploadQuery = {
      prefix: query.get('prefix') ?? '',
      delimiter: query.get('delimiter') ?? '',
      after: marker(query),
      limit: countField(query, 'max-uploads', { min: 1, max: 1000, default: 1000 }),
    };
    const page = await listVisible(identity, 'uploads', listing.after, (after) =>
      store.listUploads(target.bucket, { ...listing, after }, { requester, signal }),
    );
    return await longXmlReply('ListMultipartUploadsResult', {
      Bucket: target.bucket,
      ...requestElements(query),
      MaxUploads: listing.limit,
      ...nextElements(page, encode, ownSite),
      Upload: page.uploads.map((upload) => uploadElements(upload, encode, ownSite)),
      ...prefixElements(page.commonPrefixes, encode),
    });
  },
} as const satisfies Operation<BucketTarget>;

/**
 * Returns the position after which the listing starts. As in S3, `upload-id-marker` is ignored without `key-marker`.
 */
function marker(query: Call['query']): UploadQuery['after'] {
  const key = query.get('key-marker') ?? '';
  const text = query.get('upload-id-marker') ?? '';
  if (key === '') return undefined;
  if (text === '') return { key, id: undefined };
  const id = parseUploadId(text)?.id;
  if (id === undefined) throw s3Error('InvalidArgument', 'Invalid uploadId marker');
  return { key, id };
}

/** The response elements that echo the parameters of the request. */
function requestElements(query: Call['query']): XmlFields {
  const encode = nameEncoding(query);
  return {
    Prefix: encode(query.get('prefix') ?? ''),
    Delimiter: query.get('delimiter') ? encode(query.get('delimiter') ?? '') : undefined,
    KeyMarker: encode(query.get('key-marker') ?? ''),
    UploadIdMarker: query.get('upload-id-marker') ?? '',
    EncodingType: query.get('encoding-type'),
  };
}

function nextElements({ next }: UploadPage, encode: (name: string) => string, site: string | undefined): XmlFields {
  if (next === undefined) return { IsTruncated: false };
  return {
    NextKeyMarker: encode(next.key),
    NextUploadIdMarker: next.id === undefined ? '' : printUploadId(next.id, site),
    IsTruncated: true,
  };
}

function uploadElements(
  { id, key, startedAtMs, checksum, isCold }: UploadInfo,
  encode: (name: string) => string,
  site: string | undefined,
): XmlFields {
  return {
    Key: encode(key),
    UploadId: printUploadId(id, site),
    Initiator: owner,
    Owner: owner,
    StorageClass: storageClassOf({ isCold }),
    Initiated: isoTime(startedAtMs),
    ...uploadChecksumElements(checksum),
  };
}

export const multipartOperations: readonly AnyOperation[] = [
  createMultipartUpload,
  uploadPart,
  completeMultipartUpload,
  abortMultipartUpload,
  listParts,
  listMultipartUploads,
];
