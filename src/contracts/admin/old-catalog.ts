/**
 * The part of the admin API about a catalog that was restored from an old copy. The guarantees of contract.ts apply.
 */
import type { CallOptions } from '../../base/async/abort.ts';

export type OldCatalog = {
  /** The time of the last mark in the catalog. Undefined if it has none. */
  readonly reachesMs?: number | undefined;
  /** The time of the newest mark that the catalog lacks. */
  readonly missingMs: number;
};

/** A volume in a storage engine that is not opened, because it was used with another copy of the catalog. */
export type WithheldVolume = {
  readonly volume: string;
  /** The last time at which the other site is known to have used it, by that site's clock. */
  readonly usedAtMs: number;
};

export type OldCatalogService = {
  /**
   * Makes an old catalog the current one. Garbage collection then deletes the blocks of all objects that it does not
   * know. Resolves with false, and does nothing, if the catalog is not old. Rejects with `precondition_failed` while a
   * volume is withheld.
   */
  acceptOldCatalog(input: Readonly<Record<never, never>>, options?: CallOptions): Promise<{ readonly wasOld: boolean }>;
  /**
   * Returns the withheld volumes. With `otherSiteIsGone`, it also takes them, and waits until they are open. Rejects
   * with `conflict` if the other site has used one again.
   */
  takeVolumes(
    input: { readonly otherSiteIsGone?: boolean },
    options?: CallOptions,
  ): Promise<{ readonly volumes: readonly WithheldVolume[] }>;
};

/** The copy of the catalog in a volume: in a storage engine, or on a disk of a site that runs its own etcd. */
export type CatalogCopyStatus = {
  readonly volume: string;
  readonly exists: boolean;
  /** The time since the copy was last known to be up to date, or since the volume was added if there is none. */
  readonly ageMs: number;
  /** Whether it could not be updated for several periods. */
  readonly isOverdue: boolean;
  readonly failure?: string | undefined;
  /** While the whole copy is being written anew, the number of records that have been read for it. */
  readonly scannedRecords?: number | undefined;
  /** Set in a site of one node while the copy has a log with every acknowledged commit. */
  readonly hasEveryCommit?: boolean | undefined;
};
