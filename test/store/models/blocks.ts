/**
 * Computes which blocks the volumes must contain. A block is named by the BLAKE3 hash of its content. A client uploads
 * parts of 8 MiB, and each part is split into blocks. A smaller safetensors file is cut at its tensors.
 */
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { blake3 } from 'hash-wasm';
import { blockEnd, sectionsOf } from '../../../src/contracts/checkpoints/safetensors/boundaries.ts';
import {
  headerBytesOf,
  parseHeader,
  signatureBytes,
} from '../../../src/contracts/checkpoints/safetensors/safetensors.ts';
import { defaultObjectLimits } from '../../../src/store/object/context.ts';

const blake3Code = '1e';
const partBytes = 8 * 2 ** 20;

/** The file of each block. The block size divides the part size, so uploaded blocks start at multiples of it. */
export async function blocksOf(
  folder: string,
  files: readonly string[],
  blockBytes: number,
): Promise<Map<string, string>> {
  const blocks = new Map<string, string>();
  for (const file of files) {
    await using handle = await open(join(folder, file));
    const read = async (from: number, to: number) =>
      (await handle.read(Buffer.alloc(to - from), 0, to - from, from)).buffer;
    const { size } = await handle.stat();
    const header = size < partBytes ? await read(0, headerBytesOf(await read(0, signatureBytes)) ?? 0) : undefined;
    const sections = (header && sectionsOf(parseHeader(header), defaultObjectLimits.largeTensorBytes)) ?? [];
    for (let from = 0; from < size;) {
      const to = Math.min(size, blockEnd(sections, blockBytes, from));
      blocks.set((await blake3(await read(from, to))) + blake3Code, file);
      from = to;
    }
  }
  return blocks;
}
