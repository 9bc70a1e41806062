/** Lists the frames of a segment by reading its sidecar and scanning the part that the sidecar does not cover. */
import type { Disk, DiskFile } from '../../disk/disk.ts';
import { readWholeFile } from '../../disk/disk.ts';
import type { VolumeIdentity } from '../identity.ts';
import {
  checkSegmentHeader,
  decodeSidecar,
  encodeSidecarHeader,
  type Frame,
  frameBytesOf,
  RecordList,
  readRecord,
  recordBytes,
  type Sidecar,
  segmentHeaderBytes,
  segmentSeed,
  sidecarBytesOf,
} from '../segment/format.ts';
import { type Scan, type ScanTarget, scanSegment } from '../segment/scan.ts';
import { segmentPath, sidecarPath } from './paths.ts';

export type SegmentFile = Pick<ScanTarget, 'segment' | 'segmentBytes' | 'syncedBytes'>;

export type FoundFrames = Scan & {
  /** Size of a valid sidecar; 0 if there is none. */
  readonly sidecarBytes: number;
  /** Whether the sidecar lists all frames. */
  readonly isListed: boolean;
};

/**
 * Returns the frames that the sidecar lists and any later frames. Rejects with `volume.foreign` if the segment belongs
 * to another volume, and with `format.unknown_version` if a newer program wrote it.
 */
export async function readFrames(disk: Disk, identity: VolumeIdentity, target: SegmentFile): Promise<FoundFrames> {
  const sidecar = await readSidecar(disk, identity, target);
  const known = { records: sidecar?.records ?? Buffer.alloc(0), end: sidecar?.segmentBytes ?? segmentHeaderBytes };
  const sidecarBytes = sidecar === undefined ? 0 : sidecarBytesOf(sidecar);
  if (sidecar?.segmentBytes === target.segmentBytes) {
    return {
      records: new RecordList(known.records),
      end: known.end,
      damaged: [],
      torn: [],
      sidecarBytes,
      isListed: true,
    };
  }
  const file = await disk.open(segmentPath(target.segment), 'read');
  try {
    await checkHeader(file, identity, target);
    const seed = segmentSeed(identity.incarnation, target.segment);
    // A sidecar that was written while the file was truncated ends inside a frame.
    const listed = { ...known, end: endOfFrames(known.records) };
    const scan = await scanSegment(file, { ...target, seed, known: listed, volumeId: identity.volumeId });
    return { ...scan, end: Math.max(scan.end, known.end), sidecarBytes, isListed: false };
  } finally {
    await file.close();
  }
}

/**
 * Returns the records of a sealed segment and the size of its sidecar. A missing sidecar is written, unless `readOnly`.
 */
export async function readSealed(
  disk: Disk,
  identity: VolumeIdentity,
  target: SegmentFile,
  { readOnly = false }: { readonly readOnly?: boolean } = {},
): Promise<{ readonly records: Buffer; readonly sidecarBytes: number; readonly damaged: readonly Frame[] }> {
  const { records, sidecarBytes, isListed, damaged } = await readFrames(disk, identity, target);
  if (isListed || readOnly) return { records: records.bytes, sidecarBytes, damaged };
  const missing = { ...target, records: records.bytes };
  return { records: records.bytes, sidecarBytes: await writeSidecar(disk, identity, missing), damaged };
}

function endOfFrames(records: Buffer): number {
  if (records.byteLength === 0) return segmentHeaderBytes;
  const last = readRecord(records, records.byteLength - recordBytes);
  return last.position + frameBytesOf(last);
}

async function checkHeader(file: DiskFile, identity: VolumeIdentity, { segment }: SegmentFile): Promise<void> {
  const header = new Uint8Array(segmentHeaderBytes);
  const read = await file.read(header, 0);
  checkSegmentHeader(header.subarray(0, read), { ...identity, segment }, segmentPath(segment));
}

/** Returns the bytes written, or 0 if the write fails; the next start then scans the segment. */
export async function writeSidecar(disk: Disk, identity: VolumeIdentity, sidecar: Sidecar): Promise<number> {
  const header = encodeSidecarHeader(sidecar, identity);
  const path = sidecarPath(sidecar.segment);
  try {
    const file = await disk.open(path, 'create');
    try {
      await file.truncate(0);
      await file.write([header, sidecar.records], 0);
    } finally {
      await file.close();
    }
    return sidecarBytesOf(sidecar);
  } catch {
    await Promise.allSettled([disk.remove(path)]);
    return 0;
  }
}

/**
 * Reads a segment's sidecar. A sidecar that covers more than the file's size belongs to another file and is ignored.
 */
async function readSidecar(
  disk: Disk,
  identity: VolumeIdentity,
  { segment, segmentBytes }: Pick<Sidecar, 'segment' | 'segmentBytes'>,
): Promise<Sidecar | undefined> {
  const bytes = await readWholeFile(disk, sidecarPath(segment));
  const sidecar = bytes === undefined ? undefined : decodeSidecar(bytes, segment, identity);
  return sidecar !== undefined && sidecar.segmentBytes <= segmentBytes ? sidecar : undefined;
}
