/**
 * Listings of objects, versions and uploads: pages of records in the byte order of their keys. A common prefix is
 * skipped by a seek, so the cost of a page does not depend on the number of keys below the prefix. Objects are the
 * newest versions that are not delete markers. A page ends early, and may be empty, once it has passed over
 * `maxHiddenRecords` old versions and delete markers, or has read `maxReadBytes`.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { prefixEnd, successor, utf8 } from '../../base/bytes.ts';
import { MiB } from '../../base/units.ts';
import type { UploadId } from '../../contracts/storage/ids.ts';
import type { Kv, Revision } from '../kv/kv.ts';
import { idKey, keyOf, type RecordDecoder } from './codec.ts';
import { findVersion, mayHaveSeveralNulls } from './find-version.ts';
import type { BucketRecord } from './records/bucket.ts';
import {
  type ListedVersion,
  listedVersionDecoder,
  olderThan,
  type VersionRecord,
  versionCodec,
  versionKey,
} from './records/version.ts';
import { parseVersionId, realIdOf, versionIdOf } from './stamps.ts';
import { type UploadRecord, uploadCodec, uploadKey } from './uploads.ts';

type Grouping = { readonly prefix: string; readonly delimiter: string };

export type KeyQuery = Grouping & {
  /** The listing starts after this key. If it is a common prefix, all keys below the prefix are skipped as well. */
  readonly after: string;
  /** The maximum number of records and common prefixes together. It must be at least 1. */
  readonly limit: number;
};

type Reading = {
  /** The number of old versions and delete markers that the page has passed over. */
  readonly hiddenRecords: number;
  /** The revision of the page's first read. */
  readonly revision: Revision;
};

export type KeyListing = Reading & {
  readonly versions: readonly ListedVersion[];
  readonly commonPrefixes: readonly string[];
  /** The last key or prefix that the page covers, even if it is deleted; undefined at the end of the listing. */
  readonly next: string | undefined;
};

/** The newest version of each key, without deleted objects. */
export async function listKeys(
  kv: Kv,
  bucket: BucketRecord,
  query: KeyQuery,
  options: CallOptions = {},
): Promise<KeyListing> {
  let last: string | undefined;
  const source = objectSource(bucket, listedVersionDecoder);
  const page = await walk(
    kv,
    source,
    {
      ...query,
      from: startAfter(source, query, query.after),
      accept: ({ key, isDeleteMarker }) => {
        if (key === last) return 'skip-key';
        last = key;
        return isDeleteMarker ? 'skip' : 'show';
      },
    },
    options,
  );
  const { records, next, ...rest } = page;
  return { ...rest, versions: records, next: typeof next === 'object' ? next.key : next };
}

/** The catalog key at which `listKeys` begins, or undefined if no keys are left. */
export function startOfListing(bucket: BucketRecord, query: KeyQuery): Uint8Array | undefined {
  return startAfter(objectSource(bucket, listedVersionDecoder), query, query.after);
}

export type VersionQuery = Grouping & {
  readonly after: { readonly key: string; readonly versionId: string | undefined } | undefined;
  readonly limit: number;
};

export type VersionListing = {
  readonly versions: readonly (VersionRecord & { readonly isLatest: boolean; readonly versionId: string })[];
  readonly commonPrefixes: readonly string[];
  readonly next: VersionRecord | string | undefined;
};

/** A few stored bytes can stand for the sizes and numbers of 10,000 parts, which no listing shows. */
export const withoutParts = versionCodec.without('partBytes', 'partDigests', 'encryption');

/** Lists all versions and delete markers, without their parts and encryption. Those of a key are newest first. */
export async function listVersions(
  kv: Kv,
  bucket: BucketRecord,
  query: VersionQuery,
  options: CallOptions = {},
): Promise<VersionListing> {
  const source = objectSource(bucket, withoutParts);
  const { from, continuedKey } = await firstVersion(kv, bucket, query, options);
  let last = continuedKey;
  const { records, ...rest } = await walk(kv, source, { ...query, from, accept: () => 'show' }, options);
  const continuesWithNull = records.some(({ key, isNull }) => isNull && key === continuedKey);
  let hasListedNull = continuesWithNull && (await hasNullBefore(kv, bucket, records[0], options));
  const versions = records.map((record) => {
    const isLatest = record.key !== last;
    last = record.key;
    if (isLatest) hasListedNull = false;
    const versionId = hasListedNull ? realIdOf(record) : versionIdOf(record);
    hasListedNull ||= record.isNull;
    return { ...record, isLatest, versionId };
  });
  return { versions, ...rest };
}

