/**
 * Finds versions of an object: the current one, the one with a given id, its `null` versions, and those that a write in
 * another site has hidden. A caller that decides on the current version commits with `stillCurrent`.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { successor } from '../../base/bytes.ts';
import type { Expectation, Kv } from '../kv/kv.ts';
import { decodeOnce } from './codec.ts';
import type { BucketRecord } from './records/bucket.ts';
import {
  siteNumberOf,
  type VersionRecord,
  versionCodec,
  versionKey,
  versionsIn,
  versionsOf,
  versionTailBytes,
} from './records/version.ts';
import { parseVersionId, realIdOf } from './stamps.ts';
import { emptyRange, firstRecord, type KeyRange, readRecord, type Scanned, scanRecords, unchanged } from './stored.ts';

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

/**
 * If two sites of a multi-primary bucket write the same key at the same time, both keep their version, and the newer
 * one hides the other. A version is in conflict if all of this is true:
 *
 * 1. A newer version from another site was written without knowing it. Each version names its parent, which was current
 *    when it was written, so it knew nothing that sorts between the two. A `null` version is also in conflict with
 *    any newer `null` version, because that has replaced all that its client could see.
 * 2. It is the parent of no version. Otherwise a client has overwritten it on purpose.
 * 3. No newer version has the same content. Otherwise nothing is hidden, or the version has been restored.
 */
const comparedDecoder = versionCodec.only(
  ...(['key', 'stamp', 'site', 'parentStamp', 'parentSite', 'isNull', 'isDeleteMarker', 'modifiedAtMs'] as const),
  ...(['bytes', 'etag', 'contentType', 'metadata'] as const),
);

export type ComparedVersion = ReturnType<typeof comparedDecoder.decode>;

export type VersionConflict = {
  /** The newest version that was written without knowing `other`. */
  readonly winner: ComparedVersion;
  /** The id that listings show for the winner. */
  readonly winnerId: string;
  /** Whether the winner is the current version of its key. */
  readonly isCurrent: boolean;
  readonly other: ComparedVersion;
};

/**
 * Yields one item for each version under the prefix: its conflict, or undefined if it has none. A caller can therefore
 * pause anywhere. Versions that change during the scan may or may not be considered.
 */
export async function* scanForConflicts(
  kv: Kv,
  bucket: BucketRecord,
  { prefix, signal }: CallOptions & { readonly prefix?: string | undefined } = {},
): AsyncGenerator<VersionConflict | undefined> {
  let newer: NewerVersions | undefined;
  for await (const { record } of scanRecords(kv, comparedDecoder, versionsIn(bucket.id, prefix), { signal })) {
    if (newer?.current.key !== record.key) newer = new NewerVersions(record);
    const conflict = newer.findConflict(record);
    newer.add(record);
    yield conflict;
  }
}

/**
 * Takes the `null` versions of a key, newest first, and returns those that a write or a delete must keep, because they
 * are in conflict. A `successor` ends the conflict of a version whose content it has, or that it sorts below.
 */
export function hiddenByConflict<T extends { readonly record: ComparedVersion }>(
  nulls: readonly T[],
  successor?: ComparedVersion,
): T[] {
  if (nulls[0] === undefined || nulls.length === 1) return [];
  const newer = new NewerVersions(nulls[0].record);
  return nulls.filter(({ record }) => {
    const isHidden = newer.findConflict(record) !== undefined && !record.isDeleteMarker;
    newer.add(record);
    const isEnded = successor && (successor.stamp <= record.stamp || contentOf(successor) === contentOf(record));
    return isHidden && !isEnded;
  });
}

/** Only the contents of this many of a key's newest versions are remembered. */
const maxContents = 10_000;

/** The scan reads a key's versions from newest to oldest. This class summarizes those that it has already read. */
class NewerVersions {
  readonly current: ComparedVersion;
  /** The versions whose parents the scan has not passed yet, newest first. Each site has at most one of them. */
  #open: ComparedVersion[] = [];
  #newestNull: ComparedVersion | undefined;
  readonly #contents = new Set<string>();

  constructor(current: ComparedVersion) {
    this.current = current;
  }

  findConflict(other: ComparedVersion): VersionConflict | undefined {
    if (siteNumberOf(other) === 0 || this.#open.some((version) => compareParent(version, other) === 0))
      return undefined;
    const unaware = this.#open.filter((version) => compareParent(version, other) < 0);
    const winner =
      (other.isNull ? this.#newestNull : undefined) ??
      unaware.find((version) => ![0, siteNumberOf(other)].includes(siteNumberOf(version)));
    if (winner === undefined || this.#contents.has(contentOf(other))) return undefined;
    const winnerId = winner === this.#newestNull ? 'null' : realIdOf(winner);
    return { winner, winnerId, isCurrent: winner === this.current, other };
  }

  add(version: ComparedVersion): void {
    const site = siteNumberOf(version);
    this.#open = this.#open.filter((each) => siteNumberOf(each) !== site && compareParent(each, version) < 0);
    this.#open.push(version);
    if (version.isNull) this.#newestNull ??= version;
    if (this.#contents.size < maxContents) this.#contents.add(contentOf(version));
  }
}

/** The result is negative if the child has no parent, or its parent is older than the other version. */
function compareParent({ parentStamp, parentSite = 0 }: ComparedVersion, other: ComparedVersion): number {
  if (parentStamp === undefined) return -1;
  // If two versions have the same stamp, the one with the lower site number is newer.
  return parentStamp - other.stamp || other.site - parentSite;
}

/** All delete markers have the same content. */
function contentOf({ etag, contentType, metadata }: ComparedVersion): string {
  return JSON.stringify([etag, contentType, metadata]);
}
