/**
 * Loads a volume at startup by reading the sidecars of the sealed segments and scanning the newest segment. An
 * incomplete write at the end of that segment is truncated, and data that a killed process did not sync is synced
 * before it is used. Nothing is written to a retired volume, so its newest segment is treated as sealed.
 */
import { alignUp } from '../../../base/bytes.ts';
import { isCopysetError, throwIfBug } from '../../../base/errors.ts';
import type { Disk } from '../../disk/disk.ts';
import type { VolumeIdentity } from '../identity.ts';
import {
  type Frame,
  frameHeaderBytes,
  recordBytes,
  segmentHeaderBytes,
  segmentSeed,
  sequenceAt,
} from '../segment/format.ts';
import type { SegmentAccount } from '../segment/ledger.ts';
import type { ActiveSegment } from './append-log.ts';
import type { GroupWriter } from './group-writer.ts';
import { type VolumeGuard, volumeGone } from './guard.ts';
import {
  parseSegmentFileName,
  type SegmentFileName,
  segmentPath,
  segmentsPath,
  sidecarPath,
  sparePath,
} from './paths.ts';
import type { PositionFile } from './position-file.ts';
import { type FoundFrames, readFrames, readSealed, type SegmentFile } from './read-frames.ts';
import type { Spare } from './segment-files.ts';

export type StartParts = {
  readonly disk: Disk;
  readonly identity: VolumeIdentity;
  readonly guard: VolumeGuard;
  readonly writer: GroupWriter;
  readonly positionFile: PositionFile;
};

export type LoadedSegment = {
  readonly account: Omit<SegmentAccount, 'liveBytes'>;
  readonly records: Buffer;
  readonly damaged: readonly Frame[];
};

export type Started = {
  readonly segments: readonly LoadedSegment[];
  readonly active: ActiveSegment | undefined;
  readonly spareFiles: readonly Spare[];
  readonly nextSegment: number;
  readonly nextSequence: number;
};

export async function loadSegments(parts: StartParts): Promise<Started> {
  const names = await listSegmentFiles(parts);
  const numbers = names.filter(({ kind }) => kind === 'segment').map(({ segment }) => segment);
  const last = numbers.pop();
  const { saved } = parts.positionFile;
  const segments: LoadedSegment[] = [];
  for (const segment of numbers) segments.push(await loadSealed(parts, await findSegment(parts, segment)));
  const active = last === undefined ? undefined : await loadLast(parts, last, segments);
  return {
    segments,
    active,
    spareFiles: await findSpares(parts.disk, names),
    nextSegment: 1 + Math.max(names.at(-1)?.segment ?? 0, saved.segment),
    nextSequence: 1 + Math.max(highestSequence(segments), saved.sequence),
  };
}

/**
 * Lists the files by ascending segment number. Deletes sidecars without a segment, which a compaction can leave behind.
 */
async function listSegmentFiles({ disk, guard }: StartParts): Promise<SegmentFileName[]> {
  const names = (await listNames(disk)).map(parseSegmentFileName).filter((name) => name !== undefined);
  const segments = new Set(names.filter(({ kind }) => kind === 'segment').map(({ segment }) => segment));
  const orphans = names.filter(({ kind, segment }) => kind === 'sidecar' && !segments.has(segment));
  if (guard.retired === undefined) for (const { segment } of orphans) await disk.remove(sidecarPath(segment));
  return names;
}

async function listNames(disk: Disk): Promise<string[]> {
  try {
    return await disk.list(segmentsPath);
  } catch (error) {
    throw isCopysetError(error, 'disk.not_found') ? volumeGone(disk.root, error) : error;
  }
}

async function findSpares(disk: Disk, names: readonly SegmentFileName[]): Promise<Spare[]> {
  const paths = names.filter(({ kind }) => kind === 'spare').map(({ segment }) => sparePath(segment));
  return Promise.all(paths.map(async (path) => ({ path, bytes: (await disk.stat(path))?.bytes ?? 0 })));
}

