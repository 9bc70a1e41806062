/** The part of the admin API about backups. The guarantees of contract.ts apply, but a restore must be called again. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { JobProgress } from '../../base/jobs/job-progress.ts';
import { counted } from '../../base/text/counted.ts';

/** Where backups are, and the key that decrypts them. The defaults are in the server's configuration. */
export type BackupLocation = { readonly url?: string | undefined; readonly secret?: string | undefined };

/**
 * Selects a snapshot by the beginning of its id, or the last one that was taken up to a time. The default is the
 * newest. If the repository has several series, the store's own is meant for a drill and for the restore of a bucket.
 * In all other cases, `snapshot` or `series` is needed.
 */
export type SnapshotChoice = {
  readonly snapshot?: string | undefined;
  readonly atMs?: number | undefined;
  /** The beginning of the id of a series. */
  readonly series?: string | undefined;
};

export type SnapshotStatus = {
  readonly id: string;
  readonly atMs: number;
  /** A store expires only the snapshots of its own series. */
  readonly series: string;
  readonly storeId: string;
  /** A snapshot of the `catalog` has no data. */
  readonly scope: 'store' | 'catalog';
  /** The number of object versions, and their total size. */
  readonly versions: number;
  readonly bytes: number;
  /** What this snapshot has added to the repository. */
  readonly addedBytes: number;
  /** The versions that the store could not read, so that the snapshot lacks their data. */
  readonly unreadable: number;
  /** Whether a check or a restore by this store has found damage, and no full check has passed since. */
  readonly isDamaged?: boolean | undefined;
  /** The keys that its encrypted objects need; see `isMasterKey`. */
  readonly neededKeys?: readonly string[] | undefined;
  /** The buckets that the store has left out. */
  readonly excludedBuckets?: readonly string[] | undefined;
};

/** A needed key is the id of a master key, or the oldest needed version of a key in the key service, as `NAME:v1`. */
export function isMasterKey(key: string): boolean {
  return !key.includes(':');
}

/** Names needed keys in a sentence. */
export function describeKeys(keys: readonly string[]): string {
  return keys.map((key) => (isMasterKey(key) ? `master key ${key}` : `key ${key} of the key service`)).join(', ');
}

export type SnapshotList = {
  /** The snapshots of each series, oldest first. The series with the newest snapshot comes last. */
  readonly snapshots: readonly SnapshotStatus[];
  /** The names of the snapshot files that cannot be read. */
  readonly damaged: readonly string[];
  /** The series of the store that answers, if it has a snapshot there. */
  readonly ownSeries?: string | undefined;
};

/** What a job has done. A job that has found damage has a result, too, although it ends with `failed`. */
export type BackupResult = {
  /** One or two sentences for the operator. */
  readonly summary: string;
  /** What the operator must know although the job may have succeeded, such as a setting that was not restored. */
  readonly warnings?: readonly string[];
  readonly snapshot?: SnapshotStatus;
  /** The snapshots that pruning has removed, or would remove in a dry run. */
  readonly removed?: readonly SnapshotStatus[];
  readonly freedBytes?: number;
  /** The number of versions that the job has reported as damaged. */
  readonly damaged?: number;
};

/** The last report of a job has its result. While a job waits for another one, the reports are those of the other. */
export type BackupProgress = JobProgress & { readonly result?: BackupResult | undefined };

/** The state of the backups, or of the drills. */
export type RunStatus = {
  /** When the last good run began. */
  readonly lastGoodMs?: number | undefined;
  /** Why the last run failed. Undefined if it succeeded. */
  readonly error?: string | undefined;
  /** The versions that the last run could not read: from the store for a backup, from the backup for a drill. */
  readonly unreadable: number;
  /** When the next run is due. Undefined without a schedule. */
  readonly nextMs?: number | undefined;
  readonly isOverdue: boolean;
};

export type BackupStatus = {
  readonly url: string;
  readonly backup: RunStatus;
  readonly drill: RunStatus;
  /** The store's date, to which the times of the runs refer. It can differ from the caller's clock. */
  readonly nowMs: number;
  /** The keys that some snapshot needs. Undefined until the store has made a backup or pruned. */
  readonly neededKeys?: readonly string[] | undefined;
  /** The master keys among them that this node lacks. */
  readonly missingKeys: readonly string[];
  /** Why the last pruning failed. */
  readonly pruneError?: string | undefined;
  /** The buckets that backups leave out. */
  readonly excludedBuckets?: readonly string[] | undefined;
};

export type RestoreRequest = BackupLocation &
  SnapshotChoice & {
    /** Without a bucket, the whole store is restored, with its access keys and its account. */
    readonly bucket?: string | undefined;
    readonly prefix?: string | undefined;
    /** The name of the new bucket. By default, it is that of the saved one. */
    readonly into?: string | undefined;
  };

/** Says what a bucket lacks after an incomplete restore, such as `lacks 3 objects`. */
export function describeMissing({ missingVersions }: { readonly missingVersions?: number | undefined }): string {
  return missingVersions === undefined ? 'may lack objects' : `lacks ${counted(missingVersions, 'object')}`;
}

/** Suggests a free name for a bucket that is restored beside its original. */
export function nameForRestore(bucket: string, taken: readonly string[]): string {
  const base = `${bucket.slice(0, 48).replace(/\.$/, '')}-restored`;
  const names = new Set(taken);
  let name = base;
  for (let number = 2; names.has(name); number++) name = `${base}-${number}`;
  return name;
}

export type BackupService = {
  /** Takes a snapshot. With `newRepository`, it does so even if the earlier backups have disappeared from the URL. */
  createBackup(
    input: BackupLocation & { readonly newRepository?: boolean },
    options?: CallOptions,
  ): AsyncIterable<BackupProgress>;
  listBackups(input: BackupLocation, options?: CallOptions): Promise<SnapshotList>;
  /** Returns the names of the buckets in a snapshot of the configured repository. */
  listSnapshotBuckets(input: { readonly snapshot: string }, options?: CallOptions): Promise<readonly string[]>;
  /** Checks a snapshot, and reads `percent` of its data. A check of the newest snapshot counts as a drill. */
  verifyBackup(
    input: SnapshotChoice & { readonly percent?: number },
    options?: CallOptions,
  ): AsyncIterable<BackupProgress>;
  /**
   * Removes the store's snapshots that the configured retention does not keep, and the data that no snapshot needs.
   * With `force`, it writes nothing to the repository, which is safe only if no other store uses that.
   */
  pruneBackups(
    input: BackupLocation & { readonly dryRun?: boolean; readonly force?: boolean },
    options?: CallOptions,
  ): AsyncIterable<BackupProgress>;
  /**
   * Fills a new bucket or an empty store with everything that is not damaged. The job goes on if the caller leaves. The
   * same call resumes a restore that was interrupted.
   */
  restoreBackup(input: RestoreRequest, options?: CallOptions): AsyncIterable<BackupProgress>;
  /** Stops this node's restore into the bucket, or that of the whole store. Resolves when it writes no more. */
  cancelRestore(
    input: { readonly bucket?: string | undefined },
    options?: CallOptions,
  ): Promise<{ readonly wasRunning: boolean }>;
};
