/**
 * The hash functions that name and check data. Blocks are named by BLAKE3 (10 GB/s per core natively, 0.8 in WASM).
 * Chunks are checked by CRC-32 (14 GB/s), headers and small records by CRC32C (RFC 3720 B.4). The native packages
 * are optional: without them `node:zlib` computes CRC-32, and WASM code computes BLAKE3 and CRC32C.
 */
import { createHash, createHmac, type Hash, hash, timingSafeEqual } from 'node:crypto';
import { createRequire } from 'node:module';
import { crc32 as zlibCrc32 } from 'node:zlib';
import { createBLAKE3, createCRC32, type IHasher } from 'hash-wasm';
import { asBuffer, totalBytes, writeHex } from '../bytes.ts';
import type { Hasher } from './hasher.ts';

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
  // The key is passed as a string, because Node.js 24 needs 40 microseconds more to check a key in a buffer.
  const keyText = asBuffer(key).toString('latin1');
  return digestFromText(createHmac('sha256', keyText, { encoding: 'latin1' }).update(message).digest('binary'));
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

/** A BLAKE3 digest of 32 bytes, as `b3sum` prints it. `start` is for content that arrives over time. */
export type Blake3 = { (pieces: readonly Uint8Array[]): Uint8Array; start(): Hasher };

/** Loads the native BLAKE3. Returns undefined if there is no prebuilt binary for this machine. */
export function nativeBlake3(): Blake3 | undefined {
  type Native = { update(bytes: Uint8Array): Native; digest(format: 'hex'): string; reset(): void };
  try {
    const { Blake3Hasher } = createRequire(import.meta.url)('@napi-rs/blake-hash') as {
      Blake3Hasher: new () => Native;
    };
    const hasher = new Blake3Hasher();
    const digestOf = (used: Native) => writeHex(used.digest('hex'), new Uint8Array(digestBytes));
    const atOnce = (pieces: readonly Uint8Array[]) => {
      hasher.reset();
      for (const piece of pieces) hasher.update(piece);
      return digestOf(hasher);
    };
    const start = (): Hasher => {
      const own = new Blake3Hasher();
      return { update: (bytes) => own.update(bytes), digest: () => digestOf(own) };
    };
    return Object.assign(atOnce, { start });
  } catch {
    return undefined; // an optional dependency; WASM replaces it
  }
}

export async function wasmBlake3(): Promise<Blake3> {
  const hasher = await createBLAKE3();
  const atOnce = (pieces: readonly Uint8Array[]) => {
    hasher.init();
    for (const piece of pieces) hasher.update(piece);
    return hasher.digest('binary');
  };
  return Object.assign(atOnce, { start: () => startOnInstance(hasher) });
}

/** Starts a hash that keeps only its state. Thousands of uploads could not each have a WebAssembly instance. */
export function startOnInstance(shared: IHasher): Hasher {
  let state = shared.init().save();
  const update = (bytes: Uint8Array) => {
    state = shared.load(state).update(bytes).save();
  };
  return { update, digest: () => shared.load(state).digest('binary') };
}

const blake3Native = nativeBlake3();
export const blake3: Blake3 = blake3Native ?? (await wasmBlake3());
export const blake3Engine: 'native' | 'WASM' = blake3Native === undefined ? 'WASM' : 'native';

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

/** Loads the native CRC functions. Returns undefined if there is no prebuilt binary for this machine. */
export function nativeCrcs(): { readonly crc32: Crc; readonly crc32c: Crc } | undefined {
  try {
    return createRequire(import.meta.url)('@node-rs/crc32') as { crc32: Crc; crc32c: Crc };
  } catch {
    return undefined; // an optional dependency; zlib and WASM replace it
  }
}

/** CRC32C in WASM, at 2 GB/s. One hasher is enough for all callers because the calls are synchronous. */
export async function wasmCrc32c(): Promise<Crc> {
  const hasher = await createCRC32(0x82f63b78);
  return (bytes, previous = 0) => continueCrc(hasher, bytes, previous);
}

function continueCrc(hasher: IHasher, bytes: Uint8Array, previous: number): number {
  hasher.init();
  if (previous !== 0) hasher.load(withState(hasher.save(), previous));
  hasher.update(bytes);
  return Number.parseInt(hasher.digest('hex'), 16);
}

/** Sets the CRC in a saved state of hash-wasm, which is a 4-byte tag followed by the CRC in little endian. */
function withState(saved: Uint8Array, previous: number): Uint8Array {
  const state = saved.slice();
  new DataView(state.buffer).setUint32(saved.byteLength - 4, previous, true);
  return state;
}

const crcsNative = nativeCrcs();
/** CRC-32 with the Castagnoli polynomial. */
export const crc32c: Crc = crcsNative?.crc32c ?? (await wasmCrc32c());
/** CRC-32 with the polynomial of zlib, gzip and IEEE 802.3. The fallback, `node:zlib`, is half as fast (7 GB/s). */
export const crc32: Crc = crcsNative?.crc32 ?? zlibCrc32;

/** Compares two signatures in a time that does not depend on where they differ. */
export function equalSignatures(left: Uint8Array, right: Uint8Array): boolean {
  return left.byteLength === right.byteLength && timingSafeEqual(left, right);
}
