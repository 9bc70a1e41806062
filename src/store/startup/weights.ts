/**
 * Derives the weights of volumes from their capacities, so that all volumes fill at the same rate. Weights are
 * relative: a typical volume has the weight 1. See docs/design/placement.md.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import { throwIfBug } from '../../base/errors.ts';
import { configuredCapacityOf, isUrl } from '../../contracts/storage/volume-location.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import type { ClassLayout } from '../layout/layout.ts';
import { sharesOf } from '../replica/core/class-shares.ts';
import { withVolumeTimeout } from '../replica/volume-registry.ts';
import type { Volume, VolumeUsage } from '../volume/volume.ts';

/** A volume and its file system. `node` is the node that has the volume open; it is undefined on a single machine. */
export type MeasuredVolume = Pick<VolumeUsage, 'device' | 'disks' | 'totalBytes'> & {
  readonly entry: VolumeEntry;
  readonly node?: string | undefined;
};

type VolumeToMeasure = Pick<MeasuredVolume, 'entry' | 'node'> & { readonly volume: Volume | undefined };
type Weighed = { readonly weight: number; readonly capacityBytes: number };

/** A weight that is off by less than this fraction stays as it is, so that rounding never moves data. */
const tolerance = 0.01;

/** A file system that reports this size has no fixed one. Amazon EFS reports 8 EiB, and JuiceFS 1 PiB. */
const unlimitedBytes = 2 ** 50;

/** Asks the volumes for their file systems. The result has no size for a volume that does not answer. */
export function measureVolumes(
  volumes: readonly VolumeToMeasure[],
  clock: Clock,
  options: CallOptions = {},
): Promise<MeasuredVolume[]> {
  const measure = async ({ entry, node, volume }: VolumeToMeasure) => {
    if (volume === undefined || isUrl(entry.path)) return { entry, node };
    const usage = await withVolumeTimeout(clock, options, (call) => volume.usage(call)).catch(throwIfBug);
    options.signal?.throwIfAborted();
    return { entry, node, device: usage?.device, disks: usage?.disks, totalBytes: usage?.totalBytes };
  };
  return Promise.all(volumes.map(measure));
}

/**
 * Returns the entries of the `added` volumes with their weights. `existing` has the other entries of the catalog, and
 * `neighbors` those active ones that may be on the same file systems as the new volumes.
 */
export function weighNewVolumes(
  added: readonly MeasuredVolume[],
  existing: readonly VolumeEntry[],
  neighbors: readonly MeasuredVolume[] = [],
): VolumeEntry[] {
  const active = existing.filter(({ state }) => state === 'active');
  const models = [active, existing].map((entries) => entries.flatMap(weighed)).find(({ length }) => length > 0);
  // The weights of volumes that could not be measured say nothing about capacities, so there is no scale to follow.
  if (models === undefined && active.some((entry) => !entry.isWeightChosen && hasCapacity(entry)))
    return added.map(({ entry }) => entry);
  const sized = added.map((volume) => ({ volume, capacityBytes: capacityOf(volume, added) }));
  const first = sized.flatMap(({ volume: { entry }, capacityBytes }) =>
    entry.isWeightChosen ? [] : weighed({ weight: 1, capacityBytes }),
  );
  const scale = scaleOf(models ?? first);
  return sized.map(({ volume, capacityBytes }) => {
    const { entry } = volume;
    if (entry.isWeightChosen) return entry;
    // A volume that joins others on their file system brings no space, so it only becomes one more of their kind.
    const [twin] = neighbors.flatMap((other) => (shareFileSystem(volume, other) ? weighed(other.entry) : []));
    if (twin !== undefined) return { ...entry, ...twin };
    if (capacityBytes === undefined) return { ...entry, weight: medianOf((models ?? []).map(({ weight }) => weight)) };
    return { ...entry, weight: round(capacityBytes * scale), capacityBytes };
  });
}

