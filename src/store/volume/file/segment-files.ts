/**
 * Creates segments, either as new files or by reusing the files of deleted segments. Overwriting a file costs the
 * device and the file system less than half as much as writing to new space, because nothing is allocated and a sync
 * only has to flush data. Some files are therefore kept as spares while the device has plenty of free space. The old
 * frames in a reused file are ignored, because their checksums include the old segment number and a new segment always
 * has a higher number.
 */
import type { Clock } from '../../../base/clock.ts';
import { isCopysetError } from '../../../base/errors.ts';
import type { Disk, DiskFile } from '../../disk/disk.ts';
import type { VolumeIdentity } from '../identity.ts';
import { encodeSegmentHeader } from '../segment/format.ts';
import type { GroupWriter } from './group-writer.ts';
import type { VolumeGuard } from './guard.ts';
import { segmentPath, segmentsPath } from './paths.ts';

export type Spare = { readonly path: string; readonly bytes: number };

export type SpareLimits = {
  readonly maxSpareSegments: number;
  /** The maximum size of all spare files as a fraction of the live data, so that most freed space is given back. */
  readonly maxSpareShare: number;
  /** With less free space than this, no spare files are kept. */
  readonly spareRoomBytes: number;
};

export type SpareSegmentsOptions = {
  readonly disk: Disk;
  /**
   * Whether segments are written with direct I/O. Files are reused only in that case, because a buffered overwrite
   * would change bytes in the page cache that may still be on their way to a client.
   */
  readonly isDirect: boolean;
  readonly limits: SpareLimits;
  /** The spare files that an earlier process left behind. */
  readonly found: readonly Spare[];
};

export class SpareSegments {
  readonly #options: SpareSegmentsOptions;
  readonly #all: Set<Spare>;
  /** Spare files without readers. */
  readonly #ready: Spare[];
  #isRoomy = false;

  constructor(options: SpareSegmentsOptions) {
    this.#options = options;
    this.#all = new Set(options.found);
    this.#ready = [...options.found];
  }

  /** Space that the spare files occupy. */
  get bytes(): number {
    return this.#all.values().reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** Whether to keep another spare file of size `bytes`, given that the volume has `neededBytes` of live data. */
  keeps(bytes: number, neededBytes: number): boolean {
    const { isDirect, limits } = this.#options;
    const fits = this.#all.size < limits.maxSpareSegments && this.bytes + bytes <= neededBytes * limits.maxSpareShare;
    return isDirect && this.#isRoomy && fits;
  }

  /** Adds a spare file. It can be reused once `unread` resolves, which means that its last reader has finished. */
  add(spare: Spare, unread: Promise<void>): void {
    this.#all.add(spare);
    void unread.then(() => this.#ready.push(spare));
  }

  /** Takes a spare file; the caller owns it. */
  take(): Spare | undefined {
    const spare = this.#ready.pop();
    if (spare !== undefined) this.#all.delete(spare);
    return spare;
  }

  /** Deletes all spare files if the disk is low on space. Returns true if any space was freed. */
  async fit(freeBytes: number): Promise<boolean> {
    const { isDirect, limits } = this.#options;
    this.#isRoomy = freeBytes >= limits.spareRoomBytes;
    if ((isDirect && this.#isRoomy) || this.#ready.length === 0) return false;
    await this.trim(0);
    return true;
  }

  /** Deletes spare files until they are within the limit for a volume with `neededBytes` of live data. */
  async trim(neededBytes: number): Promise<void> {
    const { disk, limits } = this.#options;
    while (this.bytes > neededBytes * limits.maxSpareShare) {
      const spare = this.take();
      if (spare === undefined) return;
      await disk.remove(spare.path);
    }
  }
}

export type BeginParts = {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly identity: VolumeIdentity;
  readonly guard: VolumeGuard;
  readonly writer: GroupWriter;
  readonly spares: SpareSegments;
};

export type BegunSegment = {
  readonly file: DiskFile;
  /** The size up to which the file already has disk space allocated. */
  readonly preparedBytes: number;
  readonly nameIsDurable: boolean;
};

/**
 * Creates a segment, and leaves nothing behind on failure. A reused file gets its new header and name durably before
 * its first frame is written. After a crash, a spare file therefore never contains a frame that a later segment could
 * accept as its own.
 */
export async function beginSegment(parts: BeginParts, segment: number): Promise<BegunSegment> {
  await parts.guard.check(parts.disk);
  const spare = parts.spares.take();
  const reused = spare === undefined ? undefined : await reuse(parts, spare, segment);
  return reused ?? create(parts, segment);
}

async function create(parts: BeginParts, segment: number): Promise<BegunSegment> {
  const { disk, writer } = parts;
  const file = await disk.open(segmentPath(segment), 'create-new', { direct: writer.direct });
  try {
    await writeHeader(parts, file, segment);
    await recordInode(parts, segment);
  } catch (error) {
    await discard(disk, file, [segmentPath(segment)]);
    throw error;
  }
  return { file, preparedBytes: 0, nameIsDurable: false };
}

/** Turns a spare file into a segment. Returns undefined if the spare file has been deleted. */
async function reuse(parts: BeginParts, spare: Spare, segment: number): Promise<BegunSegment | undefined> {
  const { disk, guard } = parts;
  const file = await openSpare(parts, spare);
  if (file === undefined) return undefined;
  try {
    await writeHeader(parts, file, segment);
    await file.sync().catch(guard.syncFailed);
    await disk.rename(spare.path, segmentPath(segment));
    await disk.syncDirectory(segmentsPath).catch(guard.syncFailed);
    await recordInode(parts, segment);
  } catch (error) {
    await discard(disk, file, [spare.path, segmentPath(segment)]);
    throw error;
  }
  return { file, preparedBytes: spare.bytes, nameIsDurable: true };
}

async function openSpare({ disk, writer }: BeginParts, { path }: Spare): Promise<DiskFile | undefined> {
  try {
    return await disk.open(path, 'write', { direct: writer.direct });
  } catch (error) {
    if (isCopysetError(error, 'disk.not_found')) return undefined;
    throw error;
  }
}

async function writeHeader({ clock, identity, writer }: BeginParts, file: DiskFile, segment: number): Promise<void> {
  const createdAtMs = Math.floor(clock.wallMs());
  await writer.write(file, [encodeSegmentHeader({ ...identity, segment, createdAtMs })], 0);
}

async function recordInode({ disk, guard }: BeginParts, segment: number): Promise<void> {
  guard.expect(segment, (await disk.stat(segmentPath(segment)))?.identity ?? '');
}

/** Cleans up after a failed creation. A file that cannot be deleted is harmless, because it contains no frames. */
async function discard(disk: Disk, file: DiskFile, paths: readonly string[]): Promise<void> {
  await Promise.allSettled([file.close(), ...paths.map((path) => disk.remove(path))]);
}
