/** The bodies that the object API receives and returns. This file is part of the contract in store.ts. */
import type { ObjectChecksum } from '../../base/checksum.ts';
import type { FileSpan } from '../../base/libc.ts';

/**
 * A piece of a body in pooled memory. The receiver owns the buffer and must call `release` exactly once. If something
 * may still be reading the memory, call `abandon` instead, so that the memory is never reused.
 */
export type PooledBuffer = { readonly bytes: Uint8Array; release(): void; abandon?(): void };

/**
 * A verified piece of a body in the page cache, which the kernel can send directly from its file. The receiver owns it
 * and must call `release` exactly once; the file stays open and unchanged until then.
 */
export type FileRange = {
  readonly span: FileSpan;
  /** Reads and verifies everything after the first `sent` bytes. Use it if the unsent data has left the page cache. */
  rest(sent: number): AsyncIterable<PooledBuffer>;
  release(): void;
};

export type Piece = PooledBuffer | FileRange;

export type BodySource = AsyncIterable<PooledBuffer> & {
  /**
   * Allows the source to fetch this many more bytes before they are read. A negative number revokes that many bytes of
   * the last grant. If this function is never called, the source decides how far to fetch ahead.
   */
  readonly grant?: ((bytes: number) => void) | undefined;
};

export type Body = {
  readonly buffers: BodySource;
  /** Size of the decoded body, if the client sent it. */
  readonly declaredBytes: number | undefined;
  /** The MD5 that the client sent (Content-MD5). It is verified before the commit. */
  readonly md5: Uint8Array | undefined;
  /** Verifies signature and checksums of the body. Call it once, after the last buffer. */
  seal(): Promise<BodySeal>;
};

/** What is known after the whole body was received. */
export type BodySeal = {
  /** The verified checksum that the client sent. It is stored with the object. */
  readonly checksum: ObjectChecksum | undefined;
};
