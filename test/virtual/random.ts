/** All randomness of a simulation follows from its seed. */
import { type Cipheriv, createCipheriv, hash } from 'node:crypto';

const streamOf = (name: string): Cipheriv =>
  createCipheriv('aes-128-ctr', hash('md5', name, 'buffer'), Buffer.alloc(16));

const zeros = Buffer.alloc(4096);
let bytes = streamOf('bytes');
let numbers = streamOf('numbers');
let pool = Buffer.alloc(0);
let used = 0;

export function seedWith(seed: number): void {
  bytes = streamOf(`bytes ${seed}`);
  numbers = streamOf(`numbers ${seed}`);
  used = pool.length;
}

export const randomBytes = (length: number): Buffer => bytes.update(Buffer.alloc(length));

/** A number from 0 up to, but not including, 1. */
export function random(): number {
  if (used === pool.length) {
    pool = numbers.update(zeros);
    used = 0;
  }
  used += 4;
  return pool.readUInt32LE(used - 4) / 2 ** 32;
}
