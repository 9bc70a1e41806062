/**
 * A piece says where the next bytes of a download are, and how to verify and decrypt them. The main thread makes one
 * for each part of a block without touching its bytes. The connection's thread reads them (store/object/send).
 *
 * The reader of a stream of pieces releases each one before it asks for the next, and says how far it got. The next
 * piece continues there, from another source if necessary.
 */
import { crc32 } from './hash.ts';
import { type FileSpan, libc } from './libc.ts';

/** Bytes in memory, which are already verified. */
type InMemory = { readonly bytes: Uint8Array };

/** A range of a file that is probably in the page cache. The file stays open and unchanged until the release. */
export type InFile = {
  readonly span: FileSpan;
  /** This is undefined only if the range is direct and was verified recently. */
  readonly chunks: Chunks | undefined;
  /** Whether the verified range is sent with `sendfile`. */
  readonly isDirect: boolean;
};

/** The whole chunks that cover a range. `table` has the CRC32 of each, in little-endian order. */
export type Chunks = { readonly span: FileSpan; readonly chunkBytes: number; readonly table: Uint8Array };

/** The plaintext [from, to) of an encrypted stream, whose whole plaintext has `bytes` bytes. */
export type CipherSection = {
  readonly key: Uint8Array;
  readonly number: number;
  readonly bytes: number;
  readonly from: number;
  readonly to: number;
};

/** The part of a piece that can be sent to another thread. */
export type Description = (InMemory | InFile) & {
  /** The reader skips this many bytes, because it got them before the piece was recalled. */
  readonly from?: number;
  /** How much the reader may hold at a time. Memory is reserved for that until it asks for the next piece. */
  readonly sliceBytes?: number;
  /** This is set if the bytes are ciphertext, and lists the sections that begin in them. */
  readonly sections?: readonly CipherSection[];
};

/** `cold` means that bytes have left the page cache, and `damaged` that a chunk does not match its checksum. */
export type Fault = 'cold' | 'damaged';

/** The reader has verified and used the bytes of a piece up to `end`. */
export type Outcome = { readonly end: number; readonly fault?: Fault | undefined };

type Held = {
  /** Call this exactly once, when nothing reads the bytes any more. Without an outcome, the stream must end. */
  release(outcome?: Outcome): void;
  /** Sets the function with which the owner asks for an early release, because it needs the memory. */
  onRecall?(listener: () => void): void;
};

export type Piece = Description & Held;
export type FilePiece = InFile & Held;

/** Only a reader that `sendsFiles` gets direct ranges. */
export type PieceOptions = { readonly sendsFiles?: boolean | undefined };

export function lengthOf(piece: Description): number {
  return 'span' in piece ? piece.span.bytes : piece.bytes.byteLength;
}

/** Fills `into` with the whole chunks that begin `from` bytes after the first one. It never waits for a disk. */
export function readChunks({ span, chunkBytes, table }: Chunks, from: number, into: Uint8Array): Fault | undefined {
  const wanted = { fd: span.fd, position: span.position + from, bytes: into.byteLength };
  // A read that misses the page cache would make the kernel read ahead, which `Reloads` could not notice.
  if (!libc?.isResident(wanted) || libc.readNow(wanted.fd, wanted.position, into) !== wanted.bytes) return 'cold';
  const checksums = new DataView(table.buffer, table.byteOffset, table.byteLength);
  for (let at = 0; at < into.byteLength; at += chunkBytes) {
    const expected = checksums.getUint32((4 * (from + at)) / chunkBytes, true);
    if (crc32(into.subarray(at, at + chunkBytes)) !== expected) return 'damaged';
  }
  return undefined;
}
