/** The part of the admin API that adds, changes and removes volumes. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { JobProgress } from '../../base/jobs/job-progress.ts';

/**
 * The state of a volume. A `full` volume accepts no writes, and a `suspect` volume does not respond. A `gone` volume is
 * offline but not yet lost. A `retired` volume is never written again.
 */
export type VolumeCondition = 'active' | 'full' | 'suspect' | 'gone' | 'draining' | 'drained' | 'retired';

export type VolumeStatus = {
  readonly id: string;
  /** A short name derived from the path, such as `v2`. Unlike the id, it can change when volumes are added. */
  readonly name: string;
  readonly path: string;
  /** In a site: the node that has the volume open, or that has its disk. */
  readonly node?: string | undefined;
  /** The failure domain, as `site/zone/rack/node/disk`. */
  readonly domain: string;
  /** Its share of the data, relative to the other volumes. It follows the capacity, unless an operator chose it. */
  readonly weight: number;
  readonly isWeightChosen?: boolean | undefined;
  /** `disk`, `s3`, `hdfs`, or a name that an operator chose. */
  readonly kind: string;
  readonly state: VolumeCondition;
  /** True if the store gave up the volume because it was offline for too long or failed. It should be replaced. */
  readonly isLost: boolean;
  /** Why the volume is not active. */
  readonly reason?: string | undefined;
  /** True if the volume is offline, and the store waits for it until an operator gives it up. */
  readonly isAwaited?: boolean | undefined;
  /** True if the volume has not answered. Its sizes are then 0, and `blocks` may be too low. */
  readonly isUsageUnknown?: boolean | undefined;
  readonly blocks: number;
  readonly liveBytes: number;
  readonly usedBytes: number;
  readonly freeBytes: number;
  /** Garbage that the volume removes by itself when it needs the space. It counts as both used and free. */
  readonly reclaimableBytes?: number | undefined;
  /** The memory that the volume's index takes on the node that has the volume open. */
  readonly indexBytes?: number | undefined;
  /** Identifies the file system among those of its node. */
  readonly device?: string | undefined;
  /** The physical disks below that file system, as far as they are known. A reboot can change their names. */
  readonly disks?: readonly string[] | undefined;
  /** The size of that file system. */
  readonly totalBytes?: number | undefined;
  /** The number of copies that the volume's storage engine makes of every stored byte. */
  readonly engineCopies: number;
};

export type AddedVolume = VolumeStatus & {
  /** The path of another volume, or the root directory, if it is on the same file system as the new volume. */
  readonly sharesDiskWith?: string;
};

export type NewVolume = {
  readonly path: string;
  /** By default, the weight follows the capacity. */
  readonly weight?: number;
  /** The failure domain. The default is the configured one, or a separate disk on the same node as the others. */
  readonly domain?: string;
  /** Kind of storage, for placement rules. By default `disk`, or the scheme of the URL. */
  readonly kind?: string;
  /** Whether to accept a volume even if it would store a copy of nearly every block. */
  readonly allowUnbalanced?: boolean;
};

/** Without `force`, an operation is refused if data would survive fewer failed disks, nodes, racks or zones. */
export type Forcing = { readonly force?: boolean | undefined };

export type VolumeSettings = Forcing & { readonly volume: string; readonly kind?: string; readonly weight?: number };

export type VolumeService = {
  /**
   * Creates a volume in an empty directory, or adds a former volume of this store again. The directory may be
   * missing, but not its parent. It needs `force` if it ends a trial on one disk, and writes would then fail.
   */
  addVolume(input: NewVolume & Forcing, options?: CallOptions): Promise<AddedVolume>;
  /**
   * Changes the weight of a volume, or the kind of storage that placement rules refer to. Data moves in the
   * background if the weight changes, or if a rule names the old or the new kind.
   */
  setVolume(input: VolumeSettings, options?: CallOptions): Promise<VolumeStatus>;
  /**
   * Makes the weights of all active volumes proportional to their capacities, and returns these volumes. A weight
   * that an operator chose stays, except that of `volume`. Data moves in the background.
   */
  reweightVolumes(input: { readonly volume?: string }, options?: CallOptions): Promise<readonly VolumeStatus[]>;
  /** Moves all blocks to other volumes. The volume continues to serve reads in the meantime. */
  drainVolume(input: { readonly volume: string } & Forcing, options?: CallOptions): AsyncIterable<JobProgress>;
  /** Stops writing to the volume and re-replicates its blocks from the other copies. */
  retireVolume(input: { readonly volume: string } & Forcing, options?: CallOptions): AsyncIterable<JobProgress>;
  /**
   * Replaces a volume with a new one that has the same failure domain, then forgets the old one. Without
   * `path`, the new disk must be mounted at the path of the old one.
   */
  replaceVolume(
    input: { readonly volume: string; readonly path?: string } & Forcing,
    options?: CallOptions,
  ): AsyncIterable<JobProgress>;
  /** Removes a drained, retired or lost volume from the store. Fails while it may hold the only copy of a block. */
  forgetVolume(input: { readonly volume: string }, options?: CallOptions): AsyncIterable<JobProgress>;
};