/** Whether the key has a `null` version that is newer than the first version of a page. */
async function hasNullBefore(
  kv: Kv,
  bucket: BucketRecord,
  first: VersionRecord | undefined,
  options: CallOptions,
): Promise<boolean> {
  if (first === undefined || !mayHaveSeveralNulls(bucket)) return false;
  const newest = await findVersion(kv, bucket, first.key, { ...options, versionId: 'null' });
  return newest !== undefined && Buffer.compare(newest.key, versionKey(bucket.id, first)) < 0;
}

/** `continuedKey` is set if earlier pages have listed the newest versions of that key. */
async function firstVersion(
  kv: Kv,
  bucket: BucketRecord,
  { after, ...grouping }: VersionQuery,
  options: CallOptions,
): Promise<{ readonly from: Uint8Array | undefined; readonly continuedKey?: string }> {
  const source = objectSource(bucket, versionCodec);
  if (after === undefined) return { from: startAfter(source, grouping, '') };
  const { key, versionId } = after;
  if (versionId === undefined) return { from: startAfter(source, grouping, key) };
  const id = parseVersionId(versionId);
  // A version id contains its sort position, so this works even if the version has been deleted.
  if (id !== 'null') return { from: olderThan(bucket.id, { key, ...id }), continuedKey: key };
  const marker = await findVersion(kv, bucket, key, { ...options, versionId });
  // The position of a deleted `null` version is unknown. Listing its key again is better than skipping versions.
  if (marker === undefined) return { from: source.keyFrom(key) };
  return { from: olderThan(bucket.id, marker.record), continuedKey: key };
}

export type UploadQuery = Grouping & {
  readonly after: { readonly key: string; readonly id: UploadId | undefined } | undefined;
  readonly limit: number;
};

export type UploadListing = {
  readonly uploads: readonly UploadRecord[];
  readonly commonPrefixes: readonly string[];
  readonly next: UploadRecord | string | undefined;
};

/** Lists unfinished uploads, sorted by object key and then by upload id. */
export async function listUploads(
  kv: Kv,
  bucket: BucketRecord,
  query: UploadQuery,
  options: CallOptions = {},
): Promise<UploadListing> {
  const { after } = query;
  const from =
    after?.id === undefined
      ? startAfter(uploadSource(bucket), query, after?.key ?? '')
      : successor(uploadKey(bucket.id, after.key, after.id));
  const { records, ...rest } = await walk(kv, uploadSource(bucket), { ...query, from, accept: () => 'show' }, options);
  return { uploads: records, ...rest };
}

/** How the records of a listing are stored. */
type Source<R> = {
  readonly decoder: RecordDecoder<R>;
  readonly keyFrom: (key: string, ...parts: readonly Uint8Array[]) => Uint8Array;
};

function objectSource<R>(bucket: BucketRecord, decoder: RecordDecoder<R>): Source<R> {
  return { decoder, keyFrom: (key, ...parts) => keyOf('object', idKey(bucket.id), utf8(key), ...parts) };
}

function uploadSource(bucket: BucketRecord): Source<UploadRecord> {
  return { decoder: uploadCodec, keyFrom: (key, ...parts) => keyOf('upload', idKey(bucket.id), utf8(key), ...parts) };
}

type Walk<R> = Grouping & {
  /** The catalog key at which the scan starts. Undefined means that no keys are left. */
  readonly from: Uint8Array | undefined;
  readonly limit: number;
  /**
   * Decides whether a record is listed. `skip-key` skips the record and hints that more records of the same key follow.
   */
  readonly accept: (record: R) => 'show' | 'skip' | 'skip-key';
};

type Page<R> = Reading & {
  readonly records: readonly R[];
  readonly commonPrefixes: readonly string[];
  readonly next: R | string | undefined;
};

/** Without a delimiter, one read fills a page of S3. With one, a seek may skip most of what was read. */
const pageSizes = { flat: 1024, grouped: 256 };
/**
 * The page size after a common prefix has filled a whole page. The next prefix will probably be skipped by a seek as
 * well, so a large read would be wasted.
 */
const minPageSize = 2;
/** After this many skipped versions of one key, seeking to the next key is cheaper than reading on. */
const maxSkipped = 8;
/**
 * Old versions and delete markers tend to come in runs. Each hidden record therefore enlarges the next read by this
 * many records.
 */
