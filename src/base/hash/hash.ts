/**
 * The hash functions that sign and check data. Chunks are checked by CRC-32 (14 GB/s), headers and small records by
 * CRC32C (RFC 3720 B.4). These two come from a native package.
 */
import { createHash, createHmac, type Hash, hash, timingSafeEqual } from 'node:crypto';
import { createRequire } from 'node:module';
import { totalBytes } from '../bytes.ts';
import { lazy } from '../collections/memoize.ts';

export const digestBytes = 32;

/** The CRC of `bytes`, continued from `previous` (0 at the start). */
export type Crc = (bytes: Uint8Array, previous?: number) => number;

/** Concatenating short pieces is cheaper than an incremental hash. */
const maxConcatenatedBytes = 4096;

export function sha256(...pieces: readonly Uint8Array[]): Uint8Array {
  const whole = concatenateShort(pieces);
  if (whole !== undefined) return digestFromText(hash('sha256', whole, 'binary'));
  const hasher = createHash('sha256');
  for (const piece of pieces) hasher.update(piece);
  return new Uint8Array(hasher.digest());
}

/** HMAC-SHA256 (RFC 2104). */
export function hmacSha256(key: Uint8Array, message: Uint8Array): Uint8Array {
  return digestFromText(createHmac('sha256', key).update(message).digest('binary'));
}

/** Converts a digest from a binary string. Node.js returns such a string much faster than a new buffer. */
function digestFromText(text: string): Uint8Array {
  const digest = new Uint8Array(digestBytes);
  for (let at = 0; at < digestBytes; at++) digest[at] = text.charCodeAt(at);
  return digest;
}

function concatenateShort(pieces: readonly Uint8Array[]): Uint8Array | undefined {
  if (pieces.length === 1) return pieces[0];
  return totalBytes(pieces) <= maxConcatenatedBytes ? Buffer.concat(pieces) : undefined;
}

export function startHash(algorithm: 'sha256' | 'sha512' | 'md5' | 'sha1'): Hash {
  return createHash(algorithm);
}

/** Hashes a body. A small body that arrives in one piece is hashed in a single call, which is faster. */
export class BodyHasher {
  readonly #algorithm: 'sha256' | 'md5';
  #first: Uint8Array | undefined;
  #hash: Hash | undefined;

  constructor(algorithm: 'sha256' | 'md5') {
    this.#algorithm = algorithm;
  }

  update(piece: Uint8Array): void {
    if (this.#first === undefined && this.#hash === undefined && piece.byteLength <= maxConcatenatedBytes) {
      this.#first = Buffer.from(piece); // the caller may reuse its memory
      return;
    }
    this.#hash ??= createHash(this.#algorithm).update(this.#first ?? '');
    this.#hash.update(piece);
  }

  /** The digest in hex. Call it once. */
  finish(): string {
    return this.#hash?.digest('hex') ?? hash(this.#algorithm, this.#first ?? '', 'hex');
  }
}

/** The package is loaded at its first use, because a command that only signs requests should start quickly. */
const crcs = lazy(() => createRequire(import.meta.url)('@node-rs/crc32') as { crc32: Crc; crc32c: Crc });

/** It has the polynomial of zlib, gzip and IEEE 802.3. */
export const crc32: Crc = (bytes, previous) => crcs().crc32(bytes, previous);

/** It has the polynomial of Castagnoli. */
export const crc32c: Crc = (bytes, previous) => crcs().crc32c(bytes, previous);

/** Compares two signatures in a time that does not depend on where they differ. */
export function equalSignatures(left: Uint8Array, right: Uint8Array): boolean {
  return left.byteLength === right.byteLength && timingSafeEqual(left, right);
}
