/**
 * Reads the header of a safetensors file (github.com/huggingface/safetensors#format). The file consists of:
 *
 *   8 bytes  the length of the JSON text, little-endian
 *   JSON     for each tensor, its name, type, shape and range within the data
 *   data     the tensors, without gaps
 *
 * Any client can send any header, so everything is checked, and the work is limited. We do not use a library, because
 * those for JavaScript fetch the header themselves and do not check its ranges.
 */
import { asBuffer } from '../../base/bytes.ts';
import { MiB } from '../../base/units.ts';

const lengthFieldBytes = 8;
/** This many bytes show whether a file may be a safetensors file. */
export const signatureBytes = lengthFieldBytes + 1;
/** This is enough for about 150,000 tensors. The format itself allows 100 MB. */
const maxHeaderBytes = 16 * MiB;
/**
 * The limit for objects and arrays, and also for keys. A tensor needs three and four of them. Text that has many more
 * would take long to parse, and much memory.
 */
const maxItems = 620_000;
const [openingBrace, openingBracket, colon] = [0x7b, 0x5b, 0x3a];

/** `from` and `to` are offsets in the file. */
export type Tensor = { readonly name: string; readonly from: number; readonly to: number };

export type TensorFile = {
  /** The size of the length field and the JSON text. */
  readonly headerBytes: number;
  /** The tensors that are not empty, in the order of their data. */
  readonly tensors: readonly Tensor[];
  /** The size that the file must have. */
  readonly bytes: number;
};

/** Returns the size of the header, or undefined if a file with this beginning is not a safetensors file. */
export function headerBytesOf(beginning: Uint8Array): number | undefined {
  if (beginning[lengthFieldBytes] !== openingBrace) return undefined;
  const headerBytes = lengthFieldBytes + Number(asBuffer(beginning).readBigUInt64LE(0));
  return headerBytes > signatureBytes && headerBytes <= maxHeaderBytes ? headerBytes : undefined;
}

/** Returns undefined unless the bytes are exactly one valid header. The caller must compare the size of the file. */
export function parseHeader(header: Uint8Array): TensorFile | undefined {
  const headerBytes = header.byteLength;
  const entries = headerBytesOf(header) === headerBytes ? parseObject(header.subarray(lengthFieldBytes)) : undefined;
  if (entries === undefined) return undefined;
  const tensors: Tensor[] = [];
  for (const name in entries) {
    if (name === '__metadata__') continue;
    const range = rangeOf(entries[name]);
    if (range === undefined) return undefined;
    if (range.to > range.from) tensors.push({ name, from: headerBytes + range.from, to: headerBytes + range.to });
  }
  tensors.sort((left, right) => left.from - right.from);
  const hasNoGaps = tensors.every(({ from }, index) => from === (tensors[index - 1]?.to ?? headerBytes));
  const bytes = tensors.at(-1)?.to ?? headerBytes;
  return hasNoGaps && Number.isSafeInteger(bytes) ? { headerBytes, tensors, bytes } : undefined;
}

/** The text begins with a brace, so it is either an object or invalid. */
function parseObject(text: Uint8Array): Readonly<Record<string, unknown>> | undefined {
  let [containers, keys] = [0, 0];
  for (let at = 0; at < text.length; at++) {
    if (text[at] === colon) keys += 1;
    else if (text[at] === openingBrace || text[at] === openingBracket) containers += 1;
  }
  if (Math.max(containers, keys) > maxItems) return undefined;
  try {
    return JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(text));
  } catch {
    // The text is not UTF-8, or not JSON.
    return undefined;
  }
}

/** Returns the range of a tensor within the data, if its size agrees with its type and shape. */
function rangeOf(entry: unknown): { readonly from: number; readonly to: number } | undefined {
  const { dtype, shape, data_offsets: offsets } = (entry ?? {}) as Readonly<Record<string, unknown>>;
  if (typeof dtype !== 'string' || !areCounts(shape) || !areCounts(offsets) || offsets.length !== 2) return undefined;
  const [from = 0, to = 0] = offsets;
  const bits = shape.reduce((product, length) => product * length, bitsOf(dtype));
  return bits === 8 * (to - from) ? { from, to } : undefined;
}

/** Names such as BF16 and F8_E4M3 contain the number of bits, so new types work too. Other names give NaN. */
function bitsOf(dtype: string): number {
  return dtype === 'BOOL' ? 8 : Number(/^[A-Z]{1,4}(\d{1,3})(?:_\w{1,16})?$/.exec(dtype)?.[1]);
}

function areCounts(value: unknown): value is readonly number[] {
  return Array.isArray(value) && value.every((each) => Number.isSafeInteger(each) && each >= 0);
}
