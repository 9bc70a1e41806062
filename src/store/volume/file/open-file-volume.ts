/** Creates and opens file volumes. Opening checks the identity, then locks the volume, and then loads its segments. */

import { type CallOptions, raceAbort, throwIfAborted } from '../../../base/async/abort.ts';
import type { Gather } from '../../../base/async/gather.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { BlockMemory } from '../../../base/memory/block-memory.ts';
import { MiB } from '../../../base/units.ts';
import { type BlockAddress, decodeAddress } from '../../../contracts/storage/block-address.ts';
import type { StoreId, VolumeId } from '../../../contracts/storage/ids.ts';
import { type LimitedDisk, limitDisk } from '../../disk/calls.ts';
import type { Disk, DiskLock, DiskSpace } from '../../disk/disk.ts';
import { readWholeFile, replaceFile } from '../../disk/disk.ts';
import {
  assertIdentity,
  decodeIdentity,
  encodeIdentity,
  type NewIdentity,
  newIdentity,
  type VolumeIdentity,
} from '../identity.ts';
import { LedgerLoader, type OnOpening } from '../segment/ledger.ts';
import { lowSpaceShare } from '../volume.ts';
import { type AppendLimits, AppendLog } from './append-log.ts';
import { type CompactionLimits, Compactor } from './compactor.ts';
import { FileVolume } from './file-volume.ts';
import { newGroupWriter, type SpanLimits } from './group-writer.ts';
import { VolumeGuard, volumeGone } from './guard.ts';
import { OpenSegments } from './open-segments.ts';
import { identityPath, lockPath, newIdentityPath, segmentPath, segmentsPath } from './paths.ts';
import { PositionFile } from './position-file.ts';
import { SegmentWatch } from './segment-watch.ts';
import { loadSegments } from './start.ts';

export type CreateFileVolume = NewIdentity & { readonly disk: Disk };

/**
 * Creates the volume durably. Rejects with `not_empty` unless the directory has only leftovers of an earlier attempt.
 */
export async function createFileVolume({ disk, ...given }: CreateFileVolume): Promise<VolumeIdentity> {
  await disk.makeDirectory('');
  await assertEmpty(disk);
  const lock = await disk.lock(lockPath);
  try {
    await assertEmpty(disk);
    await disk.makeDirectory(segmentsPath);
    const identity = newIdentity(given);
    await disk.syncDirectory('');
    await replaceFile(disk, identityPath, encodeIdentity(identity, 'copyset-volume'));
    return identity;
  } finally {
    await lock.release();
  }
}

/** The files that an empty directory may contain. They belong to the file system or to an interrupted creation. */
const harmless: readonly string[] = ['lost+found', lockPath, `${lockPath}-journal`, newIdentityPath, segmentsPath];

/** Rejects with `not_empty` unless a volume can be created on this disk. */
export async function assertEmpty(disk: Disk): Promise<void> {
  const names = await disk.list('');
  const segments = names.includes(segmentsPath) ? await disk.list(segmentsPath) : [];
  const others = [...names.filter((name) => !harmless.includes(name)), ...segments];
  if (others.length === 0) return;
  throw new CopysetError(
    'not_empty',
    `${disk.root} holds ${others.slice(0, 3).join(', ')}; choose an empty directory for a volume`,
  );
}

/**
 * Reads the identity. Rejects with `volume.gone` if it is missing, or with `format.damaged` or
 * `format.unknown_version`.
 */
export async function readVolumeIdentity(disk: Disk): Promise<VolumeIdentity> {
  const bytes = await readWholeFile(disk, identityPath);
  if (bytes === undefined) throw volumeGone(disk.root);
  return decodeIdentity(bytes, 'copyset-volume', disk.root);
}

export type FileVolumeLimits = AppendLimits &
  SpanLimits &
  CompactionLimits & {
    /**
     * The maximum number of parallel disk calls. Some are reserved for the log and the compactor; reads get the rest.
     */
    readonly maxInFlight: number;
    /** Limit for queued reads. */
    readonly maxWaiting: number;
    readonly maxOpenSegments: number;
  };

export type OpenFileVolume = {
  readonly disk: Disk;
  readonly storeId: StoreId;
  /** If this is set, opening a volume with another id fails with `volume.foreign`. */
  readonly volumeId?: VolumeId;
  readonly clock: Clock;
  readonly limits?: Partial<FileVolumeLimits>;
  /** Pool of read buffers; by default each read allocates memory. */
  readonly memory?: BlockMemory;
  /** Awaited before a group is written, so that writes that are about to arrive are covered by the same sync. */
  readonly gather?: Gather;
  /**
   * Rejects if the volume must not be taken. It runs before the lock is taken, and again before anything is written.
   */
  readonly admit?: () => Promise<void>;
  readonly onOpening?: OnOpening | undefined;
  /** Called when a scan or a compaction finds a damaged block. The volume keeps it. */
  readonly onDamage?: (address: BlockAddress) => void;
  /** Called for errors in the background. The volume stays in service. */
  readonly onProblem?: (error: CopysetError) => void;
};

