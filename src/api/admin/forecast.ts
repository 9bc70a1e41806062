/** Forecasts when the first volume will be full. Writes to its partitions fail then, however empty the others are. */

import type { CallOptions } from '../../base/async/abort.ts';
import { partitionCount } from '../../base/block-name.ts';
import { dayMs } from '../../base/units.ts';
import type { VolumeStatus } from '../../clients/admin/contract.ts';
import type { SpaceForecast } from '../../clients/admin/early-warnings.ts';
import { diskOf } from '../../clients/admin/shared-disks.ts';
import { copysetOfPartition } from '../../store/layout/layout.ts';
import { readGrowth } from '../../store/maintenance/growth.ts';
import type { Storage } from '../../store/startup/storage.ts';

export type FillingVolume = Pick<VolumeStatus, 'id' | 'node' | 'device' | 'state' | 'freeBytes'>;

/** The current layouts divide the growth among the volumes, so a new volume changes the forecast at once. */
export async function forecastSpace(
  { layouts, repair }: Storage,
  volumes: readonly FillingVolume[],
  call: CallOptions = {},
): Promise<SpaceForecast | undefined> {
  const growth = await readGrowth(repair.kv, call);
  if (growth === undefined) return undefined;
  const rates = new Map<string, number>();
  let totalRate = 0;
  for (const [classId, rate] of growth.bytesPerMs) {
    const layout = await layouts.current(classId, call);
    totalRate += rate * layout.copies;
    for (let partition = 0; partition < partitionCount; partition++)
      for (const id of copysetOfPartition(layout, partition))
        rates.set(id, (rates.get(id) ?? 0) + rate / partitionCount);
  }
  const measured = volumes.filter(({ state }) => state === 'active' || state === 'full');
  const [firstFull] = [...Map.groupBy(measured, diskOf).values()]
    .flatMap((sharing) => {
      const rate = sharing.reduce((sum, { id }) => sum + (rates.get(id) ?? 0), 0);
      const [{ id, freeBytes }] = sharing as [FillingVolume];
      return rate > 0 && Number.isFinite(freeBytes) ? { volume: id, inMs: Math.round(freeBytes / rate) } : [];
    })
    .sort((left, right) => left.inMs - right.inMs);
  return { historyMs: growth.historyMs, bytesPerDay: Math.round(totalRate * dayMs), firstFull };
}
