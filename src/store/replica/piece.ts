/**
 * A piece says where the next bytes of a download are, and how to verify and decrypt them. The main thread makes one
 * for each part of a block without touching its bytes. The connection's thread reads them (store/object/send).
 *
 * The reader of a stream of pieces releases each one before it asks for the next, and says how far it got. The next
 * piece continues there, from another source if necessary.
 */

import { present } from '../../base/assert.ts';
import { copyInto } from '../../base/bytes.ts';
import { storedChunkBytes } from '../../base/encryption/chunks.ts';
import { crc32 } from '../../base/hash/hash.ts';
import { type FileSpan, libc } from '../../base/os/libc.ts';
import { KiB } from '../../base/units.ts';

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

export type Stored = InMemory | InFile;

/** A range of a coded block, which its reader puts together (store/replica/coded/join-fragments.ts). */
export type InFragments = {
  /** Each data fragment contributes one of these parts, in order. */
  readonly parts: readonly (StoredPart | MissingPart)[];
  /** If a part is missing: the same chunks of k fragments, by index. */
  readonly sources: ReadonlyMap<number, Stored>;
};

type Span = { readonly from: number; readonly to: number };
type StoredPart = Span & { readonly stored: Stored };
/** Decoding the sources gives `of` bytes of the fragment `index`. `table` has their checksums. */
export type MissingPart = Span & { readonly index: number; readonly of: number; readonly table: Uint8Array };

/** The plaintext [from, to) of an encrypted stream, whose whole plaintext has `bytes` bytes. */
export type CipherSection = {
  readonly key: Uint8Array;
  readonly number: number;
  readonly bytes: number;
  readonly from: number;
  readonly to: number;
};

/** The part of a piece that can be sent to another thread. */
export type Description = (Stored | InFragments) & {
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
  readonly release: (outcome?: Outcome) => void;
  /** Sets the function with which the owner asks for an early release, because it needs the memory. */
  readonly onRecall?: (listener: () => void) => void;
};

export type Piece = Description & Held;
export type FilePiece = InFile & Held;
export type FragmentsPiece = InFragments & Held & { readonly holdsMemory: boolean };

/** Only a reader that `sendsFiles` gets direct ranges. `thread` is for the metrics. */
export type PieceOptions = { readonly sendsFiles?: boolean | undefined; readonly thread?: 'data' | undefined };

export function lengthOf(piece: Description): number {
  if ('parts' in piece) return piece.parts.reduce((sum, { from, to }) => sum + to - from, 0);
  return 'span' in piece ? piece.span.bytes : piece.bytes.byteLength;
}

/**
 * Returns the next verified bytes after `from`, as a view of `into`. That buffer must have space either for a whole
 * number of chunks, or for all that remain. The result ends where a chunk ends, so that no chunk is verified twice.
 */
export function readVerified(stored: Stored, from: number, into: Uint8Array): Uint8Array | Fault {
  if ('bytes' in stored) {
    const bytes = stored.bytes.subarray(from, from + into.byteLength);
    copyInto(into, bytes);
    return into.subarray(0, bytes.byteLength);
  }
  const chunks = present(stored.chunks, 'the checksums of a range that is read');
  const start = stored.span.position - chunks.span.position + from;
  const skipped = start % chunks.chunkBytes;
  const first = start - skipped;
  const bytes = into.subarray(0, chunks.span.bytes - first);
  return readChunks(chunks, first, bytes) ?? bytes.subarray(skipped, skipped + stored.span.bytes - from);
}

/** Fills `into` with unverified bytes of the span. Returns false unless they are all in the page cache. */
export function readResident({ fd, position }: FileSpan, from: number, into: Uint8Array): boolean {
  const wanted = { fd, position: position + from, bytes: into.byteLength };
  // A read that misses the page cache would make the kernel read ahead, which `Reloads` could not notice.
  return libc?.isResident(wanted) === true && libc.readNow(fd, wanted.position, into) === wanted.bytes;
}

/** Fills `into` with the whole chunks that begin `from` bytes after the first one. It never waits for a disk. */
export function readChunks({ span, chunkBytes, table }: Chunks, from: number, into: Uint8Array): Fault | undefined {
  if (!readResident(span, from, into)) return 'cold';
  const checksums = new DataView(table.buffer, table.byteOffset, table.byteLength);
  for (let at = 0; at < into.byteLength; at += chunkBytes) {
    const expected = checksums.getUint32((4 * (from + at)) / chunkBytes, true);
    if (crc32(into.subarray(at, at + chunkBytes)) !== expected) return 'damaged';
  }
  return undefined;
}

/** Blocks of at least this size are sent directly from the page cache if possible. */
export const minFileRangeBytes = 64 * KiB;
/** A download is sent in slices of this size, which stay in the CPU's cache from reading to sending. */
export const maxSliceBytes = 256 * KiB;
/** The size of slices while memory is short. Nothing smaller can be verified. */
export const minSliceBytes = 64 * KiB;
/** While memory is short, a slow client loses larger pieces, and gets ranges of this size. */
export const smallRangeBytes = 512 * KiB;

/** A slice exists as plaintext and as TLS records. Decryption can add a chunk to it, and keeps a part of the next. */
export function costOfSlice(bytes: number, { isEncrypted }: { readonly isEncrypted?: boolean | undefined }): number {
  return 2 * bytes + (isEncrypted ? 2 * Math.min(storedChunkBytes, bytes) : 0);
}