/** Rejects with `volume.gone`, `volume.foreign`, `volume.locked`, `format.damaged` or `format.unknown_version`. */
export async function openFileVolume(options: OpenFileVolume, { signal }: CallOptions = {}): Promise<FileVolume> {
  throwIfAborted(signal);
  const onOpening: OnOpening = (records) => {
    throwIfAborted(signal);
    options.onOpening?.(records);
  };
  const opening = openVolume({ ...options, onOpening });
  try {
    return await raceAbort(opening, signal);
  } catch (error) {
    // If the caller aborted and the volume still opens later, close it again.
    opening.then((volume) => volume.close()).catch(() => undefined);
    throw error;
  }
}

async function openVolume(options: OpenFileVolume): Promise<FileVolume> {
  const { disk } = options;
  const identity = await readVolumeIdentity(disk);
  assertIdentity(identity, options, disk.root);
  await options.admit?.();
  const lock = await disk.lock(lockPath);
  try {
    await options.admit?.();
    return await openLocked(options, identity, lock);
  } catch (error) {
    await lock.release();
    throw error;
  }
}

async function openLocked(options: OpenFileVolume, identity: VolumeIdentity, lock: DiskLock): Promise<FileVolume> {
  const { clock } = options;
  const limits = { ...defaultLimits(await options.disk.space(), options.limits), ...options.limits };
  const [logDisk, compactionDisk, disk] = splitDiskCalls(options.disk, limits);
  const guard = await VolumeGuard.open(logDisk, clock);
  const writer = await newGroupWriter(logDisk, identityPath, { ...limits, clock });
  const positionFile = await PositionFile.open(compactionDisk, guard);
  const loader = new LedgerLoader(clock, options.onOpening);
  const { ledger, damaged, ...started } = await loadSegments({
    disk: logDisk,
    identity,
    guard,
    writer,
    positionFile,
    loader,
  });
  const segments = new OpenSegments(disk, limits.maxOpenSegments, segmentPath);
  const shared = { clock, identity, ledger, guard, writer, limits, positionFile };
  const log: AppendLog = new AppendLog({
    ...shared,
    ...started,
    disk: logDisk,
    gather: options.gather,
    onGroup: (availableBytes) => compactor.wake(availableBytes),
  });
  const { onDamage = () => undefined, onProblem = () => undefined } = options;
  for (const { address } of damaged) onDamage(decodeAddress(address));
  const compactor = new Compactor({ ...shared, disk: compactionDisk, segments, log, onDamage, onProblem });
  compactor.wake();
  const watch = new SegmentWatch({ ...shared, disk: compactionDisk, segments, log });
  const { reserveBytes } = limits;
  const { memory = new BlockMemory({ budgetBytes: 0 }) } = options;
  const canDirect = writer.direct;
  return new FileVolume({ ...shared, canDirect, disk, segments, log, compactor, watch, memory, lock, reserveBytes });
}

/**
 * Gives the log, the compactor and the reads separate limits on concurrent disk calls. A hung device then ties up only
 * a bounded number of threads, and reads never delay the log's next sync by using up its calls.
 */
function splitDiskCalls(disk: Disk, limits: FileVolumeLimits): [log: Disk, compaction: Disk, reads: LimitedDisk] {
  const { maxInFlight, maxSpansInFlight, maxWaiting } = limits;
  const log = { maxInFlight: maxSpansInFlight, maxWaiters: Number.POSITIVE_INFINITY };
  const compaction = { maxInFlight: 1, maxWaiters: Number.POSITIVE_INFINITY };
  const reads = { maxInFlight: Math.max(1, maxInFlight - maxSpansInFlight - 1), maxWaiters: maxWaiting };
  return [limitDisk(disk, log), limitDisk(disk, compaction), limitDisk(disk, reads)];
}

/** The defaults scale with the device, so that a segment and the space to compact it are a small part of its size. */
function defaultLimits({ totalBytes }: DiskSpace, given: Partial<FileVolumeLimits> = {}): FileVolumeLimits {
  const { segmentBytes = Math.min(256 * MiB, Math.floor(totalBytes / 64)) } = given;
  return {
    segmentBytes,
    headroomBytes: 2 * segmentBytes,
    reserveBytes: 2 * segmentBytes + Math.min(16 * MiB, Math.floor(totalBytes / 64)),
    maxGroupBytes: 32 * MiB,
    spanBytes: 2 * MiB,
    maxSpansInFlight: 4,
    checkpointBytes: Math.floor(segmentBytes / 8),
    maxQueuedJobs: 1024,
    maxQueuedBytes: 256 * MiB,
    maxGarbageShare: 0.5,
    minGarbageBytes: Math.floor(segmentBytes / 8),
    batchBytes: MiB,
    minTombstones: 2 ** 17,
    lowBytes: totalBytes * lowSpaceShare,
    tightBytes: 8 * segmentBytes,
    spareBytes: segmentBytes,
    bytesPerSecond: 64 * MiB,
    maxInFlight: 7,
    maxWaiting: 1024,
    maxOpenSegments: 64,
  };
}
