/**
 * The jobs that wait for the append log. This file decides which jobs have enough space, which jobs are committed
 * together with one write and one sync, and where their frames go in the segment.
 */

import { alignUp, shortLivedBytes } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { blockPageOffset, pageOffsetOf } from '../../../base/memory/aligned-memory.ts';
import { type BlockAddress, encodeAddress } from '../../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { Disk } from '../../disk/disk.ts';
import {
  encodeFrameHeader,
  type Frame,
  alignBytes as frameAlignBytes,
  frameBytesOf,
  frameHeaderBytes,
} from '../segment/format.ts';
import { type SealedBlock, toStoredForm } from '../stored-form.ts';

/**
 * A `move` is a live frame that a compaction copies. Its `stored` has the block's bytes and is empty for a tombstone.
 */
export type JobContent =
  | { readonly kind: 'put'; readonly block: SealedBlock }
  | { readonly kind: 'delete'; readonly address: BlockAddress }
  | { readonly kind: 'move'; readonly from: Frame; readonly stored: Uint8Array };

/** A waiting write. */
export type Job = {
  readonly content: JobContent;
  /** The put only takes the time of a write; see decoy-file.ts. */
  readonly isDecoy?: boolean;
  /** The encoded address of the block. */
  readonly address: Uint8Array;
  readonly storedBytes: number;
  readonly frameBytes: number;
  readonly done: PromiseWithResolvers<void>;
};

export function newJob(content: JobContent): Job {
  const { address, storedBytes } = sizeOf(content);
  return { content, address, storedBytes, frameBytes: frameBytesOf({ storedBytes }), done: Promise.withResolvers() };
}

function sizeOf(content: JobContent): { readonly address: Uint8Array; readonly storedBytes: number } {
  if (content.kind === 'move') return content.from;
  if (content.kind === 'delete') return { address: encodeAddress(content.address), storedBytes: 0 };
  return { address: content.block.encodedAddress, storedBytes: content.block.storedBytes };
}

/** Frames of at least this size are written without waiting for more jobs, which would leave the device idle. */
export const largeFrameBytes = 256 * 1024;

export type GroupLimits = {
  /** `leftBytes` is the space left in the active segment, and `emptyBytes` is the space in a new segment. */
  readonly leftBytes: number;
  readonly emptyBytes: number;
  readonly maxGroupBytes: number;
  /** The alignment of large frames, which lets their content be written without copying. */
  readonly alignBytes: number;
};

/** Removes jobs from the start of the queue: at least one, and no more than fit into the segment or a new one. */
export function takeGroup(queue: Job[], { leftBytes, emptyBytes, maxGroupBytes, alignBytes }: GroupLimits): Job[] {
  let [bytes, count] = [0, 0];
  let maxBytes = 0;
  for (const job of queue) {
    bytes += maxBytesOf(job, alignBytes);
    if (count === 0) maxBytes = Math.min(maxGroupBytes, bytes <= leftBytes ? leftBytes : emptyBytes);
    else if (bytes > maxBytes) break;
    count++;
  }
  return queue.splice(0, count);
}

/** The space that the jobs need at most. */
export function groupBytes(jobs: readonly Job[], alignBytes: number): number {
  let bytes = 0;
  for (const job of jobs) bytes += maxBytesOf(job, alignBytes);
  return bytes;
}

function maxBytesOf({ frameBytes }: Job, alignBytes: number): number {
  return frameBytes < largeFrameBytes ? frameBytes : frameBytes + alignBytes;
}

/**
 * Assigns a frame to each job, starting at the position and sequence number in `at`. A moved frame keeps its sequence
 * number and write time.
 */
export function placeGroup(
  jobs: readonly Job[],
  at: Pick<Frame, 'segment' | 'position' | 'sequence' | 'writtenAtMs'>,
  alignBytes: number,
): Frame[] {
  const { segment, sequence, writtenAtMs } = at;
  let end = at.position;
  return jobs.map(({ content, address, storedBytes, frameBytes }, index) => {
    const position = frameBytes < largeFrameBytes ? end : alignedPosition(end, content, alignBytes);
    end = position + frameBytes;
    if (content.kind === 'move') return { ...content.from, segment, position };
    const kind = content.kind === 'put' ? 'put' : 'tombstone';
    return { kind, address, segment, position, storedBytes, sequence: sequence + index, writtenAtMs };
  });
}

/**
 * Returns the first position from `end` on at which a large frame can be written without copying. A fragment can start
 * anywhere within its block's memory, so the position follows from that memory.
 */
