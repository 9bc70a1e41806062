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
import { asBuffer } from '../../../base/bytes.ts';
import { KiB, MiB } from '../../../base/units.ts';

const lengthFieldBytes = 8;
/** This many bytes show whether a file may be a safetensors file. */
export const signatureBytes = lengthFieldBytes + 1;
/**
 * This is enough for about 9,000 tensors, although the format allows 100 MB. An upload keeps its copy of a header
 * outside the memory budget, because it could deadlock if it held a part of the budget while it waits for more.
 */
export const maxHeaderBytes = MiB;
/** The limit for a name, and for the description of a tensor. The metadata may be longer, because it is not parsed. */
const maxValueBytes = 4 * KiB;
const [quote, comma, colon, backslash] = [0x22, 0x2c, 0x3a, 0x5c];
const [openingBracket, closingBracket, openingBrace, closingBrace] = [0x5b, 0x5d, 0x7b, 0x7d];
const decoder = new TextDecoder('utf-8', { fatal: true });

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

/** Returns undefined unless this is a header with valid tensors. The caller must compare the size of the file. */
export function parseHeader(header: Uint8Array): TensorFile | undefined {
  const headerBytes = header.byteLength;
  if (headerBytesOf(header) !== headerBytes) return undefined;
  const tensors: Tensor[] = [];
  let at = lengthFieldBytes;
  // Each entry is parsed on its own, because one `JSON.parse` of a hostile header would block the thread for long.
  do {
    const nameEnd = endOfValue(header, at + 1);
    if (header[nameEnd] !== colon) return undefined;
    const name = parseValue(header.subarray(at + 1, nameEnd));
    if (typeof name !== 'string') return undefined;
    at = endOfValue(header, nameEnd + 1);
    const range = name === '__metadata__' ? { from: 0, to: 0 } : rangeOf(parseValue(header.subarray(nameEnd + 1, at)));
    if (range === undefined) return undefined;
    if (range.to > range.from) tensors.push({ name, from: headerBytes + range.from, to: headerBytes + range.to });
  } while (header[at] === comma);
  if (header[at] !== closingBrace) return undefined;
  tensors.sort((left, right) => left.from - right.from);
  const hasNoGaps = tensors.every(({ from }, index) => from === (tensors[index - 1]?.to ?? headerBytes));
  const bytes = tensors.at(-1)?.to ?? headerBytes;
  return hasNoGaps && Number.isSafeInteger(bytes) ? { headerBytes, tensors, bytes } : undefined;
}

/** Returns the offset of the colon, comma or closing bracket that follows the JSON value at `from`. */
function endOfValue(text: Uint8Array, from: number): number {
  let [depth, isInString] = [0, false];
  for (let at = from; at < text.length; at++) {
    const byte = text[at];
    if (byte === quote) isInString = !isInString;
    else if (byte === backslash) at += 1;
    else if (isInString) continue;
    else if (byte === openingBrace || byte === openingBracket) depth += 1;
    else if (byte === closingBrace || byte === closingBracket) depth -= 1;
    if (depth < 0 || (depth === 0 && (byte === colon || byte === comma))) return at;
  }
  return text.length;
}

function parseValue(text: Uint8Array): unknown {
  try {
    return text.length <= maxValueBytes ? JSON.parse(decoder.decode(text)) : undefined;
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
