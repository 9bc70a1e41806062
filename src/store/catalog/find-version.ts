/** Finds the current version of an object, or the version with a given id. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Expectation, Kv } from '../kv/kv.ts';
import { decodeOnce } from './codec/record.ts';
import type { BucketRecord } from './records/bucket.ts';
import { type VersionRecord, versionCodec, versionKey, versionsOf, versionTailBytes } from './records/version.ts';
import { parseVersionId } from './stamps.ts';
import { emptyRange, firstRecord, type KeyRange, readRecord, type Scanned, scanRecords, unchanged } from './stored.ts';

/** The key range of all versions of an object, and its current version if there is one. */
export type Found = { readonly versions: KeyRange; readonly current: Scanned<VersionRecord> | undefined };

/** Caches decoded records, because the newest version of a key is read often. */
const currentCodec = decodeOnce(versionCodec);

/** Finds the newest version of a key, delete markers included. */
export async function findCurrent(
  kv: Kv,
  bucket: BucketRecord,
  key: string,
  options: CallOptions = {},
): Promise<Found> {
  const versions = versionsOf(bucket.id, key);
  const range = { from: versions.from, to: versions.to, suffixBytes: versionTailBytes };
  return { versions, current: await firstRecord(kv, currentCodec, range, options) };
}

/** Like `findCurrent`, for a version that is about to be replaced and therefore not worth caching. */
export async function findReplaceable(kv: Kv, bucket: BucketRecord, key: string, options: CallOptions): Promise<Found> {
  const versions = versionsOf(bucket.id, key);
  return { versions, current: await firstRecord(kv, versionCodec, versions, options) };
}

/**
 * Returns the expectations that the current version is unchanged, and that no newer one was added. In a bucket that
 * never had versioning or replicas, a new version always replaces the current one, so the first check is enough.
 */
export function stillCurrent(bucket: BucketRecord, { versions, current }: Found): readonly Expectation[] {
  if (current === undefined) return [emptyRange(versions)];
  if (!keepsVersions(bucket) && bucket.sites === undefined) return [unchanged(current)];
  return [unchanged(current), emptyRange({ from: versions.from, to: current.key })];
}

export function keepsVersions({ versioning = 'never' }: BucketRecord): boolean {
  return versioning !== 'never';
}

/** A key has at most one `null` version, unless its bucket has received versions from another site. */
export function mayHaveSeveralNulls(bucket: BucketRecord): boolean {
  return bucket.sites !== undefined;
}

/** The id `null` finds the newest `null` version. */
export function findVersion(
  kv: Kv,
  bucket: BucketRecord,
  key: string,
  options: CallOptions & { readonly versionId: string },
): Promise<Scanned<VersionRecord> | undefined> {
  const id = parseVersionId(options.versionId);
  if (id === 'null') return findNullVersion(kv, bucket, key, options);
  const found = readRecord(kv, versionCodec, versionKey(bucket.id, { key, ...id }), options);
  // A real id must stay valid when its version becomes the newest `null` version of the key.
  return mayHaveSeveralNulls(bucket) ? found : withoutNull(found);
}

/** Hides the `null` version, because it must not be found by a version id that contains its stamp. */
async function withoutNull(
  found: Promise<Scanned<VersionRecord> | undefined>,
): Promise<Scanned<VersionRecord> | undefined> {
  const version = await found;
  return version?.record.isNull === true ? undefined : version;
}

async function findNullVersion(
  kv: Kv,
  bucket: BucketRecord,
  key: string,
  options: CallOptions,
): Promise<Scanned<VersionRecord> | undefined> {
  for await (const version of scanRecords(kv, versionCodec, versionsOf(bucket.id, key), options)) {
    if (version.record.isNull) return version;
  }
  return undefined;
}

/** Returns the `null` versions of a key, newest first. */
export async function findNullVersions(
  kv: Kv,
  bucket: BucketRecord,
  { versions, current }: Found,
  options: CallOptions,
): Promise<Scanned<VersionRecord>[]> {
  if (current === undefined) return [];
  const hasAtMostOne = !mayHaveSeveralNulls(bucket);
  if (hasAtMostOne && current.record.isNull) return [current];
  const found: Scanned<VersionRecord>[] = [];
  for await (const version of scanRecords(kv, versionCodec, versions, options)) {
    if (version.record.isNull) found.push(version);
    if (hasAtMostOne && found.length > 0) break;
  }
  return found;
}
