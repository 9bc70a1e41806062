/**
 * Decides which versions an undo writes, from this site's copy of the bucket and the versions that it keeps. The plan
 * needs no state of its own, because a restored version names its original. So an undo can be repeated.
 *
 * For each key, at most one version becomes current: the version that would be current without the deletes. In a bucket
 * with versioning, the other kept versions return to their places in the history.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import type { BucketId } from '../../../../contracts/storage/ids.ts';
import { keepsVersions } from '../../../../store/catalog/find-version.ts';
import { keptIn, keptOf } from '../../../../store/catalog/kept.ts';
import type { BucketRecord } from '../../../../store/catalog/records/bucket.ts';
import {
  siteNumberOf,
  type VersionName,
  type VersionRecord,
  versionCodec,
  versionsIn,
  versionsOf,
} from '../../../../store/catalog/records/version.ts';
import { realIdOf } from '../../../../store/catalog/stamps.ts';
import { scanRecords } from '../../../../store/catalog/stored.ts';
import type { Kv } from '../../../../store/kv/kv.ts';

export type Scope = CallOptions & {
  readonly kv: Kv;
  readonly bucket: BucketRecord;
  /** The ids under which versions of the bucket are kept, the latest first. It gets a new one each time it returns. */
  readonly keptIds: readonly BucketId[];
  readonly prefix: string;
  readonly sinceMs: number;
};

/** `after` is the version that must still be current when the write commits. */
export type Restoration = {
  readonly version: VersionRecord;
  readonly becomesCurrent: boolean;
  readonly after?: VersionName | undefined;
};

export type Decision =
  | ({ readonly kind: 'restore' } & Restoration)
  | { readonly kind: 'restored-earlier' | 'written-again'; readonly version: VersionRecord };

const scannedDecoder = versionCodec.only('key', 'isDeleteMarker', 'modifiedAtMs', 'removedAtMs');

export async function* planUndo(scope: Scope): AsyncGenerator<Decision> {
  const { kv, bucket, keptIds, prefix, sinceMs } = scope;
  for (const [at, id] of keptIds.entries()) {
    let lastKey = '';
    for await (const { record } of scanRecords(kv, scannedDecoder, keptIn(id, prefix), scope)) {
      if (record.key === lastKey) continue;
      lastKey = record.key;
      if (!(await isKept(scope, keptIds.slice(0, at), record.key))) yield* planKey(scope, record.key);
    }
  }
  if (!keepsVersions(bucket)) return;
  let lastKey = '';
  for await (const { record } of scanRecords(kv, scannedDecoder, versionsIn(bucket.id, prefix), scope)) {
    const isCurrent = record.key !== lastKey;
    lastKey = record.key;
    if (!isCurrent || !record.isDeleteMarker || record.modifiedAtMs < sinceMs) continue;
    if (!(await isKept(scope, keptIds, record.key))) yield* planKey(scope, record.key);
  }
}

async function isKept(scope: Scope, ids: readonly BucketId[], key: string): Promise<boolean> {
  for (const id of ids)
    if ((await scope.kv.range({ ...keptOf(id, key), limit: 1 }, scope)).entries.length > 0) return true;
  return false;
}

type StoredVersions = {
  readonly current: VersionRecord | undefined;
  /** The newest version that is not a delete marker to be undone. */
  readonly base: VersionRecord | undefined;
  /** The `null` version with data. Unless versioning is enabled, a write replaces it. */
  readonly replaceable: VersionRecord | undefined;
  readonly originals: Set<string>;
};

async function* planKey(scope: Scope, key: string): AsyncGenerator<Decision> {
  const stored = await readStored(scope, key);
  const { current, base, originals } = stored;
  const [newest, newestData] = await newestKept(scope, key);
  const top = chooseCurrent(scope, stored, { newest, hasData: newestData !== undefined });
  const keepsHistory = scope.bucket.versioning === 'enabled';
  if (top !== undefined) yield { kind: 'restore', version: top, becomesCurrent: true, after: current };
  else if (newestData !== undefined && base !== undefined) {
    if (originals.has(originalOf(newestData))) yield { kind: 'restored-earlier', version: newestData };
    else if (!keepsHistory) yield { kind: 'written-again', version: newestData };
  }
  if (!keepsHistory) return;
  if (top !== undefined) originals.add(originalOf(top));
  for await (const version of keptVersions(scope, key)) {
    if (version.isDeleteMarker || originals.has(originalOf(version))) continue;
    originals.add(originalOf(version));
    yield { kind: 'restore', version, becomesCurrent: false };
  }
}

