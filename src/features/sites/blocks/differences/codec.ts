/**
 * Encodes a part of a block as its difference from a base. The XOR of similar weights is mostly zero, and its other
 * bits are in the low bytes of the numbers. So the XOR is split into four byte planes before it is compressed, which
 * works without knowing the type or the alignment of the numbers. docs/formats/differences.md has the format.
 */
import { availableParallelism } from 'node:os';
import { promisify } from 'node:util';
import { constants, zstdCompress, zstdDecompress } from 'node:zlib';
import { assert } from '../../../../base/assert.ts';
import { copyOf } from '../../../../base/bytes.ts';
import { CopysetError } from '../../../../base/errors.ts';
import { freeMemory } from '../../../../base/memory/block-memory.ts';
import { MiB } from '../../../../base/units.ts';

/** A block is encoded in units of this size. Its last unit may be shorter. */
export const unitBytes = MiB;
/** Compression runs in the thread pool, and should leave one core for the main thread. */
export const coresForCompression = Math.max(1, availableParallelism() - 1);

const planeCount = 4;
const maxFrameShare = 0.9;
const compress = promisify(zstdCompress);
const decompress = promisify(zstdDecompress);

/**
 * Returns the frame for a unit, or undefined if the unit would not shrink by a tenth. `base` is as long as `content`.
 * The call takes a few milliseconds, and cannot be aborted.
 */
export async function encodeUnit(content: Uint8Array, base: Uint8Array): Promise<Uint8Array | undefined> {
  assert(content.byteLength === base.byteLength && base.byteLength <= unitBytes, 'a unit is as long as its base');
  const planes = splitXor(padded(content), padded(base));
  const params = { [constants.ZSTD_c_compressionLevel]: 1 };
  const frame = await compress(planes, { params, chunkSize: outputBytesFor(planes.byteLength) });
  freeMemory(planes.buffer);
  return frame.byteLength <= maxFrameShare * content.byteLength ? frame : undefined;
}

/**
 * Returns the unit, which is as long as `base`. Rejects with `format.damaged` if the frame is malformed. Any frame
 * needs only a few MiB of memory. A frame has no checksum, so the caller must verify the block.
 */
export async function decodeUnit(frame: Uint8Array, base: Uint8Array): Promise<Uint8Array> {
  const words = padded(base);
  const maxOutputLength = words.byteLength;
  const params = { [constants.ZSTD_d_windowLogMax]: Math.log2(unitBytes) };
  const options = { params, maxOutputLength, chunkSize: outputBytesFor(maxOutputLength) };
  const planes = await decompress(frame, options).catch((cause: Error) => {
    throw new CopysetError('format.damaged', `a difference cannot be decompressed: ${cause.message}`, { cause });
  });
  if (planes.byteLength !== maxOutputLength)
    throw new CopysetError('format.damaged', `a difference has ${planes.byteLength} of ${maxOutputLength} bytes`);
  return joinXor(planes, words).subarray(0, base.byteLength);
}

/** If the output buffer has space to spare, zstd needs only one task in the thread pool. */
function outputBytesFor(bytes: number): number {
  return bytes + 1024;
}

function padded(bytes: Uint8Array): DataView {
  if (bytes.byteLength % planeCount === 0) return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const copy = new Uint8Array(Math.ceil(bytes.byteLength / planeCount) * planeCount);
  copy.set(bytes);
  return new DataView(copy.buffer);
}

function splitXor(content: DataView, base: DataView): Uint8Array {
  const planes = new Uint8Array(content.byteLength);
  const words = content.byteLength / planeCount;
  for (let at = 0; at < words; at++) {
    const xor = content.getInt32(4 * at, true) ^ base.getInt32(4 * at, true);
    if (xor === 0) continue;
    planes[at] = xor;
    planes[words + at] = xor >> 8;
    planes[2 * words + at] = xor >> 16;
    planes[3 * words + at] = xor >> 24;
  }
  return planes;
}

/** Most words are unchanged, so this copies the base and skips four words at a time, which is twice as fast. */
function joinXor(planes: Uint8Array, base: DataView): Uint8Array {
  const content = new DataView(copyOf(new Uint8Array(base.buffer, base.byteOffset, base.byteLength)).buffer);
  const view = padded(planes);
  const words = base.byteLength / planeCount;
  for (let from = 0; from < words; from += 4) {
    if (from + 4 <= words && areFourUnchanged(view, from, words)) continue;
    for (let at = from; at < Math.min(words, from + 4); at++) {
      const low = (planes[at] as number) | ((planes[words + at] as number) << 8);
      const high = (planes[2 * words + at] as number) | ((planes[3 * words + at] as number) << 8);
      content.setInt32(4 * at, base.getInt32(4 * at, true) ^ (low | (high << 16)), true);
    }
  }
  return new Uint8Array(content.buffer);
}

function areFourUnchanged(planes: DataView, from: number, words: number): boolean {
  const low = planes.getInt32(from, true) | planes.getInt32(words + from, true);
  return (low | planes.getInt32(2 * words + from, true) | planes.getInt32(3 * words + from, true)) === 0;
}
