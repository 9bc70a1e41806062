/**
 * The layout: which volumes store a block. The block's name determines its partition, and the layout maps partitions to
 * copysets. There is one table per placement class, with an epoch that increases with every change. plan-layout.ts
 * computes it.
 */
import type { ClassId } from '../../base/block-address.ts';
import { type BlockName, partitionCount, partitionOf } from '../../base/block-name.ts';
import { CopysetError } from '../../base/errors.ts';
import type { VolumeId } from '../../base/ids.ts';

/** Failure domains, widest first. Volumes are in the same rack if their site, zone and rack have the same names. */
export const domainLevels = ['site', 'zone', 'rack', 'node', 'disk'] as const;

/** One name per level. */
export type DomainPath = readonly [site: string, zone: string, rack: string, node: string, disk: string];

export type LayoutVolume = {
  readonly id: VolumeId;
  /** The relative capacity of the volume. A volume with weight zero gets no data. */
  readonly weight: number;
  readonly domain: DomainPath;
  /** The kind of storage, for placement rules: `disk`, `s3`, `hdfs`, or a name that the operator chose. */
  readonly kind?: string | undefined;
};

/**
 * Says how many copies of a block are stored on each kind of volume. The remaining copies go to volumes of other kinds.
 * If a kind has too few volumes, other volumes take its copies, so a rule never reduces the number of copies.
 */
export type PlacementRule = readonly { readonly kind: string; readonly copies: number }[];

/**
 * The volumes of a copyset, indexed by slot. With erasure coding, the slot is the fragment index. For full copies, the
 * order has no meaning.
 */
export type Copyset = readonly VolumeId[];

export type ClassLayout = {
  readonly classId: ClassId;
  readonly copies: number;
  /** The placement rule. Without a rule, copies can be on volumes of any kind. */
  readonly rule?: PlacementRule | undefined;
  readonly epoch: number;
  /** The epoch in which the copysets were planned, if later epochs have only ended moves. See `planOf`. */
  readonly plannedEpoch?: number | undefined;
  readonly copysets: readonly Copyset[];
  /** For each of the 1,024 partitions, the index of its copyset in `copysets`. */
  readonly partitions: readonly number[];
  /**
   * The previous copyset of each partition that is being moved. Reads use both copysets, and writes use only the new
   * one.
   */
  readonly moving: ReadonlyMap<number, Copyset>;
};

/** Returns the volumes to which new copies of the block are written. */
export function copysetOf(layout: ClassLayout, name: BlockName): Copyset {
  return copysetOfPartition(layout, partitionOf(name));
}

export function copysetOfPartition(layout: ClassLayout, partition: number): Copyset {
  return layout.copysets[layout.partitions[partition] as number] as Copyset;
}

/** Volumes that may have a copy: the current copyset and, while the partition is moved, the previous one. */
export function holdersOf(layout: ClassLayout, name: BlockName): Copyset {
  const partition = partitionOf(name);
  const current = copysetOfPartition(layout, partition);
  const previous = layout.moving.get(partition);
  return previous === undefined ? current : [...current, ...previous.filter((id) => !current.includes(id))];
}

/** The partitions whose copyset contains the volume. */
export function partitionsOn(layout: ClassLayout, volume: VolumeId): number[] {
  return Array.from({ length: partitionCount }, (_, partition) => partition).filter((partition) =>
    copysetOfPartition(layout, partition).includes(volume),
  );
}

/** Identifies the plan behind a layout. Two layouts of a class with the same plan differ only in finished moves. */
export function planOf({ epoch, plannedEpoch = epoch }: ClassLayout): number {
  return plannedEpoch;
}

/** The layout after the move of these partitions is complete. */
export function withoutMoving(layout: ClassLayout, partitions: ReadonlySet<number>): ClassLayout {
  const moving = new Map([...layout.moving].filter(([partition]) => !partitions.has(partition)));
  return { ...layout, epoch: layout.epoch + 1, plannedEpoch: planOf(layout), moving };
}

const anywhere = 'any';

export function parseRule(text: string): PlacementRule {
  if (text === anywhere) return [];
  const rule = text.split(',').map((term) => {
    const [, kind, copies] = /^([a-z0-9-]{1,32})=([1-5])$/.exec(term.trim()) ?? [];
    if (kind !== undefined && copies !== undefined) return { kind, copies: Number(copies) };
    throw new CopysetError(
      'request.invalid',
      `"${text}" is not a placement rule. Write KIND=COPIES, for example hdfs=1 or nvme=2,hdfs=1, or any`,
    );
  });
  if (new Set(rule.map(({ kind }) => kind)).size === rule.length)
    return rule.toSorted((left, right) => (left.kind < right.kind ? -1 : 1));
  throw new CopysetError('request.invalid', `the placement rule "${text}" names a kind twice`);
}

export function printRule(rule: PlacementRule | undefined = []): string {
  return rule.length === 0 ? anywhere : rule.map(({ kind, copies }) => `${kind}=${copies}`).join();
}
