/**
 * Prevents slow downloads from holding much memory. A download normally holds the block that is being sent and the next
 * few blocks. If the client is slow while memory is scarce, the download releases those blocks and continues with one
 * small range at a time. The size of the range doubles for as long as the client keeps up.
 *
 * The blocks are released while the client is still receiving, because it may take many seconds for one slice, or stop
 * reading altogether. New requests would be refused in the meantime.
 */
import type { ObjectContext } from '../context.ts';
import type { ObjectReader, Piece, PooledBuffer } from '../store.ts';
import { ownedBuffer } from './resident-buffers.ts';

type Range = ObjectReader['range'];
type PaceContext = Pick<ObjectContext, 'clock' | 'memory' | 'blockMemory'>;

/** While memory is scarce, buffers are passed on in slices of this size, so that a slow client is noticed early. */
const sliceBytes = 512 * 1024;
/** A client counts as slow if it takes longer than this to receive one slice. */
const slowMs = 500;

/** Resolves with true if reading the rest again may succeed after this error. */
type Recover = (error: unknown) => Promise<boolean>;

/** Yields what `read` yields for the range. `read` may be called several times, for parts of the range. */
export function paceDownload<T extends Piece>(
  context: PaceContext,
  range: Range,
  read: (part: Range) => AsyncIterable<T>,
  recover?: Recover,
): AsyncIterable<T | PooledBuffer> {
  return range.to - range.from <= 2 * sliceBytes ? read(range) : paced(context, range, read, recover);
}

async function* paced<T extends Piece>(
  context: PaceContext,
  range: Range,
  read: (part: Range) => AsyncIterable<T>,
  recover: Recover | undefined,
): AsyncGenerator<T | PooledBuffer> {
  let partBytes = Infinity;
  for (let from = range.from; from < range.to; ) {
    const part = { from, to: Math.min(range.to, from + partBytes) };
    partBytes *= 2;
    const pieces = sliced(context, read(part), recover);
    for await (const piece of pieces) {
      const bytes = 'span' in piece ? piece.span.bytes : piece.bytes.byteLength;
      from += bytes;
      using _ = watchClient(context, bytes, () => {
        partBytes = sliceBytes;
        // This releases the blocks and ends the inner loop. It cannot fail, because the generator waits at a `yield`.
        void pieces.return(undefined);
      });
      yield piece;
    }
  }
}

function isScarce({ memory }: PaceContext): boolean {
  return memory.inUse >= memory.capacity / 4;
}

/** Calls `onSlow` once the client has taken too long for `bytes` and memory is scarce. Disposing stops the watch. */
function watchClient(context: PaceContext, bytes: number, onSlow: () => void): Disposable {
  const check = () => {
    if (isScarce(context)) onSlow();
    else cancel = context.clock.timer(slowMs, check);
  };
  let cancel = context.clock.timer(slowMs * Math.ceil(bytes / sliceBytes), check);
  return { [Symbol.dispose]: () => cancel() };
}

/**
 * Cuts large buffers into slices while memory is scarce. File ranges use no memory, so they are passed on whole. After
 * an error from which the reader has recovered, this ends early, and the caller reads the rest again.
 */
async function* sliced<T extends Piece>(
  context: PaceContext,
  pieces: AsyncIterable<T>,
  recover: Recover | undefined,
): AsyncGenerator<T | PooledBuffer, undefined> {
  try {
    for await (const piece of pieces) {
      if ('span' in piece || piece.bytes.byteLength <= sliceBytes || !isScarce(context)) yield piece;
      else for (const slice of slicesOf(piece)) yield detached(context, slice);
    }
  } catch (error) {
    if ((await recover?.(error)) !== true) throw error;
  }
}

/** Replaces a slice with a copy, if there is memory for one, so that sending it does not keep its block in memory. */
function detached({ memory, blockMemory }: PaceContext, slice: PooledBuffer): PooledBuffer {
  const permit = memory.tryAcquire(slice.bytes.byteLength);
  if (permit === undefined) return slice;
  const bytes = blockMemory.take(slice.bytes.byteLength);
  bytes.set(slice.bytes);
  slice.release();
  return ownedBuffer(bytes, { permit, blockMemory });
}

/** The buffer is released after its last slice. If any slice is abandoned, so is the buffer. */
function* slicesOf(buffer: PooledBuffer): Generator<PooledBuffer> {
  let holders = 1;
  let isAbandoned = false;
  const release = () => {
    holders -= 1;
    if (holders > 0) return;
    if (isAbandoned && buffer.abandon !== undefined) buffer.abandon();
    else buffer.release();
  };
  const abandon = () => {
    isAbandoned = true;
    release();
  };
  try {
    for (let at = 0; at < buffer.bytes.byteLength; at += sliceBytes) {
      holders += 1;
      yield { bytes: buffer.bytes.subarray(at, at + sliceBytes), release, abandon };
    }
  } finally {
    release();
  }
}
