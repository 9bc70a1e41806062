/**
 * The interface between the object layer and replication. The object layer writes content-addressed blocks and reads
 * them back verified, without knowing where the copies are.
 *
 * Guarantees
 * - `write` resolves when W copies in W failure domains are durable, counting only volumes that confirmed in this call.
 *   Before the first write of a block, the caller takes the block out of the trash (catalog/trash.ts). A volume that
 *   already has the block keeps its copy, unless it is damaged or the option `replace` is set.
 * - In a coded class, `write` follows the rules of core/write-set.ts instead. A quorum of k+m waits for all fragments.
 * - `read` resolves with verified bytes or rejects. If a copy is damaged, it uses another one and adds the block to
 *   the repair queue. A file range is verified by its reader, and releasing it with `damaged` queues the repair.
 * - Memory (base/memory/block-memory.ts): `write` borrows the block until it settles, and holds it for the writes that
 *   go on. The caller then gives it back, but must not overwrite it. The caller also gives back the bytes that it has
 *   read.
 * - Errors: `write.not_durable`, `read_only`, `disk.full`, `block.unavailable`.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { ClassId } from '../../contracts/storage/block-address.ts';
import type { BlockName } from '../../contracts/storage/block-name.ts';
import type { ByteRange } from '../../contracts/storage/byte-range.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { BlockRef } from '../catalog/codec.ts';
import type { PlacementGuard } from '../catalog/versions.ts';
import type { Copyset } from '../layout/layout.ts';
import type { DeleteToken } from '../volume/delete-gate.ts';
import type { SealedBlock } from '../volume/stored-form.ts';
import type { PutOptions, ReadOptions } from '../volume/volume.ts';
import type { Parity } from './coded/parity.ts';
import type { StoredAt } from './core/listed-block.ts';
import type { FilePiece, FragmentsPiece, PieceOptions } from './piece.ts';
import type { TolerantOptions } from './volume-registry.ts';

/** In a coded class, `write` computes the parity unless it comes with the block. Its memory remains the caller's. */
export type BlockToWrite = SealedBlock & { readonly parity?: Parity | undefined };

export type WrittenBlock = {
  readonly ref: BlockRef;
  readonly classId: number;
  /** Returns the members of the copyset that have no copy yet. The list shrinks as slow writes finish. */
  readonly missing: () => readonly VolumeId[];
  readonly copyset: Copyset;
  /** For a coded block: the volume of each fragment, or undefined for a hole. */
  readonly slots?: readonly (VolumeId | undefined)[] | undefined;
};

/** Where a block was written. */
export type BlockPlace = Pick<WrittenBlock, 'ref' | 'classId' | 'copyset' | 'slots'>;

export type BlockLocation = {
  readonly name: BlockName;
  readonly classId: number;
  /** The bucket of the object that is being read. It is used only for metrics. */
  readonly bucket?: string | undefined;
  /** The size of the block, if it is known. It only helps to choose the fastest copy. */
  readonly bytes?: number | undefined;
};

/**
 * With `onlyVerified`, the result is a direct range that needs no verification, or undefined. With `skipsTiers`, the
 * metrics do not count it as a client's read.
 */
export type FileRangeOptions = PieceOptions & { readonly onlyVerified?: boolean; readonly skipsTiers?: boolean };

/** With `mayHoldMemory`, the caller accepts fragments in memory, if they take no more of it than the range would. */
export type LoadOptions = CallOptions & PieceOptions & { readonly mayHoldMemory?: boolean };

export type DeleteTokens = ReadonlyMap<VolumeId, DeleteToken>;

/** A block, with the copies or fragments that a listing has found. */
export type FoundBlock = BlockLocation & { readonly stored: readonly StoredAt[] };

/** Set `isOutdated` after a commit with the previous guard has failed, so that the layout is read again. */
export type GuardOptions = CallOptions & { readonly isOutdated?: boolean };

export type ConfirmOptions = CallOptions & {
  readonly classId: number;
  readonly quorum: number;
  readonly alsoOn?: Copyset;
};

export type KeepOptions = CallOptions & { readonly classId: number; readonly quorum?: number | undefined };

