/**
 * Joins tiny pieces of a body. Each piece costs far more memory than the bytes that it holds, so a body that arrives in
 * chunks of one byte would otherwise need hundreds of times more memory than the budget has reserved for it.
 */
import type { PooledBuffer } from '../../store/object/store.ts';

const tinyBytes = 1024;
const joinedBytes = 16 * 1024;
/** Joining starts only after this many tiny pieces. Ordinary bodies have a few of them, which are not worth copying. */
const maxUnjoinedPieces = 64;

export async function* joinTinyPieces(pieces: AsyncIterable<PooledBuffer>): AsyncGenerator<PooledBuffer> {
  let tinyPieces = 0;
  let joined: Uint8Array | undefined;
  let filled = 0;
  const flush = (bytes: Uint8Array): PooledBuffer => {
    const copy = bytes.slice(0, filled);
    filled = 0;
    return { bytes: copy, release: () => undefined };
  };
  for await (const piece of pieces) {
    const { byteLength } = piece.bytes;
    if (byteLength < tinyBytes && ++tinyPieces > maxUnjoinedPieces) {
      joined ??= new Uint8Array(joinedBytes + tinyBytes);
      joined.set(piece.bytes, filled);
      filled += byteLength;
      piece.release();
      if (filled >= joinedBytes) yield flush(joined);
      continue;
    }
    let isPassedOn = false;
    try {
      if (joined !== undefined && filled > 0) yield flush(joined);
      isPassedOn = true;
      yield piece;
    } finally {
      if (!isPassedOn) piece.release();
    }
  }
  if (joined !== undefined && filled > 0) yield flush(joined);
}
