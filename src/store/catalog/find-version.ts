/** Finds the current version of an object, or the version with a given id. */
import type { CallOptions } from '../../base/async/abort.ts';
import { successor } from '../../base/bytes.ts';
import type { Expectation, Kv } from '../kv/kv.ts';
import { decodeOnce } from './codec/record.ts';
import type { BucketRecord } from './records/bucket.ts';
import { type VersionRecord, versionCodec, versionKey, versionsOf, versionTailBytes } from './records/version.ts';
import { parseVersionId } from './stamps.ts';
import { emptyRange, firstRecord, type KeyRange, readRecord, type Scanned, unchanged } from './stored.ts';

/** A few stored bytes can stand for the sizes of 10,000 parts. */
const maxKeptParts = 128;
/** The key range of all versions of an object, and its current version if there is one. */
export type Found = { readonly versions: KeyRange; readonly current: Scanned<VersionRecord> | undefined };

/** Caches decoded records, because the newest version of a key is read often. */
const currentCodec = decodeOnce(versionCodec, ({ parts = 0 }) => parts <= maxKeptParts);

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
  for await (const version of scanNullVersions(kv, bucket, key, options)) return version;
  return undefined;
}

/** With several writers, a `null` version can arrive after newer versions, which did not know it. */
function receivesNullsInOrder(bucket: BucketRecord): boolean {
  return bucket.sites?.writers === undefined;
}

/** Returns the field `maxNullStamp` of a version that is written while `current` is the newest one. */
export function maxNullStampAfter(bucket: BucketRecord, current: VersionRecord | undefined): number | undefined {
  if (bucket.versioning !== 'enabled' || !receivesNullsInOrder(bucket)) return undefined;
  if (current === undefined) return 0;
  return current.isNull ? current.stamp : (current.maxNullStamp ?? current.stamp);
}

const nullPageSizes = { first: 4, max: 512 };

async function* scanNullVersions(
  kv: Kv,
  bucket: BucketRecord,
  key: string,
  options: CallOptions,
): AsyncGenerator<Scanned<VersionRecord>> {
  let { from, to } = versionsOf(bucket.id, key);
  for (let limit = nullPageSizes.first; ; limit = Math.min(2 * limit, nullPageSizes.max)) {
    const { entries, more } = await kv.range({ from, to, limit }, options);
    const versions = entries.map((entry) => ({ ...entry, record: versionCodec.decode(entry.value) }));
    yield* versions.filter(({ record }) => record.isNull);
    const last = versions.at(-1);
    if (!more || last === undefined) return;
    const { stamp, maxNullStamp = stamp } = last.record;
    const maySkip = maxNullStamp < stamp && receivesNullsInOrder(bucket);
    from = maySkip ? versionKey(bucket.id, { key, stamp: maxNullStamp, site: 0 }) : successor(last.key);
  }
}

/** Each conflict leaves a `null` version, and a write must not cost more with each of them. */
export const maxFoundNulls = 20;

/** Returns the `null` versions of a key, newest first, but no more than `maxFoundNulls`. */
export async function findNullVersions(
  kv: Kv,
  bucket: BucketRecord,
  { current }: Found,
  options: CallOptions,
): Promise<Scanned<VersionRecord>[]> {
  if (current === undefined) return [];
  const hasAtMostOne = !mayHaveSeveralNulls(bucket);
  if (hasAtMostOne && current.record.isNull) return [current];
  const found: Scanned<VersionRecord>[] = [];
  for await (const version of scanNullVersions(kv, bucket, current.record.key, options)) {
    found.push(version);
    if (hasAtMostOne || found.length === maxFoundNulls) break;
  }
  return found;
}