/**
 * Returns the entries of all these active volumes, with the weights that their capacities call for. A weight that an
 * operator chose stays, and so does that of a volume without a known capacity.
 */
export function reweighVolumes(volumes: readonly MeasuredVolume[]): VolumeEntry[] {
  const sized = volumes.map((volume) => ({
    entry: volume.entry,
    capacityBytes: volume.entry.isWeightChosen ? undefined : capacityOf(volume, volumes),
  }));
  const scale = scaleOf(sized.flatMap(({ entry: { weight }, capacityBytes }) => weighed({ weight, capacityBytes })));
  return sized.map(({ entry, capacityBytes }) => {
    if (capacityBytes === undefined) return entry;
    const isClose = Math.abs(entry.weight / (capacityBytes * scale) - 1) < tolerance;
    return { ...entry, weight: isClose ? entry.weight : round(capacityBytes * scale), capacityBytes };
  });
}

/** Whether the volume should have a capacity, but has not reported it. */
export function isUnmeasured({ entry, totalBytes }: MeasuredVolume): boolean {
  return !isUrl(entry.path) && totalBytes === undefined;
}

/**
 * Returns how much more data of this layout the active volumes could store after `reweighVolumes`, before the first one
 * is full: 0.5 means half as much again. Failure domains can leave nothing to gain, however unequal the volumes are.
 */
export function gainOfReweighing(volumes: readonly MeasuredVolume[], layout: ClassLayout): number {
  const [now, better] = [volumes.map(({ entry }) => entry), reweighVolumes(volumes)];
  if (volumes.some(isUnmeasured) || better.every(({ weight }, at) => weight === now[at]?.weight)) return 0;
  const capacities = new Map(volumes.map((volume) => [volume.entry.id, capacityOf(volume, volumes) ?? Infinity]));
  const storableWith = (entries: readonly VolumeEntry[]) =>
    Math.min(...[...sharesOf(layout, entries)].map(([id, share]) => (capacities.get(id) as number) / share));
  const [before, after] = [storableWith(now), storableWith(better)];
  return after > before && Number.isFinite(after) ? after / before - 1 : 0;
}

function hasCapacity({ path }: VolumeEntry): boolean {
  return !isUrl(path) || configuredCapacityOf(path) !== undefined;
}

/** The size of the volume's file system, divided among those of `all` that are on it, or the capacity in its URL. */
function capacityOf(volume: MeasuredVolume, all: readonly MeasuredVolume[]): number | undefined {
  const { entry, totalBytes = 0 } = volume;
  if (isUrl(entry.path)) return configuredCapacityOf(entry.path);
  if (!(totalBytes > 0 && totalBytes < unlimitedBytes)) return undefined;
  return Math.floor(totalBytes / all.filter((other) => other === volume || shareFileSystem(volume, other)).length);
}

/**
 * Device numbers can be compared only on one machine. Volumes that one node has added, but that different nodes have
 * open, are on a network file system. There, an equal size is the only sign that it is the same one.
 */
function shareFileSystem(left: MeasuredVolume, right: MeasuredVolume): boolean {
  if (left.device === undefined || left.totalBytes !== right.totalBytes) return false;
  if (left.node !== undefined && left.entry.domain.at(-2) !== right.entry.domain.at(-2)) return false;
  return left.node !== right.node || left.device === right.device;
}

function weighed({ weight, capacityBytes }: Pick<VolumeEntry, 'weight' | 'capacityBytes'>): Weighed[] {
  return capacityBytes === undefined ? [] : [{ weight, capacityBytes }];
}

/** The weight per byte. With the median, most volumes keep their weights, and chosen weights keep their meaning. */
function scaleOf(volumes: readonly Weighed[]): number {
  return medianOf(volumes.map(({ weight, capacityBytes }) => weight / capacityBytes));
}

function medianOf(values: readonly number[]): number {
  return values.toSorted((left, right) => left - right)[Math.floor(values.length / 2)] ?? 1;
}

function round(weight: number): number {
  return Number(weight.toPrecision(3));
}