/** Returns the version that must be written to make the key look as it did before the deletes. */
function chooseCurrent(
  { bucket }: Scope,
  { current, base, replaceable }: StoredVersions,
  { newest, hasData }: { readonly newest: VersionRecord | undefined; readonly hasData: boolean },
): VersionRecord | undefined {
  const keepsHistory = bucket.versioning === 'enabled';
  const top = newest !== undefined && (base === undefined || wasAbove(newest, base)) ? newest : base;
  if (top === undefined || top === current) return undefined;
  // An object that was deleted earlier stays deleted, but its history needs a marker on top.
  if (top.isDeleteMarker) return current === undefined && keepsHistory && hasData ? top : undefined;
  if (!keepsHistory && replaceable !== undefined && replaceable !== top) return undefined;
  return keepsHistory || current === undefined || current.isDeleteMarker ? top : undefined;
}

/** Whether the deleted version was above the stored version in the key's history, before it was deleted. */
function wasAbove(deleted: VersionRecord, stored: VersionRecord): boolean {
  return deleted.stamp > stored.stamp && (stored.isDeleteMarker || wasThereBefore(stored, deleted));
}

/**
 * Whether `current` already existed when `deleted` was written. Stamps alone cannot prove that, because a write after
 * the delete may come from a site whose clock is behind.
 */
function wasThereBefore(current: VersionRecord, deleted: VersionRecord): boolean {
  if (current.undoOf !== undefined) return true;
  // Versions that are older than the replication name no parent, but all come from one site.
  if (siteNumberOf(deleted) === 0) return siteNumberOf(current) === 0 && current.modifiedAtMs <= deleted.modifiedAtMs;
  const { parentStamp = 0, parentSite } = deleted;
  // `current` is either the parent of the deleted version, or is older than a parent that was deleted, too.
  if (parentStamp === current.stamp) return parentSite === current.site;
  return parentStamp > current.stamp && current.modifiedAtMs <= deleted.modifiedAtMs;
}

/** Returns an id that a version shares with all versions that were restored from it. */
export function originalOf(version: VersionRecord): string {
  return version.undoOf ?? realIdOf(version);
}

function isUndoneMarker({ isDeleteMarker, modifiedAtMs }: VersionRecord, sinceMs: number): boolean {
  return isDeleteMarker && modifiedAtMs >= sinceMs;
}

async function readStored(scope: Scope, key: string): Promise<StoredVersions> {
  let [current, base, replaceable]: (VersionRecord | undefined)[] = [];
  const originals = new Set<string>();
  for await (const { record } of scanRecords(scope.kv, versionCodec, versionsOf(scope.bucket.id, key), scope)) {
    current ??= record;
    if (!isUndoneMarker(record, scope.sinceMs)) base ??= record;
    if (record.isNull && !record.isDeleteMarker) replaceable ??= record;
    originals.add(originalOf(record));
  }
  return { current, base, replaceable, originals };
}

/** Yields the versions of the key that were removed in the time of the undo, newest first. */
async function* keptVersions(scope: Scope, key: string): AsyncGenerator<VersionRecord> {
  for (const id of scope.keptIds)
    for await (const { record } of scanRecords(scope.kv, versionCodec, keptOf(id, key), scope))
      if ((record.removedAtMs ?? 0) >= scope.sinceMs && !isUndoneMarker(record, scope.sinceMs)) yield record;
}

/** Returns the newest kept version, and the newest one that is not a delete marker. */
async function newestKept(scope: Scope, key: string): Promise<(VersionRecord | undefined)[]> {
  let newest: VersionRecord | undefined;
  for await (const version of keptVersions(scope, key)) {
    if (newest === undefined || (!keepsVersions(scope.bucket) && cameLater(version, newest))) newest = version;
    if (keepsVersions(scope.bucket) && !version.isDeleteMarker) return [newest, version];
  }
  return [newest, newest?.isDeleteMarker === false ? newest : undefined];
}

/**
 * Whether `version` was written after `other`, although its stamp is lower. That can happen to a write to a deleted
 * key, because the stamps of a node run ahead after a restart. A restored version never counts as later: it has a new
 * time, but may have been hidden by an older write.
 */
function cameLater(version: VersionRecord, other: VersionRecord): boolean {
  const wasRemovedEarlier = (version.removedAtMs ?? 0) < (other.removedAtMs ?? 0);
  return version.undoOf === undefined && !wasRemovedEarlier && version.modifiedAtMs > other.modifiedAtMs;
}