async function findSegment({ disk, guard }: StartParts, segment: number): Promise<SegmentFile> {
  const entry = await disk.stat(segmentPath(segment));
  if (entry === undefined) throw volumeGone(disk.root);
  guard.expect(segment, entry.identity);
  return { segment, segmentBytes: entry.bytes };
}

async function loadSealed({ disk, identity, guard }: StartParts, file: SegmentFile): Promise<LoadedSegment> {
  const readOnly = guard.retired !== undefined;
  const { records, sidecarBytes, damaged } = await readSealed(disk, identity, file, { readOnly });
  return { account: { segment: file.segment, bytes: file.segmentBytes, sidecarBytes, sealed: true }, records, damaged };
}

/** Adds the newest segment to `segments`, and returns it if more frames can be appended to it. */
async function loadLast(
  parts: StartParts,
  segment: number,
  segments: LoadedSegment[],
): Promise<ActiveSegment | undefined> {
  const file = await findSegment(parts, segment);
  const { saved } = parts.positionFile;
  const syncedBytes = saved.segment === segment ? saved.syncedBytes : 0;
  const frames = await readFrames(parts.disk, parts.identity, { ...file, syncedBytes });
  if (frames.end === segmentHeaderBytes && parts.guard.retired === undefined) {
    // The segment has no frames, so nothing in it was acknowledged.
    await parts.disk.remove(segmentPath(segment));
    return undefined;
  }
  const active = await reopen(parts, file, frames);
  const bytes = active?.end ?? file.segmentBytes;
  // The next writes to a file that was truncated can be torn like any others.
  if (bytes < syncedBytes) await parts.positionFile.save({ syncedBytes: bytes }).catch(throwIfBug);
  const account = { segment, bytes, sidecarBytes: frames.sidecarBytes, sealed: active === undefined };
  segments.push({ account, records: frames.records.bytes, damaged: frames.damaged });
  return active;
}

/**
 * Reopens the newest segment for appending. Returns undefined if the volume is retired, or if a sync here retires it.
 */
async function reopen(
  { disk, identity, guard, writer }: StartParts,
  { segment, segmentBytes }: SegmentFile,
  { end: framesEnd, records, isListed, sidecarBytes, torn }: FoundFrames,
): Promise<ActiveSegment | undefined> {
  if (guard.retired !== undefined) return undefined;
  const file = await disk.open(segmentPath(segment), 'write', { direct: writer.direct });
  const end = alignUp(framesEnd, writer.alignBytes);
  try {
    // The sidecar of a file that was cut short would seem valid again once the file has grown.
    if (sidecarBytes === 0) await disk.remove(sidecarPath(segment));
    for (const frame of torn) if (frame.position < framesEnd) await eraseHeader(disk, frame);
    if (framesEnd < segmentBytes) await file.truncate(framesEnd);
    // Pad the file with zeros where a torn frame may have been.
    if (framesEnd < end) await file.truncate(end);
    await file.sync().catch(guard.syncFailed);
    await disk.syncDirectory(segmentsPath).catch(guard.syncFailed);
    const listedEnd = isListed ? framesEnd : segmentHeaderBytes;
    const seed = segmentSeed(identity.incarnation, segment);
    return { segment, seed, file, records, end, listedEnd, preparedBytes: end, nameIsDurable: true };
  } catch (error) {
    await file.close();
    if (guard.retired !== undefined) return undefined;
    throw error;
  }
}

/** Hides a torn frame from later scans, which would take it for a block that was complete and has been damaged. */
async function eraseHeader(disk: Disk, { segment, position }: Frame): Promise<void> {
  const file = await disk.open(segmentPath(segment), 'write');
  try {
    await file.write([new Uint8Array(frameHeaderBytes)], position);
  } finally {
    await file.close();
  }
}

function highestSequence(segments: readonly LoadedSegment[]): number {
  let highest = 0;
  for (const { records } of segments) {
    for (let at = 0; at < records.byteLength; at += recordBytes) highest = Math.max(highest, sequenceAt(records, at));
  }
  return highest;
}
