/** Makes the weights of the volumes follow their capacities, and tells `status` when that would help. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { VolumeStatus } from '../../../contracts/admin/contract.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { VolumeEntry } from '../../catalog/records/volume-entry.ts';
import { classesInUse } from '../../maintenance/removal-plan.ts';
import { changeManyVolumes } from '../../replica/change-volumes.ts';
import type { Storage } from '../../startup/storage.ts';
import { gainOfReweighing, isUnmeasured, measureVolumes, reweighVolumes } from '../../startup/weights.ts';

/** Moving data is worth a warning only if the store could then hold this much more. */
const minGain = 0.1;

/** Changes the weights of all active volumes. A weight that an operator chose stays, except that of `reset`. */
export async function reweight(storage: Storage, reset: VolumeId | undefined, options: CallOptions): Promise<void> {
  const { registry, repair } = storage;
  const active = registry
    .all()
    .filter(({ entry }) => entry.state === 'active')
    .map(({ entry, node, volume, isOffline }) => ({
      entry: entry.id === reset ? { ...entry, isWeightChosen: undefined } : entry,
      node,
      volume: isOffline ? undefined : volume,
    }));
  const measured = await measureVolumes(active, repair.clock, options);
  const unknown = measured.find(isUnmeasured)?.entry;
  if (unknown !== undefined)
    throw new CopysetError(
      'precondition_failed',
      `Volume ${unknown.id} at ${unknown.path} does not report its capacity. Bring it back if it is offline, and ` +
        'run this command again.',
    );
  const wanted = new Map(reweighVolumes(measured).map((entry) => [entry.id, entry]));
  const change = (entry: VolumeEntry): VolumeEntry[] => {
    const { weight, capacityBytes } = wanted.get(entry.id) ?? entry;
    // Another operator may have chosen a weight meanwhile.
    if (entry.isWeightChosen ? entry.id !== reset : weight === entry.weight && capacityBytes === entry.capacityBytes)
      return [];
    return [{ ...entry, weight, capacityBytes, isWeightChosen: undefined }];
  };
  await changeManyVolumes(repair.kv, (entries) => entries.flatMap(change), options);
  for (const registered of registry.all()) registered.entry = change(registered.entry)[0] ?? registered.entry;
}

/** Warns if the store could hold clearly more after `reweight`, in a placement class that is in use. */
export async function unbalancedVolumes(
  storage: Storage,
  volumes: readonly VolumeStatus[],
  options: CallOptions,
): Promise<Issue[]> {
  const measured = volumes.flatMap(({ id, node, device, totalBytes }) => {
    const entry = storage.registry.get(id as VolumeId)?.entry;
    return entry?.state === 'active' ? { entry, node, device, totalBytes } : [];
  });
  const classes = [...(await classesInUse(storage, options))];
  const layouts = await Promise.all(classes.map((classId) => storage.layouts.current(classId, options)));
  const gain = Math.max(...layouts.map((layout) => gainOfReweighing(measured, layout)));
  if (gain < minGain) return [];
  const cause = 'Data is not spread in proportion to capacity, so some volumes are full long before the others.';
  const benefit = `The store can then hold up to ${Math.round(100 * gain)} % more. Data moves in the background.`;
  return [issue('volume.unbalanced', {}, (offer) => `${cause} Run ${offer('copyset volume reweight')}. ${benefit}`)];
}
