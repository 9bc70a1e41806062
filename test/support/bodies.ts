/** Request bodies for tests, and reading responses completely. */

import type { PooledBuffer } from '../../src/base/streams/byte-source.ts';
import type { Body, ObjectReader } from '../../src/store/object/store.ts';

/** A body in pieces of an odd size, so that cutting blocks is tested. */
export function bodyOf(
  bytes: Uint8Array,
  slabBytes = 10_007,
): Body & { readonly buffers: AsyncIterable<PooledBuffer> } {
  return {
    buffers: slabsOf(bytes, slabBytes),
    declaredBytes: bytes.byteLength,
    md5: undefined,
    seal: async () => ({ checksum: undefined }),
  };
}

async function* slabsOf(bytes: Uint8Array, slabBytes: number) {
  for (let at = 0; at < bytes.byteLength; at += slabBytes) {
    yield { bytes: bytes.subarray(at, at + slabBytes), release: () => undefined };
  }
}

export async function readAll(reader: ObjectReader): Promise<Buffer> {
  const pieces: Uint8Array[] = [];
  for await (const buffer of reader.buffers) {
    pieces.push(buffer.bytes.slice());
    buffer.release();
  }
  return Buffer.concat(pieces);
}
