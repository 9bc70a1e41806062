/** Works out what would happen if some volumes left the layouts together, and whether the store can do without them. */

import type { CallOptions } from '../../base/async/abort.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { readPlacement } from '../catalog/placement.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import { bucketsByClass } from '../catalog/used-classes.ts';
import { type ClassLayout, copysetOfPartition } from '../layout/layout.ts';
import { type PlanOptions, previewLayouts } from '../replica/change-volumes.ts';
import { estimateSizes, type PartitionSize } from '../replica/partition-sizes.ts';
import { withVolumeTimeout } from '../replica/volume-registry.ts';
import type { Storage } from '../startup/storage.ts';

export type RemovalPlan = {
  /** The layouts that buckets use, as they would be afterwards. */
  readonly layouts: readonly ClassLayout[];
  /** What each remaining volume would receive, including the moves that are running already. */
  readonly incoming: ReadonlyMap<VolumeId, PartitionSize>;
  /** The volumes that lack the space for that. */
  readonly overfull: readonly VolumeId[];
};

/** A repair may fill only this part of a volume's free space, so that clients can still write afterwards. */
const usableShare = 0.9;

/** With `returns`, it plans the opposite: the volumes are being drained, and are used again. */
export async function planRemoval(
  storage: Storage,
  ids: readonly VolumeId[],
  { returns, planner, ...call }: PlanOptions & { readonly returns?: boolean | undefined },
): Promise<RemovalPlan> {
  const { registry, repair } = storage;
  const before = await readPlacement(repair.kv, call);
  const leaving = before.volumes.flatMap(({ record }): VolumeEntry[] =>
    ids.includes(record.id) ? [{ ...record, state: returns === true ? 'active' : 'draining' }] : [],
  );
  const planned = await previewLayouts(before, leaving, { ...call, planner });
  const sizes = await estimateSizes(repair.inventory, call);
  const incoming = new Map<VolumeId, { blocks: number; bytes: number }>();
  for (const layout of planned) {
    const now = before.layouts.find(({ record }) => record.classId === layout.classId)?.record ?? layout;
    for (const partition of layout.moving.keys()) {
      const holders = now.moving.get(partition) ?? copysetOfPartition(now, partition);
      const { blocks, bytes } = sizes(layout.classId, partition);
      for (const id of copysetOfPartition(layout, partition).filter((each) => blocks > 0 && !holders.includes(each))) {
        const sum = incoming.getOrInsertComputed(id, () => ({ blocks: 0, bytes: 0 }));
        sum.blocks = sum.blocks + blocks;
        sum.bytes = sum.bytes + bytes;
      }
    }
  }
  const lacksSpace = async ([id, { bytes }]: [VolumeId, PartitionSize]) => {
    const volume = registry.isAvailable(id) ? registry.volume(id) : undefined;
    const usage = volume && (await withVolumeTimeout(repair.clock, call, (limit) => volume.usage(limit)));
    return usage !== undefined && bytes > usableShare * usage.freeBytes ? id : [];
  };
  const overfull = (await Promise.all([...incoming].map(lacksSpace))).flat();
  const used = await classesInUse(storage, call);
  return { layouts: planned.filter(({ classId }) => used.has(classId)), incoming, overfull };
}

/** The placement classes in which buckets may have data, or the default class if there are no buckets. */
export async function classesInUse({ repair, context }: Storage, call: CallOptions): Promise<ReadonlySet<number>> {
  const buckets = await context.buckets.all(call);
  return new Set(
    buckets.length === 0 ? [context.bucketDefaults.copies] : (await bucketsByClass(repair.kv, buckets, call)).keys(),
  );
}
