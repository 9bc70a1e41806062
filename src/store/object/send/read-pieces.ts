/**
 * Reads, verifies and decrypts the pieces of a download.
 *
 * This half of a download works on the bytes. It runs in the thread that consumes them, and needs nothing from
 * the store but its pieces. Each slice is read, verified, decrypted and passed on while it is in the CPU's cache.
 */
import { assert, present } from '../../../base/assert.ts';
import type { Awaitable } from '../../../base/async/promises.ts';
import { Steps } from '../../../base/async/steps.ts';
import { copyInto } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import type { FileSpan } from '../../../base/os/libc.ts';
import type { PooledBuffer } from '../../../base/streams/byte-source.ts';
import { readFragments } from '../../replica/coded/join-fragments.ts';
import {
  type Description,
  type Fault,
  type FilePiece,
  type InFile,
  lengthOf,
  maxSliceBytes,
  type Outcome,
  type Piece,
  readVerified,
} from '../../replica/piece.ts';
import type { ObjectBody } from '../store.ts';
import { Decryptor } from './decryptor.ts';
import { takeScratch } from './scratch.ts';

/** Returns the number of bytes sent, which is too small if the rest has left the page cache. */
type SendFile = (span: FileSpan) => Awaitable<number>;

type ReadOptions = {
  readonly clock?: Clock | undefined;
  /** Direct ranges are passed to this function instead of being yielded. */
  readonly sendFile?: SendFile | undefined;
  /** A caller that knows the length saves the wait for the end of the stream, which may be in another thread. */
  readonly isComplete?: () => boolean;
};

/** Returns a body that has no shortcut for small ranges. */
export function bodyFromPieces(pieces: ObjectBody['pieces'], clock?: Clock): ObjectBody {
  const buffers = { [Symbol.asyncIterator]: () => buffersOf(pieces(), { clock }) };
  return { pieces, buffers, whole: () => undefined };
}

/** Yields the verified plaintext of the pieces. It divides the caller's loop into steps. */
export function buffersOf(
  pieces: AsyncIterable<Piece>,
  options: ReadOptions = {},
): AsyncIterableIterator<PooledBuffer> {
  const source = pieces[Symbol.asyncIterator]();
  let slices: AsyncGenerator<PooledBuffer> | undefined;
  return {
    [Symbol.asyncIterator]() {
      return this;
    },
    next() {
      slices ??= slicesOf({ [Symbol.asyncIterator]: () => source }, options);
      return slices.next();
    },
    // A generator that has not started would not close its source.
    async return() {
      await (slices ?? source).return?.(undefined);
      return { done: true, value: undefined };
    },
  };
}

async function* slicesOf(pieces: AsyncIterable<Piece>, options: ReadOptions): AsyncGenerator<PooledBuffer> {
  const steps = new Steps(options.clock);
  const decryptor = new Decryptor();
  for await (const piece of pieces) {
    if ('span' in piece && piece.isDirect) await sendDirectly(piece, present(options.sendFile, 'sendfile'), steps);
    else yield* slicesOfPiece(piece, decryptor, steps);
    if (options.isComplete?.()) break;
  }
  assert(decryptor.isDone, 'the blocks of an object contain all its chunks');
}

async function* slicesOfPiece(piece: Piece, decryptor: Decryptor, steps: Steps): AsyncGenerator<PooledBuffer> {
  using cursor = new Cursor(piece);
  if (piece.sections !== undefined) decryptor.expect(piece.sections);
  while (cursor.isOpen) {
    if (steps.isPauseDue()) await steps.pause();
    const stored = cursor.next();
    if (stored === undefined) return;
    const slice = piece.sections === undefined ? stored : decryptor.decrypt(stored);
    if (slice.bytes.byteLength > 0) yield slice;
    else slice.release();
  }
}

/** The position in a piece. Slices are copies, so the piece can be released between any two of them. */
class Cursor {
  isOpen = true;
  readonly #piece: Piece;
  #end: number;

  constructor(piece: Piece) {
    this.#piece = piece;
    this.#end = piece.from ?? 0;
    piece.onRecall?.(() => this.#close());
  }

  next(): PooledBuffer | undefined {
    if (!this.isOpen) return undefined;
    const slice = readSlice(this.#piece, this.#end, this.#piece.sliceBytes ?? maxSliceBytes);
    if (typeof slice === 'string') {
      this.#close(slice);
      return undefined;
    }
    this.#end += slice.bytes.byteLength;
    if (this.#end === lengthOf(this.#piece)) this.#close();
    return slice;
  }

  [Symbol.dispose](): void {
    this.#close();
  }

  #close(fault?: Fault): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    this.#piece.release({ end: this.#end, fault });
  }
}

/** Returns verified bytes of a piece in a scratch buffer. `maxBytes` is a multiple of the size of a chunk. */
function readSlice(piece: Description, from: number, maxBytes: number): PooledBuffer | Fault {
  if ('bytes' in piece) return scratchCopy(piece.bytes.subarray(from, from + maxBytes));
  const { bytes, release } = takeScratch(
    'span' in piece ? Math.min(maxBytes, piece.chunks?.span.bytes ?? 0) : maxBytes,
  );
  const read = 'span' in piece ? readVerified(piece, from, bytes) : readFragments(piece, from, bytes);
  if (typeof read !== 'string') return { bytes: read, release };
  release();
  return read;
}

export function scratchCopy(bytes: Uint8Array): PooledBuffer {
  const copy = takeScratch(bytes.byteLength);
  copyInto(copy.bytes, bytes);
  return copy;
}

/** Verifies the whole range if that is necessary, and then lets the kernel send it. */
async function sendDirectly(piece: FilePiece, sendFile: SendFile, steps: Steps): Promise<void> {
  let outcome: Outcome | undefined;
  try {
    if (steps.isPauseDue()) await steps.pause();
    const fault = piece.chunks && (await findFault(piece, steps));
    const end = fault === undefined ? await sendFile(piece.span) : 0;
    outcome = { end, fault: end < piece.span.bytes ? (fault ?? 'cold') : undefined };
  } finally {
    piece.release(outcome);
  }
}

async function findFault(piece: InFile, steps: Steps): Promise<Fault | undefined> {
  for (let from = 0; from < piece.span.bytes;) {
    if (steps.isPauseDue()) await steps.pause();
    const slice = readSlice(piece, from, maxSliceBytes);
    if (typeof slice === 'string') return slice;
    from += slice.bytes.byteLength;
    slice.release();
  }
  return undefined;
}
