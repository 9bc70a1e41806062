/** Tells whether space is running out. Garbage collection then hurries, and optional work stops. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import { capacityOf, lowSpaceShare, type Volume, type VolumeUsage } from '../volume/volume.ts';
import { type VolumeRegistry, withVolumeTimeout } from './volume-registry.ts';

/** A volume is nearly full if its free space is below either limit. */
const minFreeFraction = 0.05;
const minFreeBytes = 64 * 2 ** 20;

type Volumes = { readonly registry: VolumeRegistry; readonly clock: Clock };

/** The volumes of other nodes are not asked if their owners report that they have space. */
export async function isAnyVolumeNearlyFull({ clock, registry }: Volumes, options: CallOptions) {
  const isReported = ({ id }: Volume) => registry.get(id)?.reported === 'ok' && registry.get(id)?.hasSpace === true;
  const asked = registry.answering().filter((volume) => !isReported(volume));
  const usages = await Promise.allSettled(
    asked.map((volume) => withVolumeTimeout(clock, options, (call) => volume.usage(call))),
  );
  return usages.some((usage) => usage.status === 'fulfilled' && isNearlyFull(usage.value));
}

export function isNearlyFull(usage: VolumeUsage): boolean {
  return usage.freeBytes < nearlyFullBytes(usage);
}

/** Garbage collection then runs more often, so that the volume does not become nearly full. Nothing is given up. */
export function isLowOnSpace(usage: VolumeUsage): boolean {
  return usage.freeBytes < lowSpaceShare * capacityOf(usage);
}

/** The free space that background work leaves for clients. A very small disk keeps only a quarter of its size. */
export function clientReserveOf(usage: VolumeUsage): number {
  const { totalBytes = capacityOf(usage) } = usage;
  return Math.min(nearlyFullBytes(usage), totalBytes / 4);
}

/** The free space that optional data leaves, so that other data can arrive while the optional data is collected. */
export function headroomOf(usage: VolumeUsage): number {
  return Math.max(2 * minFreeBytes, lowSpaceShare * capacityOf(usage));
}

function nearlyFullBytes(usage: VolumeUsage): number {
  return Math.max(minFreeBytes, minFreeFraction * capacityOf(usage));
}
