/** Prepares a store for a bucket with an erasure code. */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { ClassId } from '../../../contracts/storage/block-address.ts';
import { classWithCode } from '../../replica/coded-classes.ts';
import type { CodedClass } from '../../replica/core/code-fit.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import { usableBytesOf } from '../status/class-space.ts';
import { volumeStatuses } from '../volumes/volume-status.ts';

/**
 * Finds or creates the class, and returns how many more bytes of objects it can take. On one machine, it resolves only
 * when the catalog has the journals that the code calls for, so that the first object is as safe as all later ones.
 * Rejects like `classWithCode`, or with the error of a journal that cannot be filled.
 */
export async function prepareCodedClass(
  {
    storage,
    volumeMonitor,
    maintainJournals,
  }: Pick<ServiceDependencies, 'storage' | 'volumeMonitor' | 'maintainJournals'>,
  wanted: CodedClass,
  call: CallOptions,
): Promise<{ readonly classId: ClassId; readonly usableBytes: number }> {
  const classId = await classWithCode(storage.repair.kv, wanted, call);
  const layout = await storage.layouts.refresh(classId, call);
  const volumes = await volumeStatuses(storage, volumeMonitor, storage.registry.all());
  await maintainJournals(call);
  return { classId, usableBytes: usableBytesOf(layout, volumes) };
}
