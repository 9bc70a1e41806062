/**
 * Works through the repair queue. An entry belongs to the node of its first volume that lacks a copy and is available.
 * Blocks with the fewest spare copies or fragments come first.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { allDone, eachBounded } from '../../base/async/promises.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { isCopysetError, throwIfBug } from '../../base/errors.ts';
import { partitionCount, partitionOf } from '../../contracts/storage/block-name.ts';
import { codeOfClass, fragmentCount, isCodedClass } from '../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import {
  dequeueRepair,
  isRepairKey,
  mayBeGarbage,
  type RepairRecord,
  repairCodec,
  scanRepairsIn,
  updateRepair,
} from '../catalog/repair-queue.ts';
import type { Stored } from '../catalog/stored.ts';
import type { Change, Kv } from '../kv/kv.ts';
import { withRetriedReads } from '../kv/retried-reads.ts';
import { type Copyset, copysetOf, copysetOfPartition, holdersOf } from '../layout/layout.ts';
import { seemsDecodable } from './coded/find-fragments.ts';
import { usualBlockBytes } from './coded/fragments.ts';
import { slotsNeeded } from './core/spare.ts';
import { wanted } from './core/wanted.ts';
import { maxShortQueue, type QueueGroup, type QueueSummary } from './queue-summary.ts';
import { cannotRepairNow, type OnUnit, type RepairContext, repairBlock, repairBounds } from './repair-block.ts';
import { withVolumeTimeout } from './volume-registry.ts';

export type RepairQueueContext = RepairContext & { readonly kv: Kv; readonly queue: QueueSummary };

export type QueueOptions = CallOptions & {
  /** Whether this process fills the volume. By default, it fills all. */
  readonly isOwn?: ((id: VolumeId) => boolean) | undefined;
  /**
   * The number of parts of the queue that are repaired at the same time. Adjacent entries are in one partition, so a
   * single lane would keep only one disk busy.
   */
  readonly lanes?: number;
  /** Raises the limit on the memory for blocks. */
  readonly memoryBytes?: number;
};

/** Selects entries by their partition and their number of spares. */
type Selection = QueueOptions & {
  readonly isInLane?: (partition: number) => boolean;
  readonly isDue?: (spare: number) => boolean;
};

export type RepairQueueReport = {
  readonly repaired: number;
  readonly left: number;
  /** How many of the remaining blocks have no readable copy. They can be repaired only if a volume comes back. */
  readonly unreadable: number;
};

type QueuedRepair = RepairPlan & { readonly entry: Stored<RepairRecord> };

type RepairPlan = {
  readonly target: VolumeId | undefined;
  /** How many more of its available copies or fragments the block can lose; at least 0. */
  readonly spare: number;
  /** The available volumes that lack the block. */
  readonly lacking: readonly VolumeId[];
  /** Whether the other volumes are too few to give the block. Only an attempt shows whether it is lost. */
  readonly mayBeLost: boolean;
};

/** A node with fewer partitions reads those, because the whole queue and the site's change log would cost more. */
const minPartitionsForSummary = partitionCount / 2;

/**
 * The entries of the queue that this process should repair now. A node skips the partitions in which it has no volume,
 * so the nodes of a large site do not all read the whole queue. The summary of a long queue lets it also skip those in
 * which it can do nothing.
 */
export async function* ownRepairs(context: RepairQueueContext, options: Selection): AsyncGenerator<QueuedRepair> {
  const { kv, layouts, registry, queue } = context;
  const { isOwn = () => true, isInLane = () => true, signal } = options;
  const mayBeOwn = (copyset: Copyset) => {
    const available = copyset.filter((id) => registry.isAvailable(id));
    return available.length === 0 || available.some(isOwn);
  };
  const isHeld = (partition: number) =>
    layouts.allCached().some((layout) => mayBeOwn(copysetOfPartition(layout, partition)));
  const withWork = await partitionsWithWork(context, options);
  const isWanted = (partition: number) => isInLane(partition) && (withWork?.has(partition) ?? isHeld(partition));
  let seen = 0;
  // After a failure, the next round reads a short queue sooner than a retry would.
  const retried = withRetriedReads(kv, context.read.clock);
  const range: Kv['range'] = (query, call) => (seen < maxShortQueue ? kv : retried).range(query, call);
  for await (const entry of scanRepairsIn({ ...retried, range }, isWanted, { signal })) {
    if (++seen === maxShortQueue && [...Array(partitionCount).keys()].filter(isHeld).length >= minPartitionsForSummary)
      queue.keep();
    const { classId, name, volumes } = entry.record;
    const plan = await planRepair(context, { classId, volumes, partition: partitionOf(name) }, options);
    if (plan !== undefined) yield { entry, ...plan };
  }
}

