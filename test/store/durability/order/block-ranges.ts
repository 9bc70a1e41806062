/**
 * Finds out when a block was written completely. One write can contain many blocks, and one block can take several
 * writes, so the ranges of the writes are compared with the final positions of the blocks.
 */

import { decodeAddress } from '../../../../src/contracts/storage/block-address.ts';
import { openOsDisk } from '../../../../src/store/disk/os/os-disk.ts';
import { readVolumeIdentity } from '../../../../src/store/volume/file/open-file-volume.ts';
import { parseSegmentFileName, segmentPath, segmentsPath } from '../../../../src/store/volume/file/paths.ts';
import { readFrames } from '../../../../src/store/volume/file/read-frames.ts';
import { frameBytesOf, recordsIn } from '../../../../src/store/volume/segment/format.ts';

type Range = { readonly from: number; readonly to: number };

/** The frame of a put. */
export type PlacedBlock = Range & {
  /** Path of its segment. */
  readonly path: string;
  /** Hexadecimal. */
  readonly name: string;
};

/** All blocks of a volume that is no longer written. */
export async function placedBlocks(volumePath: string): Promise<PlacedBlock[]> {
  const disk = openOsDisk(volumePath);
  const identity = await readVolumeIdentity(disk);
  const files = (await disk.list(segmentsPath)).map(parseSegmentFileName).filter((name) => name?.kind === 'segment');
  const placed: PlacedBlock[] = [];
  for (const segment of files.map((file) => file?.segment ?? 0)) {
    const path = segmentPath(segment);
    const segmentBytes = (await disk.stat(path))?.bytes ?? 0;
    const { records } = await readFrames(disk, identity, { segment, segmentBytes });
    for (const frame of recordsIn(records.bytes)) {
      if (frame.kind !== 'put') continue;
      const { name } = decodeAddress(frame.address);
      placed.push({
        path: `${disk.root}/${path}`,
        name,
        from: frame.position,
        to: frame.position + frameBytesOf(frame),
      });
    }
  }
  return placed;
}

export class BlockRanges {
  /** The unwritten rest of the blocks in each segment. */
  readonly #missing = new Map<string, { readonly name: string; rest: readonly Range[] }[]>();

  constructor(placed: readonly PlacedBlock[]) {
    for (const [path, blocks] of Map.groupBy(placed, (block) => block.path)) {
      this.#missing.set(
        path,
        blocks.map(({ name, from, to }) => ({ name, rest: [{ from, to }] })),
      );
    }
  }

  /** Records a write and returns the names of the blocks that it completed. */
  wrote(path: string, written: Range): string[] {
    const missing = this.#missing.get(path) ?? [];
    for (const block of missing) block.rest = block.rest.flatMap((range) => without(range, written));
    this.#missing.set(
      path,
      missing.filter(({ rest }) => rest.length > 0),
    );
    return missing.filter(({ rest }) => rest.length === 0).map(({ name }) => name);
  }
}

function without({ from, to }: Range, written: Range): Range[] {
  const before = { from, to: Math.min(to, written.from) };
  const after = { from: Math.max(from, written.to), to };
  return [before, after].filter((range) => range.from < range.to);
}