const readsPerHidden = 16;
export const maxHiddenRecords = 10_000;
/** A record with the checksums of 10,000 parts is a thousand times as large as a usual one. */
const maxReadBytes = 16 * MiB;

async function walk<R extends { readonly key: string }>(
  kv: Kv,
  source: Source<R>,
  query: Walk<R>,
  options: CallOptions,
): Promise<Page<R>> {
  const records: R[] = [];
  const commonPrefixes: string[] = [];
  const first = source.keyFrom(query.prefix);
  const to = prefixEnd(first);
  // A marker must not lead out of the prefix, because policies restrict listings by their prefix.
  let from = query.from && Buffer.compare(query.from, first) < 0 ? first : query.from;
  let lastKey: string | undefined;
  let next: R | string | undefined;
  let [skipped, hidden, bytes, revision] = [0, 0, 0, Number.POSITIVE_INFINITY];
  const endAt = (end: Page<R>['next']) => ({ records, commonPrefixes, next: end, hiddenRecords: hidden, revision });
  const pageSize = query.delimiter === '' ? pageSizes.flat : pageSizes.grouped;
  let size = pageSize;
  while (from !== undefined) {
    const left = query.limit - records.length - commonPrefixes.length;
    const limit = Math.min(size, left + 1 + readsPerHidden * hidden);
    const { entries, more, revision: readAt } = await kv.range({ from, to, limit }, options);
    revision = Math.min(revision, readAt);
    const last = entries.at(-1);
    let skipTo: Uint8Array | undefined;
    from = more && last !== undefined ? successor(last.key) : undefined;
    size = Math.min(pageSize, 4 * size);
    for (const entry of entries) {
      bytes += entry.value.byteLength;
      if (skipTo !== undefined && Buffer.compare(entry.key, skipTo) < 0) {
        if (skipped >= maxSkipped) hidden += 1;
        continue;
      }
      const record = source.decoder.decode(entry.value);
      const isCostly = hidden >= maxHiddenRecords || (hidden > 0 && bytes > maxReadBytes);
      if (isCostly && lastKey !== undefined && canResume(lastKey, record.key, query)) return endAt(lastKey);
      lastKey = record.key;
      const decision = query.accept(record);
      skipped = decision === 'skip-key' ? skipped + 1 : 0;
      if (skipped >= maxSkipped) {
        skipTo = source.keyFrom(record.key, Uint8Array.of(1));
        if (last !== undefined && Buffer.compare(last.key, skipTo) < 0) from = more ? skipTo : undefined;
        if (from === skipTo) size = 2 * maxSkipped;
      }
      if (decision !== 'show') {
        hidden += 1;
        continue;
      }
      if (records.length + commonPrefixes.length >= (bytes > maxReadBytes ? 1 : query.limit)) return endAt(next);
      const commonPrefix = commonPrefixOf(record.key, query);
      next = commonPrefix ?? record;
      if (commonPrefix === undefined) {
        records.push(record);
        continue;
      }
      commonPrefixes.push(commonPrefix);
      lastKey = commonPrefix;
      skipTo = prefixEnd(source.keyFrom(commonPrefix));
      const mayContinue = last === undefined || skipTo === undefined || Buffer.compare(last.key, skipTo) < 0;
      if (!mayContinue) continue;
      from = more ? skipTo : undefined;
      if (entry === entries[0]) size = minPageSize;
      break;
    }
  }
  return endAt(undefined);
}

/** Whether a page that follows `name` would begin at `key`. It skips all keys below a name that ends a prefix. */
function canResume(name: string, key: string, grouping: Grouping): boolean {
  return key !== name && commonPrefixOf(key, grouping) !== name;
}

/** The start of a page that follows the key or common prefix `name`. */
function startAfter<R>(source: Source<R>, grouping: Grouping, name: string): Uint8Array | undefined {
  const first = source.keyFrom(grouping.prefix);
  if (name === '') return first;
  const isCommonPrefix = grouping.delimiter !== '' && commonPrefixOf(name, grouping) === name;
  const after = isCommonPrefix ? prefixEnd(source.keyFrom(name)) : source.keyFrom(name, Uint8Array.of(1));
  return after === undefined || Buffer.compare(after, first) > 0 ? after : first;
}

function commonPrefixOf(key: string, { prefix, delimiter }: Grouping): string | undefined {
  if (delimiter === '' || !key.startsWith(prefix)) return undefined;
  const at = key.indexOf(delimiter, prefix.length);
  return at < 0 ? undefined : key.slice(0, at + delimiter.length);
}
