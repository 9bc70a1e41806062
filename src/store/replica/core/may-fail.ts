/**
 * Answers "what may fail?" for `status`, for the commands and for the automatic decisions, without I/O. `mayFail` is
 * the answer, and the other functions only ask it. See docs/design/status.md.
 */

import { memoize } from '../../../base/collections/memoize.ts';
import { counted } from '../../../base/text/counted.ts';
import type { ClassId } from '../../../contracts/storage/block-address.ts';
import { partitionCount } from '../../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import {
  type ClassLayout,
  type Copyset,
  copysetOfPartition,
  domainLevels,
  holdersOfSlot,
  type LayoutVolume,
  partitionsOn,
  printClass,
  type Slot,
  slotsOfPartition,
  withoutMoving,
} from '../../layout/layout.ts';
import { settledSlots, slotsNeeded, spare } from './spare.ts';

/** Some blocks of the partition are in the repair queue, because these volumes lack them. */
export type Gap = { readonly partition: number; readonly lacking: readonly VolumeId[] };

export type Placed = { readonly volumes: readonly LayoutVolume[]; readonly layouts: readonly ClassLayout[] };

/** The copies and fragments that exist, in the classes of `layouts`. */
export type Holdings = Placed & {
  /** For each class, the number of its blocks in the repair queue, and what they lack. */
  readonly queued: ReadonlyMap<ClassId, { readonly blocks: number; readonly gaps: readonly Gap[] }>;
  /** The volumes that answer, and that have everything which the layouts and the queue attribute to them. */
  readonly trusted: ReadonlySet<VolumeId>;
  /** This is set if `queued` may lack entries: how much of the queue was read, and how old that knowledge is. */
  readonly backlog?: { readonly readPercent: number; readonly ageMs: number } | undefined;
};

/** What a volume fails with, or undefined if it outlives all such failures. */
export type DomainOf = (id: VolumeId) => string | undefined;
export type Level = (typeof domainLevels)[number];

/** A row stands for some blocks. They are readable while `needed` of the slots remain. */
type Row = {
  readonly slots: readonly Slot[];
  readonly needed: number;
  readonly lacking: readonly VolumeId[];
  /** Only a row that stands for unknown earlier copysets has this: the copysets of its partition that are known. */
  readonly known?: readonly Copyset[];
};

type Question = {
  /** By default, each volume fails alone. */
  readonly domainOf?: DomainOf;
  /** Limits the question to some of the blocks. */
  readonly only?: (row: Row) => boolean;
};

/**
 * Returns how many domains may fail, whichever they are, so that every block stays readable. The result is -1 if some
 * block may be unreadable already.
 */
export function mayFail(holdings: Holdings, { domainOf = String, only }: Question = {}): number {
  const { layouts, queued, trusted, backlog } = holdings;
  // An entry that has not been read may be about a block with a single copy.
  let fewest = backlog === undefined ? Number.MAX_SAFE_INTEGER : 0;
  for (const layout of layouts) {
    const gaps = queued.get(layout.classId)?.gaps ?? [];
    for (const row of completeRows(layout).concat(gaps.flatMap((gap) => rowsOf(layout, gap)))) {
      if (only?.(row) === false) continue;
      const counts = (id: VolumeId) => trusted.has(id) && !row.lacking.includes(id);
      fewest = Math.min(fewest, spare(row.slots, { needed: row.needed, counts, domainOf }));
    }
  }
  return fewest;
}

/** Returns the partitions of the class that make `mayFail` negative. */
export function partitionsInDoubt({ queued, trusted }: Holdings, layout: ClassLayout): Set<number> {
  const complete = Array.from({ length: partitionCount }, (_, partition): Gap => ({ partition, lacking: [] }));
  const isShort = ({ slots, needed, lacking }: Row) =>
    spare(slots, { needed, counts: (id) => trusted.has(id) && !lacking.includes(id) }) < 0;
  const gaps = complete.concat(queued.get(layout.classId)?.gaps ?? []);
  return new Set(gaps.filter((gap) => rowsOf(layout, gap).some(isShort)).map(({ partition }) => partition));
}

const completeRows = memoize((layout: ClassLayout): Row[] => {
  const rows = Array.from({ length: partitionCount }, (_, partition) => rowsOf(layout, { partition, lacking: [] }));
  return [...new Map(rows.flat().map((row) => [JSON.stringify(row), row])).values()];
});

/**
 * While a partition of copies moves, some blocks are only on its old volumes and some only on its new ones. After
 * several changes, the layout has just the union of the old copysets, with the latest first. A block may then be on any
 * `copies` volumes of that union.
 */
function rowsOf(layout: ClassLayout, { partition, lacking }: Gap): Row[] {
  const { classId, copies, coded, moving } = layout;
  const needed = slotsNeeded(classId);
  if (coded !== undefined) return [{ slots: slotsOfPartition(layout, partition), needed, lacking }];
  const previous = moving.get(partition) ?? [];
  const known = [copysetOfPartition(layout, partition), ...(previous.length > 0 ? [previous.slice(0, copies)] : [])];
  const rows = known.map((copyset) => ({ slots: settledSlots(copyset), needed, lacking }));
  if (previous.length <= copies) return rows;
  return [...rows, { slots: settledSlots(previous), needed: previous.length - copies + 1, lacking, known }];
}

