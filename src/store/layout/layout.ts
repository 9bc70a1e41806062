/**
 * The layout: which volumes store a block. The block's name determines its partition, and the layout maps partitions to
 * copysets. There is one table per placement class, with an epoch that increases with every change. plan-layout.ts
 * computes it.
 */

import { CopysetError } from '../../base/errors.ts';
import { counted } from '../../base/text/counted.ts';
import type { ClassId } from '../../contracts/storage/block-address.ts';
import { type BlockName, partitionCount, partitionOf } from '../../contracts/storage/block-name.ts';
import { codeOfClass, printCode } from '../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';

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

/** The volumes of a partition. The order says nothing about fragments: a coded class has `Slot`s for that. */
export type Copyset = readonly VolumeId[];

/** One position in a copyset. Its volume and its earlier volumes together are its *holders*. */
export type Slot = {
  /** The volume to which writes go. Undefined stands for a *hole*, for which the class has no volume. */
  readonly volume: VolumeId | undefined;
  /** While the slot moves, its earlier volumes or holes, newest first. They differ from `volume`. */
  readonly earlier: readonly (VolumeId | undefined)[];
  /** The last volume that had the slot when it left the class. It may return with its fragments. */
  readonly vacatedBy?: VolumeId;
};

/** What only the layout of a coded class has. The code itself is part of the class id. */
export type CodedSlots = {
  /** The kind of disks that the class uses. Undefined stands for all disks. */
  readonly kind: string | undefined;
  /** The k+m slots of each partition. */
  readonly slots: readonly (readonly Slot[])[];
};

export type ClassLayout = {
  readonly classId: ClassId;
  /** The number of volumes that a block should be on. For a coded class, that is k+m. */
  readonly copies: number;
  /** Only a coded class has this. Its `copysets`, `partitions` and `moving` are derived from it, without the holes. */
  readonly coded?: CodedSlots | undefined;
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
  return holdersOfPartition(layout, partitionOf(name));
}

export function holdersOfPartition(layout: ClassLayout, partition: number): Copyset {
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
  const next = { ...layout, epoch: layout.epoch + 1, plannedEpoch: planOf(layout), moving };
  if (layout.coded === undefined) return next;
  const slots = layout.coded.slots.map((row, partition) =>
    partitions.has(partition) ? row.map((slot) => ({ ...slot, earlier: [] })) : row,
  );
  return { ...next, coded: { ...layout.coded, slots } };
}

/** The slots of a partition. Whole copies are alike, so each of their slots has all volumes that are being left. */
export function slotsOfPartition(layout: ClassLayout, partition: number): readonly Slot[] {
  if (layout.coded !== undefined) return layout.coded.slots[partition] as readonly Slot[];
  const current = copysetOfPartition(layout, partition);
  const earlier = layout.moving.get(partition)?.filter((id) => !current.includes(id)) ?? [];
  return current.map((volume) => ({ volume, earlier }));
}

/** The volumes that may have what belongs into the slot, newest first. */
export function holdersOfSlot({ volume, earlier }: Slot): VolumeId[] {
  return [volume, ...earlier].filter((id) => id !== undefined);
}

/** Builds the layout of a coded class from its slots. */
export function codedLayout(
  head: Pick<ClassLayout, 'classId' | 'epoch' | 'plannedEpoch'>,
  coded: CodedSlots,
): ClassLayout {
  const moving = new Map<number, Copyset>();
  for (const [partition, row] of coded.slots.entries()) {
    if (row.every(({ earlier }) => earlier.length === 0)) continue;
    const previous = row.flatMap(({ volume, earlier }) => (earlier.length > 0 ? earlier : [volume]));
    moving.set(partition, [...new Set(previous.filter((id) => id !== undefined))]);
  }
  const table = tableOf(coded.slots.map((row) => row.flatMap(({ volume }) => volume ?? [])));
  return { ...head, copies: coded.slots[0]?.length ?? 0, coded, ...table, moving };
}

/** Builds the tables of a layout, in which each distinct copyset is listed only once. */
export function tableOf(copysetByPartition: readonly Copyset[]): Pick<ClassLayout, 'copysets' | 'partitions'> {
  const indexOf = new Map<string, number>();
  const copysets: Copyset[] = [];
  const partitions = copysetByPartition.map((copyset) => {
    const index = indexOf.get(copyset.join()) ?? copysets.push(copyset) - 1;
    indexOf.set(copyset.join(), index);
    return index;
  });
  return { copysets, partitions };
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

/** Names a class for operators, such as `4+2`, `8+3 on hdd` or `nvme=1 with 3 copies`. */
export function printClass({ classId, copies, rule, coded }: ClassLayout): string {
  const code = codeOfClass(classId);
  if (code !== undefined) return coded?.kind === undefined ? printCode(code) : `${printCode(code)} on ${coded.kind}`;
  const amount = counted(copies, 'copy', 'copies');
  return rule === undefined ? amount : `${printRule(rule)} with ${amount}`;
}

/** The most whole copies that one of the classes has. Unlike fragments, each of them needs its own node. */
export function mostCopies(layouts: readonly ClassLayout[]): number {
  return Math.max(1, ...layouts.flatMap(({ coded, copies }) => (coded === undefined ? copies : [])));
}