function alignedPosition(end: number, content: JobContent, alignBytes: number): number {
  const bytes = content.kind === 'put' ? content.block.payload[0] : undefined;
  // The address of other memory is random, and a simulation must be repeatable.
  const offset = bytes?.buffer instanceof SharedArrayBuffer ? pageOffsetOf(bytes) : undefined;
  const shift = offset !== undefined && offset % frameAlignBytes === 0 ? offset - blockPageOffset : 0;
  return alignUp(end - shift, alignBytes) + shift;
}

/** Encodes the group that starts at `position`. `seed` is the initial value of the segment's checksums. */
export function encodeGroup(
  jobs: readonly Job[],
  frames: readonly Frame[],
  { position, seed, volumeId }: { readonly position: number; readonly seed: number; readonly volumeId: VolumeId },
): Uint8Array[] {
  const pieces: Uint8Array[] = [];
  let end = position;
  for (const [at, { content, frameBytes, storedBytes }] of jobs.entries()) {
    const frame = frames[at] as Frame;
    if (frame.position > end) pieces.push(new Uint8Array(frame.position - end));
    end = frame.position + frameBytes;
    const padding = shortLivedBytes(frameBytes - frameHeaderBytes - storedBytes);
    pieces.push(encodeFrameHeader(frame, seed), ...storedPieces(content, volumeId), padding);
  }
  return pieces;
}

function storedPieces(content: JobContent, volumeId: VolumeId): readonly Uint8Array[] {
  if (content.kind === 'put') return toStoredForm(content.block, volumeId);
  return content.kind === 'move' ? [content.stored] : [];
}

export type FreeSpaceOptions = {
  readonly disk: Disk;
  readonly clock: Clock;
  /** With less free space than this, the device is asked every time. */
  readonly plentyBytes: number;
  /** How long a measurement stays valid. It expires because other programs may write to the same device. */
  readonly maxAgeMs: number;
};

/**
 * Estimates the free space, to avoid asking the device before each group. If plenty of space was free recently, that
 * value minus the bytes written since then is good enough. If the device fills up faster, the write simply fails.
 */
export class FreeSpace {
  readonly #options: FreeSpaceOptions;
  #freeBytes = 0;
  #askedAtMs = Number.NEGATIVE_INFINITY;

  constructor(options: FreeSpaceOptions) {
    this.#options = options;
  }

  /** The estimated free space, or undefined if the device must be asked. */
  get estimatedBytes(): number | undefined {
    const { clock, plentyBytes, maxAgeMs } = this.#options;
    const isGood = this.#freeBytes >= plentyBytes && clock.monotonicMs() - this.#askedAtMs < maxAgeMs;
    return isGood ? this.#freeBytes : undefined;
  }

  async ask(): Promise<number> {
    const { disk, clock } = this.#options;
    this.#askedAtMs = clock.monotonicMs();
    this.#freeBytes = (await disk.space()).freeBytes;
    return this.#freeBytes;
  }

  wrote(bytes: number): void {
    this.#freeBytes -= bytes;
  }

  /** Discards the estimate. Call this after a failed write. */
  forget(): void {
    this.#freeBytes = 0;
  }
}

export type ReserveLimits = {
  /** Free space that puts must leave. */
  readonly reserveBytes: number;
  /** The free space that tombstones must leave. It is less than `reserveBytes`. */
  readonly headroomBytes: number;
};

export type AdmittedJobs = {
  readonly written: readonly Job[];
  /** The puts and deletes for which there is not enough space. */
  readonly surplus: readonly Job[];
  /** Space that is left for puts. */
  readonly availableBytes: number;
};

/**
 * Decides which jobs may use the free space, so that a full volume can recover by itself. Puts are rejected first,
 * while there is still space for tombstones. Tombstones are rejected next, while there is still space for a compaction.
 * From then on, deletes take effect only in memory. A crash can bring their blocks back as garbage, but compaction
 * continues and frees space.
 */
export function admitJobs(jobs: readonly Job[], freeBytes: number, limits: ReserveLimits): AdmittedJobs {
  const [written, surplus]: [Job[], Job[]] = [[], []];
  const keptBytes = { put: limits.reserveBytes, delete: limits.headroomBytes, move: Number.NEGATIVE_INFINITY };
  let leftBytes = freeBytes;
  let isFull = false;
  for (const job of jobs) {
    const { kind } = job.content;
    const fits = leftBytes - job.frameBytes >= keptBytes[kind];
    if (fits) leftBytes -= job.frameBytes;
    else isFull ||= kind === 'put';
    (fits ? written : surplus).push(job);
  }
  return { written, surplus, availableBytes: isFull ? 0 : leftBytes - limits.reserveBytes };
}