export function domainsAt(volumes: Placed['volumes'], level: Level): DomainOf {
  const depth = domainLevels.indexOf(level) + 1;
  const domains = new Map(volumes.map(({ id, domain }) => [id, domain.slice(0, depth).join('/')]));
  return (id) => domains.get(id) ?? id;
}

export function withoutVolumes(holdings: Holdings, ids: Iterable<VolumeId>): Holdings {
  return { ...holdings, trusted: holdings.trusted.difference(new Set(ids)) };
}

export function inClasses<Some extends Placed>(placed: Some, classes: Iterable<ClassId>): Some {
  const wanted = new Set(classes);
  return { ...placed, layouts: placed.layouts.filter(({ classId }) => wanted.has(classId)) };
}

/** Selects the blocks that may have a copy or a fragment on one of the volumes. */
export function storedOn(ids: readonly VolumeId[]): (row: Row) => boolean {
  return ({ slots, lacking }) => slots.flatMap(holdersOfSlot).some((id) => ids.includes(id) && !lacking.includes(id));
}

/** What will exist when all volumes answer, and all moves and repairs have ended. */
export function whenSettled({ volumes, layouts }: Placed): Holdings {
  return { volumes, layouts: layouts.map(settled), queued: new Map(), trusted: new Set(volumes.map(({ id }) => id)) };
}

const settled = memoize((layout: ClassLayout) => withoutMoving(layout, new Set(layout.moving.keys())));

/**
 * Whether the store must wait for these offline volumes, because repair may be unable to restore their blocks.
 *
 * All repairs of a volume wait until it is given up, so three things are no reason to wait: single-copy data on a
 * volume that also has redundant data, a block that the volumes could not save by returning, and the fear that an
 * unknown earlier copyset spanned fewer domains than the known ones.
 */
export function haveLastCopies(holdings: Holdings, ids: readonly VolumeId[]): boolean {
  const left = withoutVolumes(holdings, ids);
  const levels = domainLevels.map((level) => domainsAt(holdings.volumes, level));
  const isSpreadBeyondFailures = ({ slots, lacking, known }: Row) => {
    const failed = slots.flatMap(holdersOfSlot).filter((id) => !left.trusted.has(id) || lacking.includes(id));
    const count = (volumes: Copyset, domainOf: DomainOf) => new Set(volumes.map(domainOf)).size;
    return levels.some((level) => known?.every((copyset) => count(failed, level) < count(copyset, level)));
  };
  const redundant = holdings.layouts.filter(({ copies }) => copies > 1);
  const singles = ids.filter((id) => redundant.every((layout) => partitionsOn(layout, id).length === 0));
  const isNeeded = (layouts: readonly ClassLayout[], volumes: readonly VolumeId[]) => {
    const only = (row: Row) => storedOn(volumes)(row) && !isBeyondSaving(row) && !isSpreadBeyondFailures(row);
    return mayFail({ ...left, layouts }, { only }) < 0;
  };
  return isNeeded(redundant, ids) || (singles.length > 0 && isNeeded(holdings.layouts, singles));
}

function isBeyondSaving({ slots, needed, lacking, known }: Row): boolean {
  const mayHaveIt = (slot: Slot) => holdersOfSlot(slot).some((id) => !lacking.includes(id));
  return lacking.length > 0 && known === undefined && slots.filter(mayHaveIt).length < needed;
}

/**
 * Compares what two placements survive when they have settled. Returns a phrase such as `would survive the loss of 0
 * zones instead of 1`, or undefined if `after` is at least as good at every level.
 */
export function weakening(before: Placed, after: Placed): string | undefined {
  const survived = (placed: Placed, level: Level) =>
    Math.max(0, mayFail(whenSettled(placed), { domainOf: domainsAt(placed.volumes, level) }));
  const count = (level: Level) =>
    new Set(before.volumes.map(({ id }) => id).map(domainsAt(before.volumes, level))).size;
  // With one rack in each zone, the racks would only repeat what the zones say.
  const levels: Level[] = count('rack') > count('zone') ? ['disk', 'node', 'rack', 'zone'] : ['disk', 'node', 'zone'];
  const losses = levels.flatMap((level) => {
    const [had, has] = [survived(before, level), survived(after, level)];
    return has < had ? `of ${counted(has, level)} instead of ${had}` : [];
  });
  return losses.length === 0 ? undefined : `would survive the loss ${losses.join(', and ')}`;
}

/** Returns a sentence for each of the classes that a change of the volumes weakens. */
export function weakenedClasses(before: Placed, after: Placed, classes: Iterable<ClassId>): string[] {
  return inClasses(before, classes).layouts.flatMap((layout) => {
    const loss = weakening(inClasses(before, [layout.classId]), inClasses(after, [layout.classId]));
    return loss === undefined ? [] : `Data that is stored as ${printClass(layout)} ${loss}.`;
  });
}