/** Returns undefined unless there is a summary that covers the whole queue. */
async function partitionsWithWork(context: RepairQueueContext, options: Selection): Promise<Set<number> | undefined> {
  if (!context.queue.isKept) return undefined;
  const { groups, backlog } = await context.queue.read(options);
  if (backlog !== undefined) return undefined;
  const partitions = new Set<number>();
  for (const group of groups) if (await planRepair(context, group, options)) partitions.add(group.partition);
  return partitions;
}

/** Returns undefined if this process has nothing to do for such entries now. */
async function planRepair(
  { layouts, registry }: RepairContext,
  { classId, partition, volumes }: Omit<QueueGroup, 'blocks'>,
  { isOwn, isInLane, isDue, signal }: Selection,
): Promise<RepairPlan | undefined> {
  if (isInLane?.(partition) === false) return undefined;
  const copyset = copysetOfPartition(await layouts.current(classId, { signal }), partition);
  const available = copyset.filter((id) => registry.isAvailable(id));
  const lacking = available.filter((id) => volumes.includes(id));
  const spare = available.length - lacking.length - slotsNeeded(classId);
  // Trying would only read the good copies again, for every block that was written while a volume was away.
  const isAwaited = (id: VolumeId) =>
    copyset.includes(id) && (spare >= 0 || isCodedClass(classId) || registry.get(id)?.isOnOtherNode === true);
  if (lacking.length === 0 && volumes.length > 0 && volumes.every(isAwaited)) return undefined;
  const target = lacking[0] ?? available[0];
  if (target !== undefined && isOwn?.(target) === false) return undefined;
  const plan = { target, spare: Math.max(0, spare), lacking, mayBeLost: spare < 0 };
  return isDue?.(plan.spare) === false ? undefined : plan;
}

/** Whether these commits queue a block that has no spare, and that this process can repair now. */
export async function queuesUrgentRepair(context: RepairContext, changes: readonly Change[], options: QueueOptions) {
  const full = new Set(context.spaceGuard.shortages.map(({ volume }) => volume));
  for (const { value } of changes.flatMap(({ puts }) => puts.filter(({ key }) => isRepairKey(key)))) {
    const { classId, name, volumes } = repairCodec.decode(value);
    const plan = await planRepair(context, { classId, volumes, partition: partitionOf(name) }, options);
    if (plan?.spare === 0 && !plan.mayBeLost && plan.lacking.some((id) => !full.has(id))) return true;
  }
  return false;
}

/** Makes one pass over this process's entries. Blocks that cannot be repaired now stay in the queue. */
export async function processRepairQueue(
  context: RepairQueueContext,
  onUnit: OnUnit,
  options: QueueOptions = {},
): Promise<RepairQueueReport> {
  const { clock } = context.read;
  const call = { signal: options.signal };
  const report = { repaired: 0, left: 0, unreadable: 0 };
  const maxBytes = Math.max(repairBounds.maxBytes, options.memoryBytes ?? 0);
  const memory = new Semaphore('memory for repairs', maxBytes, Number.MAX_SAFE_INTEGER);
  const repair = async ({ entry, target, lacking, mayBeLost }: QueuedRepair) => {
    const { classId } = entry.record;
    // With several lanes, the usual size would leave no memory for most of them, however small the blocks are.
    const storedBytes = (options.lanes ?? 1) > 1 ? await askSize(context, entry.record, call) : usualSize(classId);
    using _ = await memory.acquire(Math.min(maxBytes, estimateMemory(classId, storedBytes)), call);
    const startedMs = clock.monotonicMs();
    const need = { bytes: await bytesToWrite(context, entry.record, lacking, call), isRepair: true };
    using claim = await context.spaceGuard.claimForPut(lacking, need, call);
    const waitsForSpace = lacking.length > 0 && claim.refused.length === lacking.length && !mayBeLost;
    const bytes = waitsForSpace ? undefined : await repairEntry(context, entry, call);
    const ok = typeof bytes === 'number';
    report[ok ? 'repaired' : 'left'] += 1;
    if (bytes === 'unreadable') report.unreadable += 1;
    await onUnit({
      bytes: ok ? bytes : 0,
      ok,
      tookMs: clock.monotonicMs() - startedMs,
      ...(target !== undefined && { volume: target }),
      ...(bytes === 'unreadable' && { unreadable: entry.record }),
    });
  };
  await urgentFirst(context, repair, options);
  return report;
}

