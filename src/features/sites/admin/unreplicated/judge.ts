/**
 * Decides what a restore does with each write that was set aside, from this site's copy of the bucket. The writes must
 * be judged in their order. docs/decisions/failover.md gives the reasons for the rules.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { BoundedMap } from '../../../../base/bounded-map.ts';
import { CopysetError } from '../../../../base/errors.ts';
import { findReplaceable, keepsVersions } from '../../../../store/catalog/find-version.ts';
import { isLastFile, possibleLastFiles, roleOf } from '../../../../store/catalog/last-files.ts';
import { protectionOf } from '../../../../store/catalog/object-lock.ts';
import type { BucketRecord } from '../../../../store/catalog/records/bucket.ts';
import {
  siteNumberOf,
  type VersionRecord,
  versionCodec,
  versionKey,
  versionsOf,
} from '../../../../store/catalog/records/version.ts';
import { parseVersionId, realIdOf } from '../../../../store/catalog/stamps.ts';
import { scanRecords } from '../../../../store/catalog/stored.ts';
import type { ObjectContext } from '../../../../store/object/context.ts';
import { originalOf, type Restoration } from '../undo/plan-undo.ts';
import { chooseOrder, compare, isLostRemoval, type Sorted, scanWrites } from './in-order.ts';

export type Verdict =
  | { readonly kind: 'restore'; readonly restoration: Restoration }
  | { readonly kind: 'skip'; readonly reason: string }
  /** The bucket has the write already, or lacks what the delete would remove. */
  | { readonly kind: 'done' };

export type Scope = CallOptions & {
  readonly context: ObjectContext;
  readonly holder: BucketRecord;
  readonly original: BucketRecord;
  readonly prefix: string;
  readonly force: boolean;
};

/** Matches a key in the log of a Delta Lake, Hudi or Iceberg table. The group that matches is the log's folder. */
const tableLog =
  /^((?:.*\/)?(?:_delta_log|\.hoodie))\/|^((?:.*\/)?metadata)\/(?:[^/]*\.metadata\.json(?:\.gz)?|version-hint\.text)$/s;
const maxRemembered = 200_000;
const maxCachedLastFiles = 1_000;

export class Judge {
  readonly #scope: Scope;
  /** For each key that has more writes to come, the original id of the write that this run has restored last. */
  readonly #restored = new Map<string, string>();
  /**
   * The folders below which a write was not restored. The value is the key of the last write directly in the folder,
   * once that has been looked up.
   */
  readonly #incomplete = new Map<string, string | undefined>();
  /** The folders whose last file stays, although a write that was set aside has deleted it. */
  readonly #stillComplete = new Set<string>();
  /** The epochs in which clients wrote the last files that were looked up recently. A missing file has 0. */
  readonly #lastFileEpochs = new BoundedMap<string, number>(maxCachedLastFiles);

  constructor(scope: Scope) {
    this.#scope = scope;
  }

