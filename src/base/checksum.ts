/**
 * The checksum kinds of S3. The checksum of a multipart object is computed from the checksums of its parts, either by
 * combining their CRCs or by hashing their digests
 * (docs.aws.amazon.com/AmazonS3/latest/userguide/checking-object-integrity.html).
 */
import { createCRC64, createXXHash3, createXXHash64, createXXHash128, type IHasher } from 'hash-wasm';
import { unreachable } from './assert.ts';
import { CopysetError } from './errors.ts';
import { type Crc, crc32, crc32c, startHash } from './hash.ts';
import { memoize } from './memoize.ts';

/** Digest size of each kind in bytes. */
export const checksumBytes = {
  crc32: 4,
  crc32c: 4,
  crc64nvme: 8,
  sha1: 20,
  sha256: 32,
  md5: 16,
  sha512: 64,
  xxhash64: 8,
  xxhash3: 8,
  xxhash128: 16,
} as const;

export type ChecksumKind = keyof typeof checksumBytes;

/** Records store a kind as its index in this list. Never change the order, and add new kinds at the end. */
export const checksumKinds = [
  'crc32',
  'crc32c',
  'crc64nvme',
  'sha1',
  'sha256',
  'md5',
  'sha512',
  'xxhash64',
  'xxhash3',
  'xxhash128',
] as const satisfies ChecksumKind[];

/** `whole` covers all bytes. `composite` covers the checksums of the parts. */
export const checksumTypes = ['whole', 'composite'] as const;

export type ChecksumValue = { readonly kind: ChecksumKind; readonly digest: Uint8Array };

export type ObjectChecksum = ChecksumValue & { readonly type: (typeof checksumTypes)[number] };

export type ChecksumHasher = { update(bytes: Uint8Array): void; digest(): Uint8Array };

export async function startChecksum(kind: ChecksumKind): Promise<ChecksumHasher> {
  switch (kind) {
    case 'crc32':
      return startCrc32(crc32);
    case 'crc32c':
      return startCrc32(crc32c);
    case 'crc64nvme':
      return startCrc64();
    case 'xxhash64':
      return wasmHasher(await createXXHash64());
    case 'xxhash3':
      return wasmHasher(await createXXHash3());
    case 'xxhash128':
      return wasmHasher(await createXXHash128());
    case 'sha1':
    case 'sha256':
    case 'sha512':
    case 'md5':
      return startHash(kind);
    default:
      return unreachable(kind);
  }
}

function startCrc32(next: Crc): ChecksumHasher {
  let crc = 0;
  const update = (bytes: Uint8Array) => {
    crc = next(bytes, crc);
  };
  return { update, digest: () => new Uint8Array([crc >>> 24, crc >>> 16, crc >>> 8, crc]) };
}

/** All bodies share one instance, because creating one takes much longer than the CRC of a small body. */
const sharedCrc64 = memoize((create: typeof createCRC64) => create('9a6c9329ac4bc9b5')); // the polynomial, reflected

async function startCrc64(): Promise<ChecksumHasher> {
  const hasher = await sharedCrc64(createCRC64);
  let state = hasher.init().save();
  const update = (bytes: Uint8Array) => {
    state = hasher.load(state).update(bytes).save();
  };
  return { update, digest: () => hasher.load(state).digest('binary') };
}

function wasmHasher(hasher: IHasher): ChecksumHasher {
  hasher.init();
  return { update: (bytes) => void hasher.update(bytes), digest: () => hasher.digest('binary') };
}

/** The checksum over the digests of the parts. */
export async function compositeChecksum(kind: ChecksumKind, digests: readonly Uint8Array[]): Promise<Uint8Array> {
  const hasher = await startChecksum(kind);
  for (const digest of digests) hasher.update(digest);
  return hasher.digest();
}

export type PartChecksum = { readonly digest: Uint8Array; readonly bytes: number };

export function isCombinable(kind: ChecksumKind): boolean {
  return kind in reflectedPolynomials;
}

const reflectedPolynomials: Readonly<Partial<Record<ChecksumKind, bigint>>> = {
  crc32: 0xedb88320n,
  crc32c: 0x82f63b78n,
  crc64nvme: 0x9a6c9329ac4bc9b5n,
};

/**
 * Computes the CRC of the concatenated parts from the CRC and length of each part, like zlib's crc32_combine. CRCs are
 * linear, so the CRC so far is advanced by as many zero bytes as the next part has, and then XORed with that part's
 * CRC.
 */
export function combineChecksums(kind: ChecksumKind, parts: readonly PartChecksum[]): Uint8Array {
  const polynomial = reflectedPolynomials[kind];
  if (polynomial === undefined) throw new CopysetError('bug', `${kind} cannot be combined`);
  const zeros = new ZeroShift(polynomial, checksumBytes[kind] * 8);
  const combined = parts.reduce((crc, { digest, bytes }) => zeros.over(crc, bytes) ^ numberOf(digest), 0n);
  return Buffer.from(combined.toString(16).padStart(checksumBytes[kind] * 2, '0'), 'hex');
}

function numberOf(digest: Uint8Array): bigint {
  return BigInt(`0x${Buffer.from(digest).toString('hex')}`);
}

/**
 * Advances a CRC by a number of zero bytes, using powers of a matrix over GF(2). Each matrix is a list of columns, one
 * for each bit.
 */
class ZeroShift {
  readonly #powers: bigint[][];

  constructor(polynomial: bigint, bits: number) {
    const overOneBit = Array.from({ length: bits }, (_, bit) => (bit === 0 ? polynomial : 1n << BigInt(bit - 1)));
    this.#powers = [square(square(square(overOneBit)))];
  }

  over(crc: bigint, bytes: number): bigint {
    let moved = crc;
    for (let power = 0, left = bytes; left > 0; power += 1, left = Math.floor(left / 2)) {
      if (left % 2 === 1) moved = multiply(this.#power(power), moved);
    }
    return moved;
  }

  #power(power: number): readonly bigint[] {
    for (let next = this.#powers.length; next <= power; next++) this.#powers.push(square(this.#powers[next - 1] ?? []));
    return this.#powers[power] ?? [];
  }
}

function square(matrix: readonly bigint[]): bigint[] {
  return matrix.map((column) => multiply(matrix, column));
}

function multiply(matrix: readonly bigint[], vector: bigint): bigint {
  let sum = 0n;
  for (let bit = 0, left = vector; left > 0n; bit += 1, left >>= 1n) if (left & 1n) sum ^= matrix[bit] ?? 0n;
  return sum;
}
