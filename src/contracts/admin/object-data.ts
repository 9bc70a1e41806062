/** Describes where an object's data is: its copies on volumes, and the parts that are in the cache tiers. */
import type { WireError } from '../../base/errors.ts';

export type CopyState = 'good' | 'present' | 'damaged' | 'missing' | 'unreachable';

/** A whole copy of a block, or one of its fragments. A fragment for which there is no volume has empty texts. */
export type BlockCopy = {
  /** Only with an erasure code. `index` begins at 0 with the data fragments. `bytes` is 0 for a manifest. */
  readonly fragment?: { readonly index: number; readonly holds: 'data' | 'parity'; readonly bytes: number } | undefined;
  readonly volume: string;
  readonly path: string;
  readonly state: CopyState;
  readonly kind: string;
  /** The volume's failure domain, as `site/zone/rack/node/disk`. */
  readonly domain: string;
  /** Why a copy belongs on this volume. */
  readonly reason: string;
};

/** Why the copies are where they are. */
export type BlockPlacement = {
  /** The placement rule: the number of copies per kind of storage, such as `hdfs=1`, or `any`. */
  readonly rule: string;
  /** The erasure code, such as `4+2`. `copies` is then the number of fragments. */
  readonly erasure?: string | undefined;
  readonly copies: number;
  /** The block's hash selects the partition, and the layout has a copyset for each partition. */
  readonly partition: number;
  /**
   * The highest level at which all volumes of the copyset are in different failure domains, from `site` down to `disk`.
   * The value is `volume` if there is no such level.
   */
  readonly spread: string;
  /** The bucket's current rule, if the object has yet to be moved to follow it. */
  readonly movesTo?: string | undefined;
  /** When the block was added to the repair queue, if it is in that queue. */
  readonly repairSinceMs?: number | undefined;
};

/** The copies of one block. The blocks of the manifest (the block list) come first, then the data blocks in order. */
export type BlockCopies = {
  readonly block: string;
  /** The hash of the block's data, as `b3sum` prints it, or `sha256sum` if `block` ends with 12. */
  readonly digest: string;
  readonly holds: 'data' | 'manifest';
  /** The block's offset in the object, or 0 for a manifest. */
  readonly fromByte: number;
  readonly bytes: number;
  readonly placement: BlockPlacement;
  readonly copies: readonly BlockCopy[];
};

/** How much of an object a cache tier has. */
export type CachedBytes = {
  readonly tier: string;
  readonly bytes: number;
  readonly cachedBytes: number;
  /** The error that stopped the action on this tier. `cachedBytes` then counts only the blocks before the error. */
  readonly failure?: WireError | undefined;
};

export type LostObject = {
  readonly bucket: string;
  readonly key: string;
  readonly versionId?: string | undefined;
  readonly bytes: number;
};

/** Data that has no intact copy on any available volume. It may be recovered if an unavailable volume returns. */
export type LostData = {
  readonly blocks: number;
  readonly objects: number;
  /** The first few objects; `lostObjects` lists all of them. */
  readonly examples: readonly LostObject[];
  /** The age of the search, if it is more than a minute old and the catalog has changed since. */
  readonly ageMs?: number;
};
