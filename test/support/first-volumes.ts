/** Planning takes most of the time to start a store in memory, so stores with equal volumes share their layouts. */
import type { VolumeEntry } from '../../src/store/catalog/records/volume-entry.ts';
import type { Kv } from '../../src/store/kv/kv.ts';
import { changeVolumes } from '../../src/store/replica/change-volumes.ts';
import { LayoutPlanner } from '../../src/store/replica/layout-planner.ts';

/** There is a planner for each number of volumes. It reuses its last plan if the volumes are the same. */
const planners = new Map<number, LayoutPlanner>();

export async function addFirstVolumes(kv: Kv, entries: readonly VolumeEntry[]): Promise<void> {
  const planner = planners.get(entries.length) ?? new LayoutPlanner();
  planners.set(entries.length, planner);
  await changeVolumes(kv, () => entries, { planner });
}
