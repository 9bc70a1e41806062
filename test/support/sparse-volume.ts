/** Makes a volume large in seconds. A start reads only sidecars, so the data of the new segments is a hole. */
import { createCipheriv } from 'node:crypto';
import { readdir, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../../src/base/units.ts';
import { encodeAddress } from '../../src/contracts/storage/block-address.ts';
import { openOsDisk } from '../../src/store/disk/os/os-disk.ts';
import { readVolumeIdentity } from '../../src/store/volume/file/open-file-volume.ts';
import { segmentPath, segmentsPath, sidecarPath } from '../../src/store/volume/file/paths.ts';
import {
  encodeSegmentHeader,
  encodeSidecarHeader,
  frameBytesOf,
  recordBytes,
  segmentHeaderBytes,
  writeRecord,
} from '../../src/store/volume/segment/format.ts';
import { sealBlock, storedBytesOf } from '../../src/store/volume/stored-form.ts';

type SparseBlocks = {
  readonly blocks: number;
  readonly classId: number;
  /** By default, a segment has 256 MiB. */
  readonly blocksPerSegment?: number;
  /** Whether all blocks are in partition 0, as on a disk of a very large site. */
  readonly isOnePartition?: boolean;
};

const digestBytes = 32;
const storedBytes = storedBytesOf(4096);
const frameBytes = frameBytesOf({ storedBytes });
/** This is above the sequence numbers of all real writes of a test. */
const firstSequence = 2 ** 30;

/** Adds unreadable blocks of 4 KiB to the stopped volume at `root`. Every call invents the same names. */
export async function addSparseBlocks(root: string, added: SparseBlocks): Promise<void> {
  const { blocks, blocksPerSegment = Math.floor((255 * MiB) / frameBytes) } = added;
  const identity = await readVolumeIdentity(openOsDisk(root));
  const names = await readdir(join(root, segmentsPath));
  let segment = names.reduce((highest, name) => Math.max(highest, Number.parseInt(name, 16)), 0);
  const noise = createCipheriv('aes-128-ctr', Buffer.alloc(16), Buffer.alloc(16));
  for (let first = 0; first < blocks; first += blocksPerSegment) {
    segment += 1;
    const count = Math.min(blocksPerSegment, blocks - first);
    const records = recordsOf(noise.update(Buffer.alloc(count * digestBytes)), { segment, first }, added);
    const segmentBytes = segmentHeaderBytes + count * frameBytes;
    await writeFile(join(root, segmentPath(segment)), encodeSegmentHeader({ ...identity, segment }));
    await truncate(join(root, segmentPath(segment)), segmentBytes);
    const header = encodeSidecarHeader({ segment, segmentBytes, records }, identity);
    await writeFile(join(root, sidecarPath(segment)), [header, records]);
  }
}

function recordsOf(digests: Buffer, { segment, first }: { segment: number; first: number }, added: SparseBlocks) {
  const count = digests.byteLength / digestBytes;
  const records = Buffer.alloc(count * recordBytes);
  const address = encodeAddress(sealBlock([Uint8Array.of(0)], added.classId).address);
  const writtenAtMs = Date.now();
  for (let at = 0; at < count; at++) {
    digests.copy(address, 0, at * digestBytes, (at + 1) * digestBytes);
    if (added.isOnePartition) address.fill(0, 0, 2);
    const [position, sequence] = [segmentHeaderBytes + at * frameBytes, firstSequence + first + at];
    const record = { kind: 'put', address, segment, position, storedBytes, sequence, writtenAtMs, stale: 0 } as const;
    writeRecord(records, at * recordBytes, record);
  }
  return records;
}
