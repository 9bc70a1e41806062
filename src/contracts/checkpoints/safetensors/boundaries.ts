/**
 * Chooses where the blocks of a safetensors file end.
 *
 * Blocks of a fixed size share nothing once the data has shifted, for example because a header grew. A safetensors file
 * is therefore divided into *sections*, and each section is cut into blocks from its own start:
 *
 * - The header is a section, and so is each large tensor.
 * - Small tensors form groups. A hash of its name decides whether a tensor ends a group. A tensor that is added or
 *   resized therefore changes its own group, and rarely the next one.
 *
 * Files share blocks only if they were cut by the same rule, so changing this file wastes space in existing stores.
 * docs/design/models.md gives the reasons for the sizes.
 */
import type { Tensor, TensorFile } from './safetensors.ts';

/** The offsets at which the sections of a file end, in ascending order. The last one is the size of the file. */
export type Sections = readonly number[];

/** Smaller files are not cut, because there is little to gain. */
export function minCutBytes(largeTensorBytes: number): number {
  return 4 * largeTensorBytes;
}

/** Returns undefined if there is no valid file, or if it is too small to be cut. */
export function sectionsOf(file: TensorFile | undefined, largeTensorBytes: number): Sections | undefined {
  if (file === undefined || file.bytes < minCutBytes(largeTensorBytes)) return undefined;
  const isLarge = ({ from, to }: Tensor) => to - from >= largeTensorBytes;
  const ends = [file.headerBytes];
  let start = file.headerBytes;
  file.tensors.forEach((tensor, index) => {
    const next = file.tensors[index + 1];
    const mustEnd = next === undefined || isLarge(next) || isLarge(tensor);
    // The minimum size keeps chosen names from causing tiny blocks.
    const mayEnd = tensor.to - start >= largeTensorBytes / 4;
    if (!mustEnd && !(mayEnd && fractionOf(tensor.name) * largeTensorBytes < tensor.to - tensor.from)) return;
    start = tensor.to;
    ends.push(start);
  });
  return ends;
}

/** Returns a number in [0, 1). The hash is FNV-1a with the final mix of MurmurHash3, because names are similar. */
function fractionOf(name: string): number {
  let hash = 0x811c9dc5;
  for (let at = 0; at < name.length; at++) hash = Math.imul(hash ^ name.charCodeAt(at), 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return ((hash ^ (hash >>> 16)) >>> 0) / 2 ** 32;
}

/** Returns where the block that contains `offset` ends. Data after the last section is cut like one more section. */
export function blockEnd(sections: Sections, blockBytes: number, offset: number): number {
  let [low, high] = [0, sections.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((sections[middle] as number) <= offset) low = middle + 1;
    else high = middle;
  }
  const start = sections[low - 1] ?? 0;
  return Math.min(offset + blockBytes - ((offset - start) % blockBytes), sections[low] ?? Number.POSITIVE_INFINITY);
}