export type BlockStore = {
  /** The algorithm that names new blocks. */
  seal(pieces: readonly Uint8Array[], classId: ClassId): SealedBlock;
  write(block: BlockToWrite, options: PutOptions & { readonly quorum: number }): Promise<WrittenBlock>;
  /** Whether reads and writes in this class wait for local disks or, with volumes in S3 or HDFS, for the network. */
  waitReason(classId: ClassId): 'disks' | 'network';
  /** The number of volumes over which the blocks of this class are spread; at least 1. */
  volumeCount(classId: ClassId): number;
  /**
   * Cuts a range where its bytes pass from one fragment to the next. Reading these ranges one by one saves a copy, and
   * lets each be a file range. The range stays whole if it may need decoding, or if the block has no large fragments.
   */
  storedRanges(block: BlockLocation, range: ByteRange): readonly ByteRange[];
  /**
   * Reads the whole block or a range of it. With `skipsTiers`, the read neither uses nor changes the cache tiers.
   * Without a range, fragments are also compared with the block's name. A wrong one is left out and queued for repair.
   * With `skipsTiers` and `mayBeGone`, a missing copy is not reported, because the block may have been collected.
   * With `skipsTiers` and `byName`, a whole copy is compared with the name too.
   * With `skipsTiers` and `isOnce`, a range that covers a local copy may bypass the page cache too.
   */
  read(
    block: BlockLocation,
    options?: ReadOptions & {
      readonly range?: ByteRange;
      readonly skipsTiers?: boolean;
      readonly mayBeGone?: boolean;
      readonly byName?: boolean;
    },
  ): Promise<Uint8Array>;
  /**
   * Works like `read`, but only loads a local copy into the page cache, and returns its `fileRange`. Fragments are left
   * for the reader to join and decode.
   */
  readOrFileRange(
    block: BlockLocation,
    range: ByteRange,
    options?: LoadOptions,
  ): Promise<Uint8Array | FilePiece | FragmentsPiece>;
  /** Describes the range if a copy of it appears to be in the page cache. This reads only its header and checksums. */
  fileRange(block: BlockLocation, range: ByteRange, options?: FileRangeOptions): FilePiece | undefined;
  /**
   * Works like `write` for a block whose bytes the caller does not have. The block is copied from existing replicas
   * until W members of the current copyset have it.
   */
  confirm(block: BlockRef, options: ConfirmOptions): Promise<WrittenBlock>;
  /**
   * Works like `confirm`, but reads nothing, and therefore does not notice a damaged copy. Resolves with undefined
   * unless every member of the current copyset says soon that it has the block. With `quorum`, the members that a write
   * would need are enough.
   */
  keep(block: BlockRef, options: KeepOptions): Promise<WrittenBlock | undefined>;
  /**
   * Returns those of the blocks of which the volumes that answer soon have no intact copy. It reads and protects
   * nothing, so a caller may write these blocks at once, but must still `confirm` the others before it relies on them.
   */
  findAbsent(names: readonly BlockName[], options: CallOptions & { readonly classId: number }): Promise<Set<BlockName>>;
  /**
   * Whether every copyset of the class has enough working volumes for a write with this quorum. Full volumes count as
   * working. The answer follows from the last checks of the volumes, so the call asks none of them.
   */
  canWrite(classId: number, options: CallOptions & { readonly quorum: number }): Promise<boolean>;
  /** Returns the precondition that makes a commit fail if the layout of this class has changed. */
  guard(classId: number, options?: GuardOptions): Promise<PlacementGuard>;
  /** Whether the block's copyset is still the one that it was written to. */
  isPlaced(block: BlockPlace): boolean;
  /**
   * Gets a token for `purge` from each of these volumes that answers. Get the tokens before checking that the blocks
   * are unused.
   */
  deleteTokens(volumes: Iterable<VolumeId>, options?: TolerantOptions): Promise<DeleteTokens>;
  /**
   * Deletes the block from the cache tiers, and its copies from the volumes in `tokens`. A volume keeps its copy if the
   * block was put again after the token was issued. Returns false if a cache tier may still have the block. The caller
   * must then try again later, because pinned data never expires.
   */
  purge(block: FoundBlock, tokens: DeleteTokens, options?: TolerantOptions): Promise<boolean>;
};