/** An entry does not have the size of its block. A holder is asked for it only if the usual size would not fit. */
async function bytesToWrite(
  context: RepairContext,
  record: RepairRecord,
  lacking: readonly VolumeId[],
  call: CallOptions,
): Promise<number> {
  const usualBytes = usualSize(record.classId);
  return (await context.spaceGuard.hasLessThan(lacking, usualBytes, call))
    ? askSize(context, record, call)
    : usualBytes;
}

function usualSize(classId: number): number {
  return usualBlockBytes / slotsNeeded(classId);
}

/** Returns the size of one copy or fragment. */
async function askSize(
  { layouts, registry, read }: RepairContext,
  { classId, name }: RepairRecord,
  call: CallOptions,
): Promise<number> {
  for (const { address, holders } of wanted(await layouts.current(classId, call), name)) {
    for (const volume of holders.flatMap((id) => (registry.isOffline(id) ? [] : (registry.volume(id) ?? [])))) {
      const stat = await withVolumeTimeout(read.clock, call, (limit) => volume.stat(address, limit)).catch(throwIfBug);
      if (stat !== undefined) return stat.storedBytes;
    }
  }
  return usualSize(classId);
}

/** Reads the queue once for each number of spares that occurs, because it may be too long to be sorted in memory. */
async function urgentFirst(
  context: RepairQueueContext,
  repair: (queued: QueuedRepair) => Promise<void>,
  options: QueueOptions,
): Promise<void> {
  const { lanes = 1, signal } = options;
  const bounds = { ...repairBounds, bytesOf: () => 0 };
  for (let spare = 0; Number.isFinite(spare);) {
    let next = Number.POSITIVE_INFINITY;
    const isDue = (found: number) => {
      if (found > spare) next = Math.min(next, found);
      return found === spare;
    };
    const running = Array.from({ length: lanes }, (_, lane) => {
      const isInLane = (partition: number) => Math.floor((partition * lanes) / partitionCount) === lane;
      return eachBounded(ownRepairs(context, { ...options, isInLane, isDue }), bounds, repair, { signal });
    });
    await allDone(running);
    spare = next;
  }
}

/** The repair of a coded block holds all its fragments. */
function estimateMemory(classId: number, storedBytes: number): number {
  const code = codeOfClass(classId);
  return Math.ceil(storedBytes * (code === undefined ? 1 : fragmentCount(code)));
}

/**
 * Repairs one queued block and returns the number of bytes written. If the block stays in the queue, the result is
 * 'unreadable' when it has no readable copy, and undefined otherwise.
 */
async function repairEntry(
  context: RepairQueueContext,
  entry: Stored<RepairRecord>,
  options: CallOptions,
): Promise<number | 'unreadable' | undefined> {
  const address = { name: entry.record.name, classId: entry.record.classId, fragment: 0 };
  // The full check would read the remains of an aborted PUT in every pass, and fence them against the collector.
  if (mayBeGarbage(entry.record) && !(await seemsDecodable(context.read, address, options))) return 'unreadable';
  try {
    // The entry may be about a newer copyset than the cached one, and the move to it may have passed the block already.
    const layout = await context.layouts.refresh(address.classId, options);
    const { unrepaired, unchecked, bytes } = await repairBlock(context, address, { ...options, verify: true });
    if (unrepaired.length === 0) return (await dequeueRepair(context.kv, entry, options)) ? bytes : undefined;
    const copyset = copysetOf(layout, address.name);
    const isLacking = (id: VolumeId) =>
      copyset.includes(id) && !unchecked.includes(id) ? unrepaired.includes(id) : entry.record.volumes.includes(id);
    const lacking = holdersOf(layout, address.name).filter(isLacking);
    // A block that was read waits for the volumes that did not answer, so that it is not read in every pass.
    const volumes = lacking.length === 0 ? unchecked : lacking;
    // If the layout has changed during the repair, the result is about other volumes.
    if (context.layouts.known(address.classId) === layout) await updateRepair(context.kv, entry, volumes, options);
    return undefined;
  } catch (error) {
    if (isCopysetError(error, 'block.unavailable')) return 'unreadable';
    if (cannotRepairNow(error)) return undefined;
    throw error;
  }
}
