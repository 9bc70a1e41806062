/** BLAKE3, which names the blocks. It comes from a native package, and hashes 10 GB/s per core. */
import { createRequire } from 'node:module';
import { writeHex } from '../bytes.ts';
import { digestBytes } from './hash.ts';
import type { Hasher } from './hasher.ts';

type Blake3Hasher = { update(bytes: Uint8Array): void; digest(format: 'hex'): string; reset(): void };

/** An import would parse the loader of this CommonJS package a second time, to find its exports. */
const { Blake3Hasher } = createRequire(import.meta.url)('@napi-rs/blake-hash') as {
  Blake3Hasher: new () => Blake3Hasher;
};
/** One hasher is enough for all callers of `blake3`, because the calls are synchronous. */
const sharedBlake3 = new Blake3Hasher();

/** A BLAKE3 digest of 32 bytes, as `b3sum` prints it. */
export function blake3(pieces: readonly Uint8Array[]): Uint8Array {
  sharedBlake3.reset();
  for (const piece of pieces) sharedBlake3.update(piece);
  return digestOf(sharedBlake3);
}

/** Like `blake3`, for content that arrives over time. */
export function startBlake3(): Hasher {
  const hasher = new Blake3Hasher();
  return { update: (bytes) => hasher.update(bytes), digest: () => digestOf(hasher) };
}

function digestOf(hasher: Blake3Hasher): Uint8Array {
  return writeHex(hasher.digest('hex'), new Uint8Array(digestBytes));
}
