/**
 * What one process has observed about the speed of volumes and nodes. Reads use it to choose a copy, and
 * outliers.ts to find what stays slow. Callers pass in times of the monotonic clock.
 */

import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { KiB, MiB } from '../../../base/units.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { LatencyTracker } from './latency.ts';

/** A volume is slow if it takes more than this many times as long as its peers. HDFS uses the same factor. */
export const slowFactor = 3;

export type Timing = { readonly operation: 'read' | 'write'; readonly bytes: number; readonly ms: number };

/** Calls are compared only with calls of a similar size. These are the upper bounds of all classes but the last. */
const sizeClasses = [64 * KiB, 256 * KiB, MiB, 4 * MiB];

/** A number that is equal for calls whose durations can be compared. Reads of unknown size are a class of their own. */
function callClassOf(operation: Timing['operation'], bytes: number | undefined): number {
  if (bytes === undefined) return -1;
  const size = sizeClasses.findIndex((bound) => bytes <= bound);
  return 2 * (size < 0 ? sizeClasses.length : size) + (operation === 'read' ? 0 : 1);
}

/** The number of recent calls of each class that are kept for `takeMedians`. */
const maxTimings = 32;

/** The speed of one volume or node. */
export class Speed {
  readonly #reads = new Map<number, LatencyTracker>();
  readonly #timings = new Map<number, Timing[]>();
  #work = 0;

  /** The latency of reads of about this size. */
  reads(bytes: number | undefined): LatencyTracker {
    return this.#reads.getOrInsertComputed(callClassOf('read', bytes), () => new LatencyTracker());
  }

  addTiming(timing: Timing): void {
    const { operation, bytes } = timing;
    const timings = this.#timings.getOrInsertComputed(callClassOf(operation, bytes), () => []);
    if (timings.push(timing) > maxTimings) timings.shift();
    this.#work += 1 + bytes / MiB;
  }

  /** Returns the median call of each class that has at least `minCalls` new calls, and forgets those calls. */
  takeMedians(minCalls: number): Map<number, Timing> {
    const medians = new Map<number, Timing>();
    for (const [callClass, timings] of this.#timings) {
      if (timings.length < minCalls) continue;
      const sorted = timings.splice(0).sort((left, right) => left.ms - right.ms);
      medians.set(callClass, sorted[(sorted.length - 1) >> 1] as Timing);
    }
    return medians;
  }

  /** Returns the work since the last call. A call counts like one MiB, which takes a hard disk about as long. */
  takeWork(): number {
    const work = this.#work;
    this.#work = 0;
    return work;
  }
}

/** The number of different volumes that must be slow before their node counts as slow. */
const witnesses = 3;

/**
 * The speed of a node's volumes of one kind. Each call is recorded with the time of the fastest among the last three
 * volumes that were called. So one slow disk does not make its node slow, and three calls reveal a slow node however
 * many disks it has.
 */
export class NodeSpeed extends Speed {
  /** For each class of calls, the last duration by volume. The most recent volume comes last. */
  readonly #latest = new Map<number, Map<VolumeId, number>>();

  /** Adds a call, and returns the duration that counts for the node. */
  fastestWith(volume: VolumeId, callClass: number, ms: number): number {
    const latest = this.#latest.getOrInsertComputed(callClass, () => new BoundedMap(witnesses));
    latest.set(volume, ms);
    return Math.min(...latest.values());
  }
}

/** Combines the speed of a volume with that of its node. */
export class VolumeSpeed {
  readonly own = new Speed();
  /** Undefined for a store on one machine. */
  node: NodeSpeed | undefined;
  /** When the last read began. */
  askedAtMs = Number.NEGATIVE_INFINITY;
  /** The reads that are running, oldest first. */
  readonly running = new Set<{ readonly startedMs: number }>();
  readonly #id: VolumeId;
  #lastReadBytes: number | undefined;

  constructor(id: VolumeId) {
    this.#id = id;
  }

  /** The smoothed latency of reads of the size that was read last, or 0 before the first read. */
  get smoothedMs(): number {
    return this.own.reads(this.#lastReadBytes).smoothedMs;
  }

  /** How long a read of this size is expected to take, or 0 if that is unknown. */
  expectedMs(bytes: number | undefined, atMs: number): number {
    return Math.max(this.own.reads(bytes).expectedMs(atMs), this.node?.reads(bytes).expectedMs(atMs) ?? 0);
  }

  /** The 95th percentile for reads of this size. A volume that was not read yet has that of its node. */
  p95Ms(bytes: number | undefined): number | undefined {
    return this.own.reads(bytes).p95Ms ?? this.node?.reads(bytes).p95Ms;
  }

  /** How long the oldest running read has taken so far, or 0 if none is running. */
  longestRunningMs(atMs: number): number {
    return atMs - (this.running.values().next().value?.startedMs ?? atMs);
  }

  recordRead(bytes: number | undefined, ms: number, atMs: number): void {
    const nodeMs = this.#recordLatency(bytes, ms, atMs);
    if (bytes === undefined) return;
    this.own.addTiming({ operation: 'read', bytes, ms });
    this.node?.addTiming({ operation: 'read', bytes, ms: nodeMs });
  }

  /** Records a read that had not finished after `ms`. That is a lower bound, so it counts only if it is unexpected. */
  recordUnfinishedRead(bytes: number | undefined, ms: number, atMs: number): void {
    if (ms > this.expectedMs(bytes, atMs)) this.#recordLatency(bytes, ms, atMs);
  }

  recordWrite(bytes: number, ms: number): void {
    this.own.addTiming({ operation: 'write', bytes, ms });
    const nodeMs = this.node?.fastestWith(this.#id, callClassOf('write', bytes), ms) ?? ms;
    this.node?.addTiming({ operation: 'write', bytes, ms: nodeMs });
  }

  /** Returns the duration that counts for the node. */
  #recordLatency(bytes: number | undefined, ms: number, atMs: number): number {
    const nodeMs = this.node?.fastestWith(this.#id, callClassOf('read', bytes), ms) ?? ms;
    this.#lastReadBytes = bytes;
    this.own.reads(bytes).record(ms, atMs);
    this.node?.reads(bytes).record(nodeMs, atMs);
    return nodeMs;
  }
}

/** What a healthy hard disk may need for a call. Nothing counts as slow below that, however fast its peers are. */
function tolerableMs(bytes: number): number {
  return 30 + (10 * bytes) / MiB;
}

/** Whether a call took much longer than the same call took on other volumes. */
export function isSlow({ bytes, ms }: Pick<Timing, 'bytes' | 'ms'>, peersMs: number): boolean {
  return ms > slowFactor * peersMs && ms > tolerableMs(bytes);
}
