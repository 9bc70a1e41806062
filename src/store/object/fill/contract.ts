/**
 * The *fill* operation turns a body into blocks. Each body has one filler, which runs in the thread that receives the
 * body and does all work on its bytes. The main thread reserves memory, asks for one block at a time, and writes it.
 * Rules, spaces and results can all be sent in messages. See docs/design/data-path.md.
 */

import type { ChunkStream } from '../../../base/encryption/chunks.ts';
import type { Sections } from '../../../contracts/checkpoints/safetensors/boundaries.ts';
import type { ObjectChecksum } from '../../../contracts/s3/checksum.ts';
import type { ClassId } from '../../../contracts/storage/block-address.ts';
import type { BlockName } from '../../../contracts/storage/block-name.ts';

export type FillRule = {
  readonly classId: ClassId;
  /** Whether a large body gets an MD5 as its ETag, too. */
  readonly md5Etags: boolean;
  /** The ETag is not an MD5, even for a small body. This takes precedence over `md5Etags`. */
  readonly hidesMd5?: boolean | undefined;
  readonly computesCrc64?: boolean | undefined;
  /** The body is encrypted as this stream. */
  readonly stream?: ChunkStream | undefined;
  /** Set if the filler looks for the header of a safetensors file. The body must be its plain beginning. */
  readonly largeTensorBytes?: number | undefined;
  /** The size of that file, if the body is only its first part. */
  readonly fileBytes?: number | undefined;
};

export type FilledBlock = {
  readonly bytes: number;
  readonly name: BlockName;
  /** The checksums of the block's chunks. */
  readonly table: Uint8Array;
  /** The block itself, if the filler was given no memory. */
  readonly payload: Uint8Array | undefined;
};

/** The filler reports these results after it has received and verified the whole body. */
export type BodyEnd = {
  readonly etag: string;
  /** The checksum that the client sent. */
  readonly checksum: ObjectChecksum | undefined;
  /** The CRC64NVME of the body, if the rule asks for it. */
  readonly crc64?: Uint8Array | undefined;
};

export type Filled = {
  /** Undefined if the body had no more bytes. */
  readonly block: FilledBlock | undefined;
  /** The checksums of the block's fragments, if its parity is in its memory. */
  readonly fragmentTables: Uint8Array | undefined;
  /** The size of the body so far, before encryption. */
  readonly receivedBytes: number;
  /** Set if the block ends with the header of a safetensors file. */
  readonly sections: Sections | undefined;
  /** Set if no block follows. */
  readonly end: BodyEnd | undefined;
};

/** These are called only while the block is being filled. */
export type FillListener = {
  /** The client is slow, and `shorten` would free memory. */
  onSlow(): void;
  /** From now on, the filler uses only the memory for a block of this size. */
  onShortened(bytes: number): void;
};

export type Filler = {
  /**
   * Receives the next block. It ends early with the body, after the header of a safetensors file, or if it was
   * shortened. The promise never settles while the memory may still be written. Only one call may run at a time.
   */
  fill(space: BlockSpace, listener: FillListener): Promise<Filled>;
  /** Answers `onSlow`. It has no effect if the block has been filled in the meantime. */
  shorten(): void;
  /** Releases the body. One in another thread is released there, when the store's call ends. */
  close?(): Promise<void> | void;
};

/** A body that arrives in another thread. */
export type RemoteBody = { readonly declaredBytes: number | undefined; startFiller(rule: FillRule): Filler };

export type BlockSpace = {
  readonly maxBytes: number;
  /** Undefined for a small block, for which the filler allocates ordinary memory. */
  readonly memory: Uint8Array | undefined;
};
