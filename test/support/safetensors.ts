/** Builds safetensors files, and variants of them. */
import type { Random } from '../../src/base/random.ts';

export type TestTensor = { readonly name: string; readonly data: Uint8Array };

/** Encodes the length field and the JSON text. */
export function encodeHeader(entries: unknown): Buffer {
  const text = Buffer.from(JSON.stringify(entries));
  const length = Buffer.alloc(8);
  length.writeBigUInt64LE(BigInt(text.byteLength));
  return Buffer.concat([length, text]);
}

export function headerFor(sizes: readonly (readonly [name: string, bytes: number])[], note = ''): Buffer {
  let at = 0;
  const entries = sizes.map(([name, bytes]) => {
    at += bytes;
    return [name, { dtype: 'U8', shape: [bytes], data_offsets: [at - bytes, at] }];
  });
  return encodeHeader({ __metadata__: { note }, ...Object.fromEntries(entries) });
}

/** A longer `note` shifts all tensors. */
export function safetensorsOf(tensors: readonly TestTensor[], note = ''): Buffer {
  const sizes = tensors.map(({ name, data }) => [name, data.byteLength] as const);
  return Buffer.concat([headerFor(sizes, note), ...tensors.map(({ data }) => data)]);
}

/** Each size is a random fraction of one of `maxBytes`, so a few tensors may be empty. */
export function randomTensors(random: Random, count: number, maxBytes: readonly number[]): TestTensor[] {
  return Array.from({ length: count }, (_, index) => ({
    name: `layers.${index}.weight`,
    data: random.bytes(random.integer(maxBytes[random.integer(maxBytes.length)] ?? 0)),
  }));
}
