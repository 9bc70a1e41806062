/** Lists the objects and versions of a bucket. */

import { fromUtf8, utf8 } from '../../../base/bytes.ts';
import type { ConditionValues } from '../../../contracts/policy/action.ts';
import { storageClassOf } from '../../../contracts/s3/storage-class.ts';
import { elements, escapeXml, WrittenXml, type XmlFields } from '../../../contracts/s3/write-xml.ts';
import type {
  ListedObject,
  ListPage,
  ListQuery,
  VersionInfo,
  VersionPage,
  VersionQuery,
} from '../../../store/object/store.ts';
import { s3Error } from '../errors.ts';
import { uploadChecksumElements } from '../fields/checksums.ts';
import { quoteEtag } from '../fields/object-headers.ts';
import { countField, isoTimes, nameEncoding, owner } from '../fields/values.ts';
import { type AnyOperation, type Call, longXmlReply, type Operation } from '../operation.ts';
import { listVisible, requireNoRevisions } from '../private-repositories.ts';
import type { BucketTarget } from '../request.ts';

const maxKeys = { min: 0, max: 1000, default: 1000 };

/**
 * Returns the values for policy conditions. As in S3, `s3:max-keys` is the requested number, even if it exceeds the
 * page size.
 */
function listingValues({ query }: Pick<Call, 'query'>): ConditionValues {
  const requested = countField(query, 'max-keys', { ...maxKeys, max: Number.POSITIVE_INFINITY });
  return { ...groupingValues({ query }), 's3:max-keys': query.has('max-keys') ? String(requested) : undefined };
}

export function groupingValues({ query }: Pick<Call, 'query'>): ConditionValues {
  return { 's3:prefix': query.get('prefix'), 's3:delimiter': query.get('delimiter') };
}

/** A request gives up before the timeouts of most clients, or after five million hidden records. */
const maxSkipMs = 20_000;
const maxEmptyPages = 500;

/**
 * Reads on behind delete markers, because some clients take an empty page for the end of the listing. s3cmd's `sync`
 * then deletes local files. The store remembers how far a request has come, so a client's retry gets further.
 */
async function skipEmptyPages(
  { target, store, identity, now, requester, signal }: Call<BucketTarget>,
  listing: ListQuery,
): Promise<ListPage> {
  const endMs = now() + maxSkipMs;
  let { after } = listing;
  for (let pages = 1; ; pages++) {
    const page = await listVisible(identity, 'objects', after, (from) =>
      store.list(target.bucket, { ...listing, after: from }, { requester, signal }),
    );
    if (page.objects.length + page.commonPrefixes.length > 0 || page.next === undefined) return page;
    if (pages === maxEmptyPages || now() >= endMs)
      throw s3Error(
        'SlowDown',
        'The listing has found only deleted objects so far. Repeat the request to continue, or list a longer prefix. ' +
          'A lifecycle rule with NoncurrentVersionExpiration and ExpiredObjectDeleteMarker removes them for good',
      );
    after = page.next;
  }
}

/** GET /bucket?list-type=2. */
const listObjectsV2 = {
  name: 'ListObjectsV2',
  level: 'bucket',
  method: 'GET',
  when: { query: { 'list-type': '2' } },
  query: ['continuation-token', 'delimiter', 'encoding-type', 'fetch-owner', 'max-keys', 'prefix', 'start-after'],
  action: 's3:ListBucket',
  conditionValues: listingValues,
  body: 'none',
  async handle(call) {
    const { target, query } = call;
    const token = query.get('continuation-token');
    const limit = countField(query, 'max-keys', maxKeys);
    const listing = {
      prefix: query.get('prefix') ?? '',
      delimiter: query.get('delimiter') ?? '',
      after: token === undefined ? (query.get('start-after') ?? '') : decodeToken(token),
      limit,
    };
    const page = await skipEmptyPages(call, listing);
    return await longXmlReply('ListBucketResult', {
      Name: target.bucket,
      ...requestElements(query),
      MaxKeys: limit,
      ...pageElements(query, page),
    });
  },
} as const satisfies Operation<BucketTarget>;

