/**
 * A xorb is a sequence of chunks, each of which has a header of 8 bytes (huggingface.co/docs/xet/xorb):
 *
 *     version (1 byte), stored size (3), encoding (1), plain size (3)
 */
import { KiB, MiB } from '../../../base/units.ts';
import { hubError } from '../errors.ts';
import { decompressFrame } from './lz4.ts';

export const chunkHeaderBytes = 8;
export const maxChunkBytes = 128 * KiB;
const maxChunks = 8192;
const maxPlainBytes = 64 * MiB;

const encodings = ['raw', 'lz4', 'grouped'] as const;

type ChunkHeader = {
  readonly encoding: (typeof encodings)[number];
  readonly storedBytes: number;
  readonly plainBytes: number;
};

/** Throws `BadRequest` for a header that no client writes. Clients store a chunk raw if it does not get smaller. */
export function parseChunkHeader(header: Buffer): ChunkHeader {
  const [storedBytes, plainBytes] = [header.readUIntLE(1, 3), header.readUIntLE(5, 3)];
  const encoding = encodings[header.readUInt8(4)];
  const isSized = encoding === 'raw' ? storedBytes === plainBytes : storedBytes <= plainBytes;
  if (header[0] !== 0 || encoding === undefined || !isSized || storedBytes === 0 || plainBytes > maxChunkBytes)
    throw hubError('BadRequest', 'A chunk of the xorb has an invalid header');
  return { encoding, storedBytes, plainBytes };
}

/** Returns a chunk in the raw encoding. The caller fills everything after its header. */
export function newRawChunk(bytes: number): Buffer {
  const chunk = Buffer.allocUnsafe(chunkHeaderBytes + bytes).fill(0, 0, chunkHeaderBytes);
  chunk.writeUIntLE(bytes, 1, 3);
  chunk.writeUIntLE(bytes, 5, 3);
  return chunk;
}

/** Decoding is synchronous, so all requests of a thread can share this memory. */
const groups = Buffer.allocUnsafeSlow(maxChunkBytes);

/** Fills `output`, which has the chunk's plain size. */
export function decodeChunk({ encoding }: ChunkHeader, stored: Buffer, output: Buffer): void {
  if (encoding === 'raw') stored.copy(output);
  else if (encoding === 'lz4') decompressFrame(stored, output);
  else {
    decompressFrame(stored, groups.subarray(0, output.length));
    interleave(groups, output);
  }
}

/** Byte `n` of the content is in group `n % 4`. That puts the exponents of floats next to each other. */
function interleave(grouped: Buffer, output: Buffer): void {
  const { length } = output;
  const second = (length + 3) >> 2;
  const third = second + ((length + 2) >> 2);
  const fourth = third + ((length + 1) >> 2);
  const words = length >> 2;
  const view = new DataView(output.buffer, output.byteOffset, length);
  for (let n = 0; n < words; n++) {
    const low = (grouped[n] as number) | ((grouped[second + n] as number) << 8);
    view.setInt32(4 * n, low | ((grouped[third + n] as number) << 16) | ((grouped[fourth + n] as number) << 24), true);
  }
  for (const [n, start] of [0, second, third].slice(0, length % 4).entries())
    output[4 * words + n] = grouped[start + words] as number;
}

/** Checks the headers of a xorb while it is being stored, and notes where its chunks begin. */
export class XorbIndexer {
  /** The offset of each chunk, followed by the offset of the next header that is expected. */
  readonly #offsets = [0];
  readonly #header = Buffer.alloc(chunkHeaderBytes);
  #headerBytes = 0;
  #seenBytes = 0;
  #plainBytes = 0;

  /** Returns the offset of each chunk and then the size of the xorb, as 32-bit little-endian numbers. */
  index(): Buffer {
    if (this.#seenBytes === 0 || this.#seenBytes !== this.#offsets.at(-1))
      throw hubError('BadRequest', 'The xorb ends too early');
    const index = Buffer.alloc(4 * this.#offsets.length);
    for (const [chunk, offset] of this.#offsets.entries()) index.writeUInt32LE(offset, 4 * chunk);
    return index;
  }

  /** Takes the next bytes. Throws `BadRequest` as soon as they cannot be a xorb. */
  scan(bytes: Uint8Array): void {
    for (;;) {
      const chunkAt = this.#offsets.at(-1) as number;
      const from = chunkAt + this.#headerBytes - this.#seenBytes;
      const piece = bytes.subarray(from, from + chunkHeaderBytes - this.#headerBytes);
      this.#header.set(piece, this.#headerBytes);
      this.#headerBytes += piece.byteLength;
      if (this.#headerBytes < chunkHeaderBytes) break;
      const { storedBytes, plainBytes } = parseChunkHeader(this.#header);
      this.#plainBytes += plainBytes;
      if (this.#offsets.length > maxChunks || this.#plainBytes > maxPlainBytes)
        throw hubError('TooLarge', `A xorb may have at most ${maxChunks} chunks and ${maxPlainBytes} bytes`);
      this.#offsets.push(chunkAt + chunkHeaderBytes + storedBytes);
      this.#headerBytes = 0;
    }
    this.#seenBytes += bytes.byteLength;
  }
}

export const maxIndexBytes = 4 * (maxChunks + 1);

/** Returns the inclusive byte range of the chunks [first, end), or undefined if the xorb does not have them. */
export function locateChunks(index: Buffer, first: number, end: number) {
  if (first >= end || 4 * end >= index.byteLength) return undefined;
  return { first: index.readUInt32LE(4 * first), last: index.readUInt32LE(4 * end) - 1 };
}
