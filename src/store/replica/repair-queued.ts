/**
 * Works through the repair queue. An entry belongs to the node of its first volume that lacks a copy and is available.
 * Blocks with the fewest spare copies or fragments come first.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { eachBounded } from '../../base/async/promises.ts';
import { codeOfClass, isCodedClass, spaceFactor } from '../../base/erasure-code.ts';
import { isCopysetError, throwIfBug } from '../../base/errors.ts';
import type { VolumeId } from '../../base/ids.ts';
import type { RepairRecord } from '../catalog/records/repair-entry.ts';
import { dequeueRepair, mayBeGarbage, scanRepairsIn, updateRepair } from '../catalog/repair-queue.ts';
import type { Stored } from '../catalog/stored.ts';
import type { Kv } from '../kv/kv.ts';
import { type Copyset, copysetOf, copysetOfPartition, holdersOf } from '../layout/layout.ts';
import { seemsDecodable } from './coded/find-fragments.ts';
import { usualBlockBytes } from './coded/fragments.ts';
import { slotsNeeded } from './core/spare.ts';
import { wanted } from './core/wanted.ts';
import { cannotRepairNow, type OnUnit, type RepairContext, repairBlock, repairBounds } from './repair-block.ts';
import { withVolumeTimeout } from './volume-registry.ts';

export type RepairQueueContext = RepairContext & { readonly kv: Kv };

export type QueueOptions = CallOptions & {
  /** Whether this process fills the volume. By default, it fills all. */
  readonly isOwn?: ((id: VolumeId) => boolean) | undefined;
};

export type RepairQueueReport = {
  readonly repaired: number;
  readonly left: number;
  /** How many of the remaining blocks have no readable copy. They can be repaired only if a volume comes back. */
  readonly unreadable: number;
};

type QueuedRepair = {
  readonly entry: Stored<RepairRecord>;
  readonly target: VolumeId | undefined;
  /** How many more of its available copies or fragments the block can lose; at least 0. */
  readonly spare: number;
  /** The available volumes that lack the block. */
  readonly lacking: readonly VolumeId[];
  /** Whether the other volumes are too few to give the block. Only an attempt shows whether it is lost. */
  readonly mayBeLost: boolean;
};

/**
 * The entries of the queue that this process should repair now. A node skips the partitions in which it has no volume,
 * so the nodes of a large site do not all read the whole queue.
 */
export async function* ownRepairs(context: RepairQueueContext, options: QueueOptions): AsyncGenerator<QueuedRepair> {
  const { kv, layouts, registry } = context;
  const { isOwn = () => true, signal } = options;
  const mayBeOwn = (copyset: Copyset) => {
    const available = copyset.filter((id) => registry.isAvailable(id));
    return available.length === 0 || available.some(isOwn);
  };
  const isWanted = (partition: number) =>
    layouts.allCached().some((layout) => mayBeOwn(copysetOfPartition(layout, partition)));
  for await (const entry of scanRepairsIn(kv, isWanted, { signal })) {
    const { classId, name, volumes } = entry.record;
    const copyset = copysetOf(await layouts.current(classId, { signal }), name);
    const available = copyset.filter((id) => registry.isAvailable(id));
    const lacking = available.filter((id) => volumes.includes(id));
    const spare = available.length - lacking.length - slotsNeeded(classId);
    // Trying would only read the good copies again, for every block that was written while a volume was away.
    const isAwaited = (id: VolumeId) =>
      copyset.includes(id) && (spare >= 0 || isCodedClass(classId) || registry.get(id)?.isOnOtherNode === true);
    if (lacking.length === 0 && volumes.length > 0 && volumes.every(isAwaited)) continue;
    const target = lacking[0] ?? available[0];
    if (target === undefined || isOwn(target))
      yield { entry, target, spare: Math.max(0, spare), lacking, mayBeLost: spare < 0 };
  }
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
  const repair = async ({ entry, target, lacking, mayBeLost }: QueuedRepair) => {
    const startedMs = clock.monotonicMs();
    const need = { bytes: await bytesToWrite(context, entry.record, lacking, call), isRepair: true };
    using claim = await context.room.claimForPut(lacking, need, call);
    const waitsForRoom = lacking.length > 0 && claim.refused.length === lacking.length && !mayBeLost;
    const bytes = waitsForRoom ? undefined : await repairEntry(context, entry, call);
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
  await eachBounded(urgentFirst(context, options), { ...repairBounds, bytesOf: estimateMemory }, repair, call);
  return report;
}

/** An entry does not have the size of its block. A holder is asked for it only if the usual size would not fit. */
async function bytesToWrite(
  { room, layouts, registry, read }: RepairContext,
  { classId, name }: RepairRecord,
  lacking: readonly VolumeId[],
  call: CallOptions,
): Promise<number> {
  const usualBytes = usualBlockBytes / slotsNeeded(classId);
  if (!(await room.hasLessThan(lacking, usualBytes, call))) return usualBytes;
  for (const { address, holders } of wanted(await layouts.current(classId, call), name)) {
    for (const volume of holders.flatMap((id) => (registry.isOffline(id) ? [] : (registry.volume(id) ?? [])))) {
      const stat = await withVolumeTimeout(read.clock, call, (limit) => volume.stat(address, limit)).catch(throwIfBug);
      if (stat !== undefined) return stat.storedBytes;
    }
  }
  return usualBytes;
}

/** Reads the queue once for each number of spares that occurs, because it may be too long to be sorted in memory. */
async function* urgentFirst(context: RepairQueueContext, options: QueueOptions): AsyncGenerator<QueuedRepair> {
  for (let spare = 0; Number.isFinite(spare); ) {
    let next = Number.POSITIVE_INFINITY;
    for await (const queued of ownRepairs(context, options)) {
      if (queued.spare === spare) yield queued;
      else if (queued.spare > spare) next = Math.min(next, queued.spare);
    }
    spare = next;
  }
}

/** An entry does not have the size of its block, so this assumes the usual size, with all fragments. */
function estimateMemory({ entry }: QueuedRepair): number {
  const code = codeOfClass(entry.record.classId);
  return usualBlockBytes * (code === undefined ? 1 : spaceFactor(code));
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