/** The response elements that echo the parameters of the request. */
function requestElements(query: Call['query']): XmlFields {
  const encode = nameEncoding(query);
  const encoded = (name: string) => (query.get(name) ? encode(query.get(name) ?? '') : undefined);
  return {
    Prefix: encode(query.get('prefix') ?? ''),
    Delimiter: encoded('delimiter'),
    StartAfter: encoded('start-after'),
    ContinuationToken: query.get('continuation-token'),
    EncodingType: query.get('encoding-type'),
  };
}

function pageElements(query: Call['query'], page: ListPage): XmlFields {
  const encode = nameEncoding(query);
  const shownOwner = query.get('fetch-owner') === 'true' ? owner : undefined;
  return {
    KeyCount: page.objects.length + page.commonPrefixes.length,
    IsTruncated: page.next !== undefined,
    NextContinuationToken: page.next === undefined ? undefined : encodeToken(page.next),
    Contents: new WrittenXml(contents(page.objects, encode, shownOwner)),
    ...prefixElements(page.commonPrefixes, encode),
  };
}

/** Writes the elements of `objectElements` from a template, which is several times faster for a page of 1,000 keys. */
function* contents(objects: ListPage['objects'], encode: Format['encode'], shownOwner?: XmlFields): Generator<string> {
  const time = isoTimes();
  const end = `</StorageClass>${elements({ Owner: shownOwner })}</Contents>`;
  for (const { key, modifiedAtMs, etag, checksum, bytes, isCold } of objects) {
    let text = `<Contents><Key>${escapeXml(encode(key))}</Key><LastModified>${time(modifiedAtMs)}`;
    text += `</LastModified><ETag>&quot;${escapeXml(etag)}&quot;</ETag>`;
    if (checksum !== undefined) text += elements(uploadChecksumElements(checksum));
    yield `${text}<Size>${bytes}</Size><StorageClass>${storageClassOf({ isCold })}${end}`;
  }
}

/** GET /bucket, the original version of the listing API. */
const listObjects = {
  name: 'ListObjects',
  level: 'bucket',
  method: 'GET',
  query: ['delimiter', 'encoding-type', 'marker', 'max-keys', 'prefix'],
  action: 's3:ListBucket',
  conditionValues: listingValues,
  body: 'none',
  async handle(call) {
    const { target, query } = call;
    const listing = {
      prefix: query.get('prefix') ?? '',
      delimiter: query.get('delimiter') ?? '',
      after: query.get('marker') ?? '',
      limit: countField(query, 'max-keys', maxKeys),
    };
    const page = await skipEmptyPages(call, listing);
    return await longXmlReply('ListBucketResult', {
      Name: target.bucket,
      MaxKeys: listing.limit,
      ...resultElements(query, page),
    });
  },
} as const satisfies Operation<BucketTarget>;

function resultElements(query: Call['query'], page: ListPage): XmlFields {
  const encode = nameEncoding(query);
  const delimiter = query.get('delimiter') || undefined;
  // Without a delimiter, S3 omits NextMarker and clients continue after the last key. A short page needs it anyway.
  const needsMarker = delimiter !== undefined || page.next !== page.objects.at(-1)?.key;
  return {
    Prefix: encode(query.get('prefix') ?? ''),
    Marker: encode(query.get('marker') ?? ''),
    NextMarker: page.next !== undefined && needsMarker ? encode(page.next) : undefined,
    Delimiter: delimiter && encode(delimiter),
    EncodingType: query.get('encoding-type'),
    IsTruncated: page.next !== undefined,
    Contents: new WrittenXml(contents(page.objects, encode, owner)),
    ...prefixElements(page.commonPrefixes, encode),
  };
}