  /** With `isDryRun`, the writes that were reported as restored count as if they were in the bucket. */
  async judge(write: VersionRecord, { isDryRun = false } = {}): Promise<Verdict> {
    const { context, original, prefix, force } = this.#scope;
    const skip = (reason: string) => ({ kind: 'skip', reason }) as const;
    const current = (await findReplaceable(context.kv, original, write.key, this.#scope)).current?.record;
    if (current !== undefined && isCopyOf(current, write)) return { kind: 'done' };
    const restored = this.#restored.get(write.key);
    const removes = write.isDeleteMarker ? await this.#findRemoved(write, current) : undefined;
    const leavesNoMarker = removes !== undefined && removes !== write;
    if (leavesNoMarker && !(isDryRun && restored !== undefined) && (await this.#deletesHeldWrite(write)))
      return skip('it deletes an earlier write that was not restored');
    if (removes === 'nothing') {
      if (current?.isDeleteMarker === false) this.#noteStaying(write.key);
      return { kind: 'done' };
    }

    const [, deltaFolder, folder = deltaFolder] = tableLog.exec(write.key) ?? [];
    if (folder !== undefined && !(force && prefix.startsWith(folder)))
      return skip("it belongs to a table's log, in which two histories must not mix; repeat the job instead");
    const isLocked = protectionOf(write.lock, { nowMs: context.stamps.passedMs() }) !== undefined;
    if (isLocked && original.objectLock === undefined) return skip('it is locked, and the bucket has no object lock');
    const followsRestored = restored !== undefined && (isDryRun || current?.undoOf === restored);
    const replacesNewer = current !== undefined && !followsRestored && !precedes(current, write, original);
    if (removes !== write && isRestoredSuccessor(current, write) && !(force && prefix === write.key))
      return skip('a later write of its key has already been restored');
    if (!force && removes === undefined && replacesNewer)
      return skip('the key was written or deleted since; --force replaces that');
    if (!force && write.mayBeDeleted === true)
      return skip('the home may have deleted it, or lost it in a restore or a failover; --force brings it back');
    if (!force && write.wasVersioned === true && original.versioning !== 'enabled')
      return skip("it was made with versioning, and could now destroy other versions; enable the bucket's versioning");
    if (!force && write.isDeleteMarker && (removes !== undefined || original.versioning !== 'enabled'))
      return skip('it deletes data for good that may be in use again; --force does that');
    if (!force && (await this.#isInNewerFolder(write)))
      return skip('another run has completed its folder since; --force mixes the files of both runs');
    if (this.#breaksCheckpoint(write, current, removes))
      return skip('it deletes a file of a checkpoint whose last file has stayed');
    if (await this.#completesFolder(write))
      return skip('it is the last file of a folder in which an earlier write was not restored');
    return { kind: 'restore', restoration: { version: write, becomesCurrent: true, after: current, removes } };
  }

  /** `hasMore` says that a later write of the same key is set aside. */
  noteRestored(write: VersionRecord, { hasMore }: { readonly hasMore: boolean }): void {
    if (hasMore) this.#restored.set(write.key, originalOf(write));
    else this.#restored.delete(write.key);
    this.#checkMemory();
  }

  noteLeftOut({ key, isDeleteMarker }: VersionRecord): void {
    this.#restored.delete(key);
    if (isDeleteMarker) {
      this.#noteStaying(key);
      return;
    }
    for (
      let folder = folderOf(key);
      folder !== '' && !this.#incomplete.has(folder);
      folder = folderOf(folder.slice(0, -1))
    )
      this.#incomplete.set(folder, undefined);
    this.#checkMemory();
  }

  #noteStaying(key: string): void {
    const folder = roleOf(this.#scope.original, key).last?.of;
    if (folder?.endsWith('/')) this.#stillComplete.add(folder);
    this.#checkMemory();
  }

  #breaksCheckpoint(write: VersionRecord, current: VersionRecord | undefined, removes: VersionRecord | undefined) {
    if (!write.isDeleteMarker || (removes !== undefined && removes.stamp !== current?.stamp)) return false;
    const { last, checkpoints } = roleOf(this.#scope.original, write.key);
    return checkpoints.some(({ path }) => path !== last?.of && this.#stillComplete.has(path));
  }

  /**
   * Whether a folder above the write got its last file after the failover. A job that was repeated there may have given
   * its files other names, as Spark does, so that the write replaces nothing and still spoils the result.
   */
  async #isInNewerFolder(write: VersionRecord): Promise<boolean> {
    const { context, original } = this.#scope;
    for (const key of possibleLastFiles(original, write.key)) {
      let epoch = this.#lastFileEpochs.get(key);
      if (epoch === undefined) {
        const last = (await findReplaceable(context.kv, original, key, this.#scope)).current?.record;
        epoch = last?.isDeleteMarker === false && last.undoOf === undefined ? last.homeEpoch : 0;
        this.#lastFileEpochs.set(key, epoch);
      }
      if (epoch > write.homeEpoch) return true;
    }
    return false;
  }

  /** Whether the marker hides an object that is still set aside. Without the marker, a restore would bring it back. */
  async #deletesHeldWrite(marker: VersionRecord): Promise<boolean> {
    if (isLostRemoval(marker)) return false;
    const { context, holder } = this.#scope;
    const older = { ...versionsOf(holder.id, marker.key), from: versionKey(holder.id, marker) };
    for await (const { record } of scanRecords(context.kv, versionCodec, older, this.#scope))
      if (!record.isDeleteMarker) return true;
    return false;
  }

  /** Returns the version that a delete removes for good. Undefined means that the delete adds a marker. */
  async #findRemoved(marker: VersionRecord, current: VersionRecord | undefined) {
    const { context, original } = this.#scope;
    if ((await context.kv.get(versionKey(original.id, marker), this.#scope)) !== undefined) return marker;
    if (isLostRemoval(marker)) return 'nothing';
    return keepsVersions(original) ? undefined : (current ?? 'nothing');
  }

  /**
   * Whether the write is the last one in a folder that lacks an earlier write. Restoring it would be dangerous, because
   * readers take a checkpoint for complete when they see its last file.
   */
  async #completesFolder(write: VersionRecord): Promise<boolean> {
    const { context, holder, original } = this.#scope;
    const folder = folderOf(write.key);
    if (write.isDeleteMarker) return false;
    const completed = roleOf(this.#scope.original, write.key).last?.of;
    if (completed !== undefined && this.#incomplete.has(completed)) return true;
    if (!this.#incomplete.has(folder)) return false;
    if (this.#incomplete.get(folder) === undefined) {
      const selection = { ...this.#scope, prefix: folder, isLastFile: (key: string) => isLastFile(original, key) };
      const order = await chooseOrder(context.kv, holder, selection);
      let last: Sorted = { ...write, position: 0 };
      for await (const record of scanWrites(context.kv, holder, { ...selection, order }))
        if (!record.isDeleteMarker && folderOf(record.key) === folder && compare(record, last) > 0) last = record;
      this.#incomplete.set(folder, last.key);
    }
    return this.#incomplete.get(folder) === write.key;
  }

  #checkMemory(): void {
    if (this.#restored.size + this.#incomplete.size + this.#stillComplete.size <= maxRemembered) return;
    throw new CopysetError('request.too_large', 'Too many writes depend on each other; name a prefix of the bucket');
  }
}

/** Whether a restore has made `version` from `write`. */
export function isCopyOf(version: VersionRecord, write: VersionRecord): boolean {
  const isSame = version.etag === write.etag && version.isDeleteMarker === write.isDeleteMarker;
  return isSame && version.undoOf === originalOf(write);
}

/** Whether a restore has made `current` from a later write of the same site. */
function isRestoredSuccessor(current: VersionRecord | undefined, write: VersionRecord): boolean {
  const original = parseVersionId(current?.undoOf ?? 'null');
  return original !== 'null' && siteNumberOf(original) === siteNumberOf(write) && original.stamp > write.stamp;
}

/**
 * Whether the write was made on top of the current version, directly or not. Stamps alone cannot show that, so the
 * epochs are compared too: whatever was written after a forced failover has a higher epoch than the writes that it has
 * left behind.
 */
function precedes(current: VersionRecord, write: VersionRecord, { sites }: BucketRecord): boolean {
  const { parentStamp: stamp, parentSite: site } = write;
  const parent = stamp === undefined || site === undefined ? undefined : realIdOf({ stamp, site });
  if (parent === realIdOf(current) || (parent !== undefined && parent === current.undoOf)) return true;
  // The write may not have seen the version if it was made in an independent copy, or beside another writer.
  const hasSeenAll = sites?.writers === undefined || siteNumberOf(current) === siteNumberOf(write);
  if (siteNumberOf(write) === 0 || !hasSeenAll) return false;
  return current.homeEpoch <= write.homeEpoch && current.stamp < write.stamp;
}

/** Returns the key up to and including its last slash. */
function folderOf(key: string): string {
  return key.slice(0, key.lastIndexOf('/') + 1);
}
