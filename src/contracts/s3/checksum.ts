/**
 * The checksum kinds of S3. The checksum of a multipart object is computed from the checksums of its parts, either by
 * combining their CRCs or by hashing their digests
 * (docs.aws.amazon.com/AmazonS3/latest/userguide/checking-object-integrity.html).
 */
import { createXXHash3, createXXHash64, createXXHash128, type IHasher } from 'hash-wasm';
import { unreachable } from '../../base/assert.ts';
import { memoize } from '../../base/collections/memoize.ts';
import { CopysetError } from '../../base/errors.ts';
import { startCrc64 } from '../../base/hash/crc64.ts';
import { type Crc, crc32, crc32c, startHash } from '../../base/hash/hash.ts';
import type { Hasher } from '../../base/hash/hasher.ts';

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

export async function startChecksum(kind: ChecksumKind): Promise<Hasher> {
  switch (kind) {
    case 'crc32':
      return startCrc32(crc32);
    case 'crc32c':
      return startCrc32(crc32c);
    case 'crc64nvme':
      return startCrc64();
    case 'xxhash64':
      return startOnInstance(await instanceOf(createXXHash64));
    case 'xxhash3':
      return startOnInstance(await instanceOf(createXXHash3));
    case 'xxhash128':
      return startOnInstance(await instanceOf(createXXHash128));
    case 'sha1':
    case 'sha256':
    case 'sha512':
    case 'md5':
      return startHash(kind);
    default:
      return unreachable(kind);
  }
}

function startCrc32(next: Crc): Hasher {
  let crc = 0;
  const update = (bytes: Uint8Array) => {
    crc = next(bytes, crc);
  };
  return { update, digest: () => new Uint8Array([crc >>> 24, crc >>> 16, crc >>> 8, crc]) };
}

/** Starts a hash that keeps only its state. Thousands of uploads could not each have a WebAssembly instance. */
function startOnInstance(shared: IHasher): Hasher {
  let state = shared.init().save();
  const update = (bytes: Uint8Array) => {
    state = shared.load(state).update(bytes).save();
  };
  return { update, digest: () => shared.load(state).digest('binary') };
}

const instanceOf = memoize((create: () => Promise<IHasher>) => create());

/** The checksum over the digests of the parts. */
export async function compositeChecksum(kind: ChecksumKind, digests: readonly Uint8Array[]): Promise<Uint8Array> {
  const hasher = await startChecksum(kind);
  for (const digest of digests) hasher.update(digest);
  return hasher.digest();
}

export type PartChecksum = { readonly digest: Uint8Array; readonly bytes: number };

type Polynomial = { readonly reflected: bigint };

export function isCombinable(kind: ChecksumKind): boolean {
  return kind in polynomials;
}

const polynomials: Readonly<Partial<Record<ChecksumKind, Polynomial>>> = {
  crc32: { reflected: 0xedb88320n },
  crc32c: { reflected: 0x82f63b78n },
  crc64nvme: { reflected: 0x9a6c9329ac4bc9b5n },
};

/**
 * Computes the CRC of the concatenated parts from the CRC and length of each part, like zlib's crc32_combine. CRCs are
 * linear, so the CRC so far is advanced by as many zero bytes as the next part has, and then XORed with that part's
 * CRC.
 */
export function combineChecksums(kind: ChecksumKind, parts: readonly PartChecksum[]): Uint8Array {
  const polynomial = polynomials[kind];
  if (polynomial === undefined) throw new CopysetError('bug', `${kind} cannot be combined`);
  const size = checksumBytes[kind];
  const powers = zeroShifts(polynomial);
  const padded = Buffer.alloc(8);
  let crc: Bits = [0, 0];
  for (const { digest, bytes } of parts) {
    for (let power = 0, left = bytes; left > 0; power += 1, left = Math.floor(left / 2))
      if (left % 2 === 1) crc = multiply(powers[power] as Matrix, crc);
    padded.set(digest, 8 - size);
    crc = [crc[0] ^ padded.readInt32BE(4), crc[1] ^ padded.readInt32BE(0)];
  }
  padded.writeInt32BE(crc[0], 4);
  padded.writeInt32BE(crc[1], 0);
  return padded.subarray(8 - size);
}

/** 64 bits. BigInt would be too slow for 10,000 parts. */
type Bits = readonly [low: number, high: number];
/** A matrix over GF(2), as a list of columns, one for each bit. */
type Matrix = readonly Bits[];

/** Entry `n` advances a CRC by 2 ** n zero bytes. */
const zeroShifts = memoize(({ reflected }: Polynomial): readonly Matrix[] => {
  const overOneBit = Array.from({ length: 64 }, (_, bit): Bits => {
    const column = bit === 0 ? reflected : 1n << BigInt(bit - 1);
    return [Number(BigInt.asIntN(32, column)), Number(BigInt.asIntN(32, column >> 32n))];
  });
  const powers = [square(square(square(overOneBit)))];
  while (2 ** powers.length <= Number.MAX_SAFE_INTEGER) powers.push(square(powers.at(-1) as Matrix));
  return powers;
});

function square(matrix: Matrix): Matrix {
  return matrix.map((column) => multiply(matrix, column));
}

function multiply(matrix: Matrix, vector: Bits): Bits {
  let [low, high] = [0, 0];
  for (let bit = 0; bit < 64; bit++) {
    const mask = -((vector[bit < 32 ? 0 : 1] >>> (bit % 32)) & 1);
    const column = matrix[bit] as Bits;
    low ^= column[0] & mask;
    high ^= column[1] & mask;
  }
  return [low, high];
}
