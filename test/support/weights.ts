/** Synthetic bf16 weights, which depend only on their seeds. */
import { createCipheriv } from 'node:crypto';

export function seededBytes(seed: number, bytes: number): Buffer {
  const key = Buffer.alloc(16);
  key.writeUInt32BE(seed);
  return createCipheriv('aes-128-ctr', key, Buffer.alloc(16)).update(Buffer.alloc(bytes));
}

/** As in a real model, the exponents are few. So the weights of two seeds have about 13 % of their bytes in common. */
export function randomWeights(seed: number, bytes: number): Buffer {
  const weights = seededBytes(seed, bytes);
  for (let at = 1; at < bytes; at += 2) weights[at] = ((weights[at] as number) & 0x81) | 0x3c;
  return weights;
}

/** Returns a copy in which about 1 % of the values have changed in their lowest bit. */
export function afterStep(weights: Uint8Array, seed: number): Buffer {
  const next = Buffer.from(weights);
  const values = Math.floor(next.byteLength / 2);
  const places = seededBytes(seed, 4 * Math.floor(values / 100));
  for (let index = 0; index < places.byteLength; index += 4) {
    const at = 2 * (places.readUInt32LE(index) % values);
    next[at] = (next[at] as number) ^ 1;
  }
  return next;
}
