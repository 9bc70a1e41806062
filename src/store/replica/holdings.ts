/** Finds out which copies and fragments exist now, so that core/may-fail.ts can say what may fail. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { ClassId } from '../../base/block-address.ts';
import { partitionOf } from '../../base/block-name.ts';
import type { VolumeId } from '../../base/ids.ts';
import { getOrCreate } from '../../base/memoize.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import { allVolumePositions, isDistrusted, volumePositionCodec } from '../catalog/records/volume-position.ts';
import { mayBeGarbage, scanRepairQueue } from '../catalog/repair-queue.ts';
import { scanRecords } from '../catalog/stored.ts';
import type { Kv } from '../kv/kv.ts';
import type { ClassLayout } from '../layout/layout.ts';
import type { Gap, Holdings } from './core/may-fail.ts';
import type { ReplicaState } from './readability.ts';

/** Returns the holdings of all classes, including those that no bucket uses. Nothing is cached. */
export async function readHoldings({ registry, layouts, repair }: ReplicaState, call: CallOptions): Promise<Holdings> {
  // The queue is read after these two, because a comparison or a move adds its findings there before it ends.
  const distrusted = await readDistrusted(repair.kv, call);
  const current = await layouts.refreshAll(call);
  const queued = await readQueue(repair.kv, call);
  // A volume may have been restored from an old copy while the queue was read.
  const uncompared = distrusted.union(await readDistrusted(repair.kv, call));
  const holding = registry.holding().map(({ entry }) => entry.id);
  const trusted = new Set(holding.filter((id) => registry.isAvailable(id) && !uncompared.has(id)));
  return { volumes: registry.all().map(({ entry }) => entry), layouts: current, queued, trusted };
}

/** Returns the volumes that may lack more blocks than the repair queue says. */
export async function readDistrusted(kv: Kv, call: CallOptions): Promise<Set<VolumeId>> {
  const distrusted = new Set<VolumeId>();
  for await (const { record } of scanRecords(kv, volumePositionCodec, allVolumePositions, call))
    if (isDistrusted(record)) distrusted.add(record.volume);
  return distrusted;
}

/** Updates the holdings with the volumes and layouts that a commit expects, so that it sees concurrent changes. */
export function atCommit(
  holdings: Holdings,
  volumes: readonly VolumeEntry[],
  layouts: readonly ClassLayout[],
): Holdings {
  const holding = volumes.flatMap(({ id, state }) => (state === 'active' || state === 'draining' ? id : []));
  return { ...holdings, volumes, layouts, trusted: holdings.trusted.intersection(new Set(holding)) };
}

/**
 * Reads the whole repair queue. A sample would not do, because a single block that was written while a node was down
 * decides whether another node may stop. Blocks of one partition that lack the same volumes share one gap.
 */
async function readQueue(kv: Kv, call: CallOptions): Promise<Holdings['queued']> {
  const found = new Map<ClassId, { blocks: number; gaps: Gap[] }>();
  const seen = new Set<string>();
  for await (const { record } of scanRepairQueue(kv, call)) {
    const { classId, name, volumes: lacking } = record;
    // The search for lost objects reports a block that cannot be decoded, if an object refers to it.
    if (mayBeGarbage(record)) continue;
    const ofClass = getOrCreate(found, classId, () => ({ blocks: 0, gaps: [] }));
    ofClass.blocks += 1;
    const key = `${classId} ${partitionOf(name)} ${lacking.toSorted().join()}`;
    if (!seen.has(key)) ofClass.gaps.push({ partition: partitionOf(name), lacking });
    seen.add(key);
  }
  return found;
}
