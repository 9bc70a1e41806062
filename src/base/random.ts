/** Random numbers. Code takes a `Random` as a parameter, so that tests can replay a seed. */
import { randomBytes } from 'node:crypto';

export type Random = {
  /** Uniform in [0, 1). */
  float(): number;
  /** Uniform integer in [0, below). */
  integer(below: number): number;
  bytes(length: number): Uint8Array;
};

/** The number of random bytes to fetch in advance. Fetching a whole page takes no longer than fetching one id. */
const pooledBytes = 4096;

/** A cryptographically strong generator. Use it for ids and keys. */
export const systemRandom: Random = fromSystem();

function fromSystem(): Random {
  let pool = Buffer.alloc(0);
  const draw = (length: number): Uint8Array => {
    if (length > pooledBytes) return new Uint8Array(randomBytes(length));
    if (pool.byteLength < length) pool = randomBytes(pooledBytes);
    const drawn = new Uint8Array(pool.subarray(0, length));
    pool.fill(0, 0, length); // do not leave keys in memory
    pool = pool.subarray(length);
    return drawn;
  };
  const float = () => new DataView(draw(4).buffer).getUint32(0) / 2 ** 32;
  return { float, integer: (below) => Math.floor(float() * below), bytes: draw };
}

/**
 * A deterministic generator that must never be used for secrets. The algorithm is mulberry32 by Tommy Ettinger, in the
 * public domain.
 */
export function seededRandom(seed: number): Random {
  let state = seed | 0;
  const next = () => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  };
  const bytes = (length: number) => {
    // Tests draw many megabytes, and this loop is much faster than `Uint8Array.from`.
    const drawn = new Uint8Array(length);
    for (let at = 0; at < drawn.length; at++) drawn[at] = Math.floor(next() * 256);
    return drawn;
  };
  return { float: next, integer: (below) => Math.floor(next() * below), bytes };
}

/** A random element of a non-empty list. */
export function pick<T>(random: Random, list: readonly T[]): T {
  return list[random.integer(list.length)] as T;
}

/** A copy in random order (Fisher-Yates). */
export function shuffled<T>(random: Random, list: readonly T[]): T[] {
  const copy = [...list];
  for (let last = copy.length - 1; last > 0; last--) {
    const other = random.integer(last + 1);
    [copy[last], copy[other]] = [copy[other] as T, copy[last] as T];
  }
  return copy;
}
