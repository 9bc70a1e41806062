/** Encrypts a body before it is cut into blocks. Everything that handles blocks therefore sees only ciphertext. */
import { ChunkEncryptor, type ChunkStream, encryptedBytes } from '../../../base/encryption/chunks.ts';
import type { ObjectContext } from '../context.ts';
import type { Body, PooledBuffer } from '../store.ts';
import { BufferFiller } from './buffer-filler.ts';

/**
 * Returns the body as it is stored. `onPlain` receives every byte of plaintext once, in order. If it returns a promise,
 * reading pauses until the promise settles.
 */
export function encryptBody(
  { random, blockMemory }: ObjectContext,
  body: Body,
  stream: ChunkStream,
  onPlain: (bytes: Uint8Array) => Promise<void> | undefined,
): Pick<Body, 'buffers' | 'declaredBytes'> {
  const declaredBytes = body.declaredBytes === undefined ? undefined : encryptedBytes(body.declaredBytes);
  const encryptor = new ChunkEncryptor(stream, random);
  const filler = new BufferFiller(blockMemory, declaredBytes);
  async function* buffers(): AsyncGenerator<PooledBuffer> {
    for await (const buffer of body.buffers) {
      try {
        await onPlain(buffer.bytes);
        for (const piece of encryptor.update(buffer.bytes)) for (const full of filler.add(piece)) yield full;
      } finally {
        buffer.release();
      }
    }
    for (const piece of encryptor.finish()) yield* filler.add(piece);
    yield* filler.flush();
  }
  const grant = (bytes: number) => body.buffers.grant?.(bytes);
  return { buffers: Object.assign(buffers(), { grant }), declaredBytes };
}