/** GET /bucket?versions. Lists versions and delete markers, ordered by key and then from newest to oldest. */
const listObjectVersions = {
  name: 'ListObjectVersions',
  level: 'bucket',
  method: 'GET',
  when: { query: { versions: true } },
  query: ['delimiter', 'encoding-type', 'key-marker', 'max-keys', 'prefix', 'version-id-marker'],
  action: 's3:ListBucketVersions',
  conditionValues: listingValues,
  body: 'none',
  async handle({ target, query, store, identity, requester, signal }) {
    const encode = nameEncoding(query);
    const listing: VersionQuery = {
      prefix: query.get('prefix') ?? '',
      delimiter: query.get('delimiter') ?? '',
      after: marker(query),
      limit: countField(query, 'max-keys', maxKeys),
    };
    const time = isoTimes();
    const page = await listVisible(identity, 'versions', listing.after, (after) =>
      store.listVersions(target.bucket, { ...listing, after }, { requester, signal }),
    );
    requireNoRevisions(identity, page);
    const versions = page.versions.values().map((version) => elements(versionElements(version, { encode, time })));
    return await longXmlReply('ListVersionsResult', [
      { Name: target.bucket, MaxKeys: listing.limit, ...versionsRequest(query), ...nextElements(page, encode) },
      { Versions: new WrittenXml(versions) },
      prefixElements(page.commonPrefixes, encode),
    ]);
  },
} as const satisfies Operation<BucketTarget>;

function marker(query: Call['query']): VersionQuery['after'] {
  const key = query.get('key-marker') ?? '';
  const versionId = query.get('version-id-marker') || undefined;
  if (key !== '') return { key, versionId };
  if (versionId === undefined) return undefined;
  throw s3Error('InvalidArgument', 'A version-id marker cannot be specified without a key marker');
}

/** The response elements that echo the parameters of the request. */
function versionsRequest(query: Call['query']): XmlFields {
  const encode = nameEncoding(query);
  return {
    Prefix: encode(query.get('prefix') ?? ''),
    KeyMarker: encode(query.get('key-marker') ?? ''),
    VersionIdMarker: query.get('version-id-marker') ?? '',
    Delimiter: query.get('delimiter') ? encode(query.get('delimiter') ?? '') : undefined,
    EncodingType: query.get('encoding-type'),
  };
}

function nextElements({ next }: VersionPage, encode: (name: string) => string): XmlFields {
  if (next === undefined) return { IsTruncated: false };
  return { IsTruncated: true, NextKeyMarker: encode(next.key), NextVersionIdMarker: next.versionId };
}

type Format = { readonly encode: (name: string) => string; readonly time: (atMs: number) => string };

/** Versions written while versioning was off or suspended have the id `null`. */
function versionElements(version: VersionInfo, { encode, time }: Format): XmlFields {
  const { key, versionId = 'null', isLatest, isDeleteMarker, modifiedAtMs } = version;
  const common = { Key: encode(key), VersionId: versionId, IsLatest: isLatest };
  if (isDeleteMarker) return { DeleteMarker: { ...common, LastModified: time(modifiedAtMs), Owner: owner } };
  return { Version: { ...common, ...objectElements(version, time), Owner: owner } };
}

type ListedFields = Omit<ListedObject, 'metadata'>;

/** The elements that follow an object's key in a listing. `time` is the listing's function for formatting times. */
function objectElements(
  { modifiedAtMs, etag, checksum, bytes, isCold }: ListedFields,
  time: (atMs: number) => string,
): XmlFields {
  return {
    LastModified: time(modifiedAtMs),
    ETag: quoteEtag(etag),
    ...uploadChecksumElements(checksum),
    Size: bytes,
    StorageClass: storageClassOf({ isCold }),
  };
}

export function prefixElements(prefixes: readonly string[], encode: (name: string) => string): XmlFields {
  const texts = prefixes.values().map((prefix) => elements({ CommonPrefixes: { Prefix: encode(prefix) } }));
  return { CommonPrefixes: new WrittenXml(texts) };
}

/** Encodes the last name on a page as an opaque continuation token. */
export function encodeToken(lastName: string): string {
  return Buffer.from(utf8(lastName)).toString('base64url');
}

export function decodeToken(token: string): string {
  const lastName = fromUtf8(Buffer.from(token, 'base64url'));
  if (lastName === undefined || lastName === '' || encodeToken(lastName) !== token) {
    throw s3Error('InvalidArgument', 'The continuation token is not valid');
  }
  return lastName;
}

export const listingOperations: readonly AnyOperation[] = [listObjectsV2, listObjects, listObjectVersions];
