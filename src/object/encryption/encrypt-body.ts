/** Encrypts a body before it is cut into blocks. Everything that handles blocks therefore sees only ciphertext. */
import { KiB } from '../../base/units.ts';
import { ChunkEncryptor, type ChunkStream, encryptedBytes } from '../../encryption/chunks.ts';
import type { ObjectContext } from '../context.ts';
import type { Body, PooledBuffer } from '../store.ts';

/** The ciphertext is passed on in buffers of this size, however small the client's pieces are. */
const bufferBytes = 256 * KiB;

/**
 * Returns the body as it is stored. `onPlain` receives every byte of plaintext once, in order. If it returns a promise,
 * reading pauses until the promise settles.
 */
export function encryptBody(
  { random, readMemory }: ObjectContext,
  body: Body,
  stream: ChunkStream,
  onPlain: (bytes: Uint8Array) => Promise<void> | undefined,
): Pick<Body, 'buffers' | 'declaredBytes'> {
  const declaredBytes = body.declaredBytes === undefined ? undefined : encryptedBytes(body.declaredBytes);
  const encryptor = new ChunkEncryptor(stream, random);
  let open: Uint8Array | undefined;
  let filled = 0;
  const take = (memory: Uint8Array): PooledBuffer => {
    const bytes = memory.subarray(0, filled);
    [open, filled] = [undefined, 0];
    return { bytes, release: () => readMemory.give(memory) };
  };
  function* fill(pieces: Iterable<Uint8Array>): Generator<PooledBuffer> {
    for (const piece of pieces) {
      for (let at = 0; at < piece.byteLength; ) {
        open ??= readMemory.take(Math.min(bufferBytes, declaredBytes || bufferBytes));
        const fitting = piece.subarray(at, at + open.byteLength - filled);
        open.set(fitting, filled);
        filled += fitting.byteLength;
        at += fitting.byteLength;
        if (filled === open.byteLength) yield take(open);
      }
    }
  }
  async function* buffers(): AsyncGenerator<PooledBuffer> {
    for await (const buffer of body.buffers) {
      try {
        await onPlain(buffer.bytes);
        yield* fill(encryptor.update(buffer.bytes));
      } finally {
        buffer.release();
      }
    }
    yield* fill(encryptor.finish());
    if (open !== undefined) yield take(open);
  }
  const grant = (bytes: number) => body.buffers.grant?.(bytes);
  return { buffers: Object.assign(buffers(), { grant }), declaredBytes };
}
