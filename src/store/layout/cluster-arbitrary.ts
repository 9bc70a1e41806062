/** Generates random clusters and changes of them for property tests of layouts. */
import * as fc from 'fast-check';
import { partitionCount } from '../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { type ClassLayout, type Copyset, copysetOfPartition, type DomainPath, type LayoutVolume } from './layout.ts';
import { type PlanLayoutInput, planLayout } from './plan-layout.ts';

export function volumeId(number: number): VolumeId {
  return number.toString(16).padStart(16, '0') as VolumeId;
}

/** Returns `count` volumes of equal weight, numbered from 1. Each is on its own node, and all are in one rack. */
export function flatVolumes(count: number, weight = 1): LayoutVolume[] {
  return Array.from({ length: count }, (_, index) => flatVolume(index + 1, weight));
}

export function flatVolume(number: number, weight = 1): LayoutVolume {
  return { id: volumeId(number), weight, domain: ['site', 'zone', 'rack', `node-${number}`, 'disk'] };
}

/** Returns volumes of equal weight, numbered from 1, on nodes that have these numbers of disks. */
export function volumesOnNodes(disksPerNode: readonly number[]): LayoutVolume[] {
  const nodes = disksPerNode.flatMap((disks, node) => new Array<string>(disks).fill(`node-${node + 1}`));
  return nodes.map((node, at) => ({
    id: volumeId(at + 1),
    weight: 1,
    domain: ['site', 'zone', 'rack', node, `disk-${at + 1}`],
  }));
}

export type ClusterChange = {
  readonly kind: 'add' | 'lose' | 'drain';
  readonly at: number;
  readonly volume: LayoutVolume;
};

export type Cluster = {
  readonly copies: number;
  readonly volumes: readonly LayoutVolume[];
  readonly changes: readonly ClusterChange[];
};

/**
 * Generates clusters of `sizes.min` to `sizes.max` volumes with weights from 1 to 16. Their failure domains nest at
 * random, so some hierarchies are deep and some are flat.
 */
export function clusterOf(sizes: {
  readonly min: number;
  readonly max: number;
  readonly changes: number;
}): fc.Arbitrary<Cluster> {
  return fc.record({ widths: widthsArbitrary, weights: fc.constantFrom(1, 4, 16) }).chain(({ widths, weights }) => {
    const volume = fc.record({ weight: fc.integer({ min: 1, max: weights }), domain: domainArbitrary(widths) });
    const change = fc.record({
      kind: fc.constantFrom<ClusterChange['kind']>('add', 'lose', 'drain'),
      at: fc.nat(),
      volume,
    });
    return fc
      .record({
        copies: fc.integer({ min: 1, max: 5 }),
        volumes: fc.array(volume, { minLength: sizes.min, maxLength: sizes.max }),
        changes: fc.array(change, { minLength: Math.min(sizes.changes, 1), maxLength: sizes.changes }),
      })
      .map(({ copies, volumes, changes }) => ({
        copies,
        volumes: volumes.map((made, index) => ({ id: volumeId(index + 1), ...made })),
        changes: changes.map((made, index) => ({
          ...made,
          volume: { id: volumeId(volumes.length + index + 1), ...made.volume },
        })),
      }));
  });
}

/** Returns the volumes after a change. A drained volume stays in the list with weight zero. */
export function changed(volumes: readonly LayoutVolume[], { kind, at, volume }: ClusterChange): LayoutVolume[] {
  if (kind === 'add') return [...volumes, volume];
  const chosen = at % volumes.length;
  if (kind === 'lose') return volumes.length === 1 ? [...volumes] : volumes.filter((_, index) => index !== chosen);
  return volumes.map((each, index) => (index === chosen ? { ...each, weight: 0 } : each));
}

/** Generates, for each level, the number of domains inside one domain of the level above. */
const widthsArbitrary = fc.oneof(
  fc.constant([1, 1, 1, 1000, 1]),
  fc.tuple(...[4, 3, 4, 6, 3].map((max) => fc.integer({ min: 1, max: max }))),
);

function domainArbitrary(widths: readonly number[]): fc.Arbitrary<DomainPath> {
  return fc
    .tuple(...widths.map((width) => fc.nat({ max: width - 1 }).map(String)))
    .map((names) => names as readonly string[] as DomainPath);
}

/** Plans a layout for the volumes, starting from `previous` if it is given. */
export function planned(
  volumes: readonly LayoutVolume[],
  copies: number,
  options: Pick<PlanLayoutInput, 'previous'> = {},
): ClassLayout {
  const epoch = (options.previous?.epoch ?? 0) + 1;
  return planLayout({ classId: copies, copies, volumes, epoch, ...options });
}

export type Stage = {
  readonly volumes: readonly LayoutVolume[];
  readonly layout: ClassLayout;
  readonly previous: ClassLayout | undefined;
};

/** Returns the initial layout of a cluster and its layout after each change. */
export function stagesOf({ volumes, copies, changes }: Cluster): Stage[] {
  const stages: Stage[] = [{ volumes, previous: undefined, layout: planned(volumes, copies) }];
  for (const change of changes) {
    const last = stages.at(-1) as Stage;
    const now = changed(last.volumes, change);
    const layout = planned(now, copies, { previous: last.layout });
    stages.push({ volumes: now, previous: last.layout, layout });
  }
  return stages;
}

export function copysetsByPartition(layout: ClassLayout): Copyset[] {
  return Array.from({ length: partitionCount }, (_, partition) => copysetOfPartition(layout, partition));
}
