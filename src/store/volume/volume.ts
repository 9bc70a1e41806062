/**
 * The contract of volumes, which store blocks. It is small enough to be implemented on a directory, HDFS or S3. Blocks
 * are immutable and have the format of stored-form.ts. They are put once, read by range and listed in address order. A
 * volume does not verify what it returns; its readers do (read-block.ts).
 *
 * Guarantees
 * - Durability: `put` resolves with `stored` once the block would survive a power failure and be found afterwards.
 *   `present` means that the volume already had the block and that it is durable. If a put of the same address is
 *   already running, the call waits for that put. A server wraps every driver in compare-duplicates.ts, so that
 *   `present` also means that the copy is intact.
 * - Atomicity: after a crash a block is complete or missing. Later damage is found by verifying the block.
 * - `put` with `replace` writes the block even if the address exists, to repair a damaged copy.
 * - `delete` is idempotent. After a crash a deleted block may exist again, as garbage.
 * - Fencing: a delete does nothing if any `put` of the block began after its token was issued. So a garbage collector
 *   that was paused, or a delete that was stuck, cannot remove a block that is in use again. A delete may also be
 *   refused because of a running put or a put of another block. The next garbage collection then deletes the block.
 * - Keeping: `stat` with `keep` is a put without data. It fences deletes in the same way and waits for earlier deletes
 *   of the block. It reports a copy only if a put would have answered `present`: the copy is durable, and no delete
 *   with an older token can remove it. It rejects when a put would, except with `disk.full`. The exception is a
 *   damaged copy, which a put would write again. It is not read, so it has `isDamaged` only if the damage is known.
 * - Order: `list` returns blocks in ascending address order, including all that were durable when it was called. Blocks
 *   that are put or deleted meanwhile may or may not be included.
 * - Ownership: `put` borrows the block until it settles, and the caller may then give its memory back
 *   (base/memory/block-memory.ts). If the write continues after an abort or a timeout, the volume holds the payload
 *   until it has really ended. So the bytes of a block must never be overwritten in any other way. The bytes that
 *   `read` returns belong to the caller, who gives them back. A read that fails gives back what it has taken.
 * - Errors: `disk.full` (reads and deletes still work), `disk.io`, `block.missing`, `block.damaged` (the device cannot
 *   read the copy, or the volume would not find it after a restart), `volume.gone` (the path is missing or belongs to
 *   another volume), `volume.retired` (a sync failed, so puts are rejected until the volume is emptied, and listed
 *   blocks may not be durable), `closed`. A volume of another node can also reject with the errors of rpc/rpc.ts.
 * - Space: a put that does not fit waits as long as the volume can free space by removing its garbage.
 * - Bounds: the numbers of running and of waiting calls are limited; more calls reject with `busy`. A hung volume
 *   blocks only its own callers, and every call rejects immediately when it is aborted.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import type { CopysetError } from '../../base/errors.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { DeleteToken } from './delete-gate.ts';
import type { EngineLocation } from './direct-reader.ts';
import type { MarkFile } from './mark-file.ts';
import type { PageCache } from './page-cache.ts';
import type { SealedBlock, StoredRange } from './stored-form.ts';

export type BlockStat = {
  readonly address: BlockAddress;
  /** Size of the stored form. */
  readonly storedBytes: number;
  /** Time of the put by the volume's clock. */
  readonly writtenAtMs: number;
  /** The copy is known to be damaged (known-damage.ts). It is no replica, but some of its chunks may be intact. */
  readonly isDamaged?: true;
};

export type DamageFinding = {
  /** The bytes match their checksums but not the block's name, so the read of a range would notice nothing. */
  readonly isWrong?: boolean;
  /** Another node has found the damage, so the network or that node's memory may be the cause. */
  readonly isFromPeer?: boolean;
};

/** The fingerprint of the blocks that a volume had after the write with this sequence number. */
export type ContentSummary = { readonly sequence: number; readonly fingerprint: number };

/** Reveals blocks that have vanished from a volume's segments or packs. Nothing here waits for the device. */
export type VolumeContents = {
  /** How often the volume has noticed such a loss since it was opened. */
  readonly losses: number;
  summary(): ContentSummary;
  /**
   * Computes an earlier fingerprint again, by reading the whole index. Call this before the first write. The result
   * differs if blocks were lost, and also if compaction has removed a block that was deleted later.
   */
  fingerprintAt(sequence: number, options?: CallOptions): Promise<number>;
};

/** With less than this fraction of a volume free, garbage is removed sooner. See docs/design/garbage-collection.md. */
export const lowSpaceShare = 0.2;

