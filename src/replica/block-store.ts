/**
 * What the object layer needs from replication: it writes blocks by content and reads them back verified. It does not
 * know where the copies are.
 *
 * Promises
 * - `write` resolves when W copies in W failure domains are durable, counting only volumes that confirmed in this call.
 *   Before the first write of a block, the caller takes it out of the trash (catalog/trash.ts). Volumes that have the
 *   block keep their copy, even if it is damaged; `replace` writes it again.
 * - `read` resolves with verified bytes or rejects; `readNow` returns verified bytes or nothing. If a copy is damaged,
 *   they use another one and add the block to the repair queue.
 * - Errors: `write.not_durable`, `read_only`, `disk.full`, `block.unavailable`.
 */
import type { CallOptions } from '../base/async/abort.ts';
import type { ClassId } from '../base/block-address.ts';
import type { BlockName } from '../base/block-name.ts';
import type { ByteRange } from '../base/byte-range.ts';
import type { VolumeId } from '../base/ids.ts';
import type { BlockRef } from '../catalog/codec/fields.ts';
import type { PlacementGuard } from '../catalog/versions.ts';
import type { Copyset } from '../layout/layout.ts';
import type { DeleteToken } from '../volume/delete-fence.ts';
import type { SharedFileRange } from '../volume/page-cache.ts';
import type { SealedBlock } from '../volume/stored-form.ts';
import type { PutOptions, Volume } from '../volume/volume.ts';

export type WrittenBlock = {
  readonly ref: BlockRef;
  readonly classId: number;
  /** Members of the copyset that do not have a copy yet; fewer as slow writes finish. */
  readonly missing: () => readonly VolumeId[];
  readonly copyset: Copyset;
  /** Whether a volume already had the block. */
  readonly wasPresent: boolean;
  /** Resolves when the caller can reuse the buffers: true if so, false if a write that timed out may still use them. */
  readonly buffersReleased: Promise<boolean>;
};

export type BlockLocation = {
  readonly name: BlockName;
  readonly classId: number;
  /** For metrics: the bucket of the object that is read. */
  readonly bucket?: string | undefined;
};

export type DeleteTokens = ReadonlyMap<Volume, DeleteToken>;

/** `isOutdated`: a commit with the last guard failed, so the layout is read again. */
export type GuardOptions = CallOptions & { readonly isOutdated?: boolean };

export type ConfirmOptions = CallOptions & {
  readonly classId: number;
  readonly quorum: number;
  readonly alsoOn?: Copyset;
};

export type BlockStore = {
  seal(pieces: readonly Uint8Array[], classId: ClassId): SealedBlock;
  write(block: SealedBlock, options: PutOptions & { readonly quorum: number }): Promise<WrittenBlock>;
  /** Whether reads and writes in this class wait for local disks or, with volumes in S3 or HDFS, for the network. */
  waitReason(classId: ClassId): 'disks' | 'network';
  /** The whole block, or a part of it. `skipsTiers`: cache tiers are neither asked nor changed. */
  read(
    block: BlockLocation,
    options?: CallOptions & { readonly range?: ByteRange; readonly skipsTiers?: boolean },
  ): Promise<Uint8Array>;
  /**
   * A file range that the kernel can send directly. Undefined unless it was verified recently and has stayed in the
   * page cache since.
   */
  share(block: BlockLocation, range: ByteRange): SharedFileRange | undefined;
  /**
   * Reads and verifies the range synchronously if it is in the page cache; undefined otherwise. Use it for at most a
   * few hundred KiB, because it blocks the thread.
   */
  readNow(block: BlockLocation, range: ByteRange): Uint8Array | undefined;
  /**
   * Like `write`, but for a block whose bytes the caller does not have: copies from existing replicas until W members
   * of the current copyset have it.
   */
  confirm(block: BlockRef, options: ConfirmOptions): Promise<WrittenBlock>;
  /** The expectation that a commit needs if it depends on the current placement. */
  guard(classId: number, options?: GuardOptions): Promise<PlacementGuard>;
  /** Whether the block's copyset is still the one that it was written to. */
  isPlaced(block: WrittenBlock): boolean;
  /** Tokens for `purge`, from all volumes that answer. Take them before you check that blocks may be deleted. */
  deleteTokens(options?: CallOptions): Promise<DeleteTokens>;
  /**
   * Deletes the copies on the volumes that gave a token, except where the block was put after that, and what the cache
   * tiers have of it. False if a tier may still have it: pinned data never expires, so call this again later.
   */
  purge(block: BlockLocation, tokens: DeleteTokens, options?: CallOptions): Promise<boolean>;
};
