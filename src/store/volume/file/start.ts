/**
 * Loads a volume at startup by reading the sidecars of the sealed segments and scanning the newest segment. An
 * incomplete write at the end of that segment is truncated, and data that a killed process did not sync is synced
 * before it is used. Nothing is written to a retired volume, so its newest segment is treated as sealed.
 */
import { mapBounded } from '../../../base/async/promises.ts';
import { alignUp } from '../../../base/bytes.ts';
import { isCopysetError, throwIfBug } from '../../../base/errors.ts';
import type { Disk } from '../../disk/disk.ts';
import type { VolumeIdentity } from '../identity.ts';
import { type Frame, frameHeaderBytes, segmentHeaderBytes, segmentSeed } from '../segment/format.ts';
import { visiting } from '../segment/index-steps.ts';
import type { Ledger, LedgerLoader, LoadedSegment } from '../segment/ledger.ts';
import type { ActiveSegment } from './append-log.ts';
import type { GroupWriter } from './group-writer.ts';
import { type VolumeGuard, volumeGone } from './guard.ts';
import {
  isSpareName,
  parseSegmentFileName,
  type SegmentFileName,
  segmentPath,
  segmentsPath,
  sidecarPath,
} from './paths.ts';
import type { PositionFile } from './position-file.ts';
import { type FoundFrames, readFrames, readSealed, type SegmentFile } from './read-frames.ts';

export type StartDependencies = {
  readonly disk: Disk;
  readonly identity: VolumeIdentity;
  readonly guard: VolumeGuard;
  readonly writer: GroupWriter;
  readonly positionFile: PositionFile;
  readonly loader: LedgerLoader;
};

type FoundSegment = LoadedSegment & { readonly damaged: readonly Frame[] };

export type Started = {
  readonly ledger: Ledger;
  /** The live frames that are damaged, or whose replacement was lost. */
  readonly damaged: readonly Frame[];
  readonly active: ActiveSegment | undefined;
  readonly nextSegment: number;
  readonly nextSequence: number;
};

/** A large volume reads several sidecars at once, so that a hard disk can order its seeks. */
const readers = { max: 4, segmentsEach: 64 };

export async function loadSegments(deps: StartDependencies): Promise<Started> {
  const { loader, positionFile } = deps;
  const { saved } = positionFile;
  const numbers = await listSegmentFiles(deps);
  const [sealed, last] = [numbers.segment.slice(0, -1), numbers.segment.at(-1)];
  const suspects: Frame[] = [];
  const add = (found: FoundSegment) => {
    for (const frame of [...found.damaged, ...positionFile.replacedIn(found.records)]) suspects.push(frame);
    return loader.add(found);
  };
  const atOnce = Math.min(readers.max, Math.ceil(sealed.length / readers.segmentsEach));
  await mapBounded(sealed, atOnce, async (segment) => add(await loadSealed(deps, await findSegment(deps, segment))));
  const newest = last === undefined ? undefined : await loadLast(deps, last);
  try {
    if (newest !== undefined) await add(newest);
    const ledger = await loader.finish();
    return {
      ledger,
      damaged: suspects.filter((frame) => ledger.isNeeded(frame)),
      active: newest?.active,
      nextSegment: 1 + Math.max(saved.segment, ...Object.values(numbers).map((ofKind) => ofKind.at(-1) ?? 0)),
      nextSequence: 1 + Math.max(ledger.contents.summary().sequence, saved.sequence),
    };
  } catch (error) {
    await newest?.active?.file.close();
    throw error;
  }
}

/**
 * Returns the ascending numbers of each kind of file. Deletes spare files, and sidecars without a segment, which a
 * compaction can leave behind.
 */
async function listSegmentFiles({ disk, guard, loader }: StartDependencies) {
  const numbers: Record<SegmentFileName['kind'], number[]> = { segment: [], sidecar: [] };
  const spares: string[] = [];
  const parsing = visiting(await listNames(disk), (text) => {
    const name = parseSegmentFileName(text);
    if (name !== undefined) numbers[name.kind].push(name.segment);
    else if (isSpareName(text)) spares.push(`${segmentsPath}/${text}`);
  });
  await loader.run(parsing);
  const segments = new Set(numbers.segment);
  const orphans = numbers.sidecar.filter((segment) => !segments.has(segment));
  if (guard.retired === undefined) for (const path of [...orphans.map(sidecarPath), ...spares]) await disk.remove(path);
  return numbers;
}

async function listNames(disk: Disk): Promise<string[]> {
  try {
    return await disk.list(segmentsPath);
  } catch (error) {
    throw isCopysetError(error, 'disk.not_found') ? volumeGone(disk.root, error) : error;
  }
}

async function findSegment({ disk, guard }: StartDependencies, segment: number): Promise<SegmentFile> {
  const entry = await disk.stat(segmentPath(segment));
  if (entry === undefined) throw volumeGone(disk.root);
  guard.expect(segment, entry.identity);
  return { segment, segmentBytes: entry.bytes };
}

async function loadSealed({ disk, identity, guard }: StartDependencies, file: SegmentFile): Promise<FoundSegment> {
  const readOnly = guard.retired !== undefined;
  const { records, sidecarBytes, damaged } = await readSealed(disk, identity, file, { readOnly });
  return { account: { segment: file.segment, bytes: file.segmentBytes, sidecarBytes, sealed: true }, records, damaged };
}

/** Loads the newest segment. It is `active` if more frames can be appended to it. */
async function loadLast(
  deps: StartDependencies,
  segment: number,
): Promise<(FoundSegment & Pick<Started, 'active'>) | undefined> {
  const file = await findSegment(deps, segment);
  const { saved } = deps.positionFile;
  const syncedBytes = saved.segment === segment ? saved.syncedBytes : 0;
  const frames = await readFrames(deps.disk, deps.identity, { ...file, syncedBytes });
  if (frames.end === segmentHeaderBytes && deps.guard.retired === undefined) {
    // The segment has no frames, so nothing in it was acknowledged.
    await deps.disk.remove(segmentPath(segment));
    return undefined;
  }
  const active = await reopen(deps, file, frames);
  const bytes = active?.end ?? file.segmentBytes;
  // The next writes to a file that was truncated can be torn like any others.
  if (bytes < syncedBytes) await deps.positionFile.save({ syncedBytes: bytes }).catch(throwIfBug);
  const account = { segment, bytes, sidecarBytes: frames.sidecarBytes, sealed: active === undefined };
  return { account, records: frames.records.bytes, damaged: frames.damaged, active };
}

/**
 * Reopens the newest segment for appending. Returns undefined if the volume is retired, or if a sync here retires it.
 */
async function reopen(
  { disk, identity, guard, writer }: StartDependencies,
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
    return { segment, seed, file, records, end, listedEnd, nameIsDurable: true };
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