export type VolumeUsage = {
  readonly blocks: number;
  /** Total size of the stored blocks. */
  readonly liveBytes: number;
  /** Space that the volume occupies, including garbage. */
  readonly usedBytes: number;
  /** Puts can still store this much: the free space without the reserve for deletes, and `reclaimableBytes`. */
  readonly freeBytes: number;
  /** Garbage that the volume removes by itself before it refuses a put. It counts as both used and free. */
  readonly reclaimableBytes?: number | undefined;
  /** The memory that the volume's index takes in the process that has the volume open. */
  readonly indexBytes?: number | undefined;
  /** Identifies the file system on this machine, if there is one. Volumes on one file system share its free space. */
  readonly device?: string | undefined;
  /** The physical disks below that file system, as far as they are known. A reboot can change their names. */
  readonly disks?: readonly string[] | undefined;
  /** The size of that file system. */
  readonly totalBytes?: number | undefined;
};

/** The space that the volume occupies or could occupy. */
export function capacityOf(usage: Pick<VolumeUsage, 'usedBytes' | 'freeBytes' | 'reclaimableBytes'>): number {
  return usage.usedBytes + usage.freeBytes - (usage.reclaimableBytes ?? 0);
}

/** Selects up to `limit` addresses that sort after `after`, optionally from a single partition. */
export type ListQuery = {
  readonly after?: BlockAddress | undefined;
  readonly partition?: number;
  readonly limit: number;
};

export type PutOptions = CallOptions & {
  readonly replace?: boolean;
  /** The block is present. A disk takes as long as for a new block, and changes nothing. Other drivers ignore this. */
  readonly isDecoy?: boolean;
};

export type ReadOptions = CallOptions & {
  /** The block will not be read again soon, so a disk may read all of it past the page cache. */
  readonly isOnce?: boolean | undefined;
};

export type StatOptions = CallOptions & { readonly keep?: boolean };

export type DeleteOptions = CallOptions & { readonly token: DeleteToken };

export type Volume = {
  readonly id: VolumeId;
  /** Whether the blocks are in a storage engine, such as S3 or HDFS. */
  readonly isInEngine?: boolean | undefined;
  /** The number of blocks, as far as this process knows. It is available even if the device hangs or is gone. */
  readonly blocks: number;
  /**
   * The volume's position, which increases with every durable put and delete and survives restarts. A lower value than
   * before means that the volume was restored from an old copy. Undefined if the driver does not support positions.
   */
  readonly position?: number | undefined;
  /** Only a volume with segments or packs that this process has opened has this. */
  readonly contents?: VolumeContents | undefined;
  /** Gives access to blocks in the page cache. Only the file driver provides this. */
  readonly pageCache?: PageCache | undefined;
  /** The file with the last mark of the catalog. Only a volume that a server has opened itself has this. */
  readonly markFile?: MarkFile | undefined;
  put(block: SealedBlock, options?: PutOptions): Promise<'stored' | 'present'>;
  /**
   * Returns the stored block or a range of it, unverified. A range is clipped to the end of the block. Rejects with
   * `block.missing` if the volume does not have the block.
   */
  read(address: BlockAddress, range?: StoredRange, options?: ReadOptions): Promise<Uint8Array>;
  /**
   * Says where another node can read these bytes in the storage engine; see direct-reader.ts. The file may turn out to
   * be missing. Returns undefined if only `read` can answer. Only volumes in a storage engine have this method.
   */
  readonly locate?:
    | ((address: BlockAddress, range?: StoredRange, options?: CallOptions) => Promise<EngineLocation | undefined>)
    | undefined;
  /** Tells the volume that a copy has failed verification. See known-damage.ts, which adds this to the drivers. */
  readonly reportDamage?: ((address: BlockAddress, finding?: DamageFinding) => void) | undefined;
  /** Why the driver's last compaction or merge has failed, as long as one is still needed. */
  readonly compactionFailure?: (() => CopysetError | undefined) | undefined;
  /** Returns undefined if the block is missing. */
  stat(address: BlockAddress, options?: StatOptions): Promise<BlockStat | undefined>;
  /** Answers many look-ups in one call; see has-copies.ts. Only a volume that gains from that has this method. */
  readonly hasCopies?:
    | ((addresses: readonly BlockAddress[], options: CallOptions) => Promise<readonly boolean[]>)
    | undefined;
  /** Issues a fencing token for `delete`. Get the token before you check that the block may be deleted. */
  deleteToken(options?: CallOptions): Promise<DeleteToken>;
  /** Returns whether the block was deleted. */
  delete(address: BlockAddress, options: DeleteOptions): Promise<boolean>;
  list(query: ListQuery, options?: CallOptions): Promise<readonly BlockStat[]>;
  usage(options?: CallOptions): Promise<VolumeUsage>;
  /** Quickly checks that the volume is usable. Rejects with `volume.gone`, `volume.retired` or `disk.io` if not. */
  check(options?: CallOptions): Promise<void>;
  /** Finishes running calls, then closes files and releases the lock. */
  close(options?: CallOptions): Promise<void>;
};
