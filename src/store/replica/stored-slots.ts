/**
 * Says where the blocks of a class really are, as rows of slots. Every block is on all slots of at least one row, so
 * the class survives what each of its rows survives.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { ClassId } from '../../base/block-address.ts';
import { partitionCount, partitionOf } from '../../base/block-name.ts';
import { getOrCreate } from '../../base/memoize.ts';
import { mayBeGarbage, scanRepairQueue } from '../catalog/repair-queue.ts';
import { type ClassLayout, copysetOfPartition, holdersOfSlot, type Slot, slotsOfPartition } from '../layout/layout.ts';
import { settledSlots } from './core/spare.ts';
import type { ReplicaState } from './readability.ts';

export type Row = readonly Slot[];

/** For each class, the number of its blocks in the repair queue, and the slots that these blocks have. */
export type IncompleteBlocks = ReadonlyMap<ClassId, { readonly count: number; readonly rows: readonly Row[] }>;

/** The rows of the blocks that have all their copies or fragments. */
export function completeRows(layout: ClassLayout): Row[] {
  const rows = Array.from({ length: partitionCount }, (_, partition) => rowsOfPartition(layout, partition)).flat();
  const keyOf = (row: Row) => row.map(({ volume, earlier }) => [volume, ...earlier].join()).join(' ');
  return [...new Map(rows.map((row) => [keyOf(row), row])).values()];
}

/** While a partition of copies moves, some blocks are only on its old volumes and some only on its new ones. */
function rowsOfPartition(layout: ClassLayout, partition: number): Row[] {
  if (layout.coded !== undefined) return [slotsOfPartition(layout, partition)];
  const previous = layout.moving.get(partition) ?? [];
  return [copysetOfPartition(layout, partition), ...(previous.length > 0 ? [previous] : [])].map(settledSlots);
}

/**
 * Reads the whole repair queue. A sample would not do, because a single block that was written while a node was down
 * decides whether another node may stop. Blocks of one partition that lack the same volumes share their rows.
 */
export async function findIncomplete({ layouts, repair }: ReplicaState, call: CallOptions): Promise<IncompleteBlocks> {
  const known = new Map((await layouts.loadAll(call)).map((layout) => [layout.classId, layout]));
  const found = new Map<ClassId, { count: number; rows: Row[] }>();
  const seen = new Set<string>();
  for await (const { record } of scanRepairQueue(repair.kv, call)) {
    const { classId, name, volumes: lacking } = record;
    const layout = known.get(classId);
    // The search for lost objects reports a block that cannot be decoded, if an object refers to it.
    if (layout === undefined || mayBeGarbage(record)) continue;
    const ofClass = getOrCreate(found, classId, () => ({ count: 0, rows: [] }));
    ofClass.count += 1;
    const key = `${classId} ${partitionOf(name)} ${lacking.toSorted().join()}`;
    if (seen.has(key)) continue;
    seen.add(key);
    for (const row of rowsOfPartition(layout, partitionOf(name)))
      ofClass.rows.push(row.filter((slot) => !holdersOfSlot(slot).some((id) => lacking.includes(id))));
  }
  return found;
}
