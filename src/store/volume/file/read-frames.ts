/**
 * Lists the frames of a segment by reading its sidecar and scanning the part that the sidecar does not cover. A scan
 * finds all complete frames, even behind damage, because it tries every aligned position in a damaged area.
 */
import { decodeAddress } from '../../../base/block-address.ts';
import { alignUp } from '../../../base/bytes.ts';
import type { VolumeId } from '../../../base/ids.ts';
import type { Disk, DiskFile } from '../../disk/disk.ts';
import { readWholeFile } from '../../disk/whole-file.ts';
import type { VolumeIdentity } from '../identity.ts';
import {
  alignBytes,
  checkSegmentHeader,
  decodeFrameHeader,
  decodeSidecar,
  encodeSidecarHeader,
  type Frame,
  frameBytesOf,
  frameHeaderBytes,
  frameMagic,
  RecordList,
  type Sidecar,
  segmentHeaderBytes,
  segmentSeed,
  sidecarBytesOf,
} from '../segment/format.ts';
import { findDamage } from '../stored-form.ts';
import { segmentPath, sidecarPath } from './paths.ts';

export type SegmentFile = {
  readonly segment: number;
  /** Size of the file. */
  readonly segmentBytes: number;
};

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
    return { records: new RecordList(known.records), end: known.end, sidecarBytes, isListed: true };
  }
  const file = await disk.open(segmentPath(target.segment), 'read');
  try {
    await checkHeader(file, identity, target);
    const seed = segmentSeed(identity.incarnation, target.segment);
    const scan = await scanSegment(file, { ...target, seed, known, volumeId: identity.volumeId });
    return { ...scan, sidecarBytes, isListed: false };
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
): Promise<{ readonly records: Buffer; readonly sidecarBytes: number }> {
  const { records, sidecarBytes, isListed } = await readFrames(disk, identity, target);
  if (isListed || readOnly) return { records: records.bytes, sidecarBytes };
  const missing = { ...target, records: records.bytes };
  return { records: records.bytes, sidecarBytes: await writeSidecar(disk, identity, missing) };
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

export type ScanTarget = {
  readonly segment: number;
  readonly seed: number;
  readonly volumeId: VolumeId;
  /** Size of the file. */
  readonly segmentBytes: number;
  /** The records that are already known, and the offset at which their frames end. */
  readonly known: { readonly records: Buffer; readonly end: number };
};

export type Scan = {
  /** The known records, followed by the records that the scan found. */
  readonly records: RecordList;
  /** End of the last complete frame. In the newest segment, what follows is an incomplete write. */
  readonly end: number;
};

async function scanSegment(file: DiskFile, target: ScanTarget): Promise<Scan> {
  const window = new Window(file, target.segmentBytes);
  const records = new RecordList(target.known.records);
  let { end } = target.known;
  for (let position = end; position + frameHeaderBytes <= target.segmentBytes; ) {
    const header = window.loaded(position, frameHeaderBytes) ?? (await window.load(position, frameHeaderBytes));
    const frame = decodeFrameHeader(header, { ...target, position });
    if (frame === undefined) {
      position = window.nextCandidate(position + alignBytes);
      continue;
    }
    const next = position + frameBytesOf(frame);
    if (next > target.segmentBytes) break;
    if (await isWhole(frame, window, target.volumeId)) {
      records.add(frame);
      end = next;
    }
    position = next;
  }
  return { records, end };
}

async function isWhole(frame: Frame, window: Window, volumeId: VolumeId): Promise<boolean> {
  if (frame.kind === 'tombstone') return true;
  const from = frame.position + frameHeaderBytes;
  const stored = window.loaded(from, frame.storedBytes) ?? (await window.load(from, frame.storedBytes));
  return findDamage(stored, { address: decodeAddress(frame.address), volumeId }) === undefined;
}

const windowBytes = 4 * 1024 * 1024;

/** Buffers a scan, so that it makes a few large reads instead of many small reads. */
class Window {
  readonly #file: DiskFile;
  readonly #fileBytes: number;
  #bytes: Buffer = Buffer.alloc(0);
  #position = 0;

  constructor(file: DiskFile, fileBytes: number) {
    this.#file = file;
    this.#fileBytes = fileBytes;
  }

  /** Returns a view that is valid until the next `load`, or undefined if these bytes are not loaded. */
  loaded(position: number, length: number): Buffer | undefined {
    const from = position - this.#position;
    if (from < 0 || from + length > this.#bytes.byteLength) return undefined;
    return this.#bytes.subarray(from, from + length);
  }

  /** The next possible start of a frame in the loaded bytes, or the first position after them. */
  nextCandidate(position: number): number {
    for (let at = position - this.#position; ; at++) {
      at = this.#bytes.indexOf(frameMagic, at);
      if (at < 0) break;
      if ((this.#position + at) % alignBytes === 0) return this.#position + at;
    }
    const unseen = this.#position + this.#bytes.byteLength - frameMagic.byteLength + 1;
    return Math.max(position, alignUp(unseen, alignBytes));
  }

  async load(position: number, length: number): Promise<Buffer> {
    const bytes = Buffer.allocUnsafeSlow(Math.min(Math.max(length, windowBytes), this.#fileBytes - position));
    const read = await this.#file.read(bytes, position);
    this.#bytes = bytes.subarray(0, read);
    this.#position = position;
    return this.#bytes.subarray(0, length);
  }
}
