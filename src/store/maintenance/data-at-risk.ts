/** Says where data may be lost, so that the search for it asks about nothing else. */
import type { CallOptions } from '../../base/async/abort.ts';
import { throwIfBug } from '../../base/errors.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import { type BlockName, partitionCount, partitionOf } from '../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { BucketRecord } from '../catalog/records/bucket.ts';
import { allRepairs } from '../catalog/repair-queue.ts';
import { bucketsByClass } from '../catalog/used-classes.ts';
import { type ClassLayout, holdersOfPartition } from '../layout/layout.ts';
import type { FindGarbage } from '../object/collect/known-references.ts';
import type { BlockLocation } from '../replica/block-store.ts';
import { domainsAt, type Holdings, mayFail, partitionsInDoubt, whenSettled } from '../replica/core/may-fail.ts';
import { readHoldings } from '../replica/holdings.ts';
import { countUnreadable, maxReportedBlocks, volumesAway } from '../replica/readability.ts';
import type { Storage } from '../startup/storage.ts';

export type Risk = {
  readonly buckets: readonly BucketRecord[];
  /** The partitions of all classes, as `partitionKey` numbers them. */
  readonly partitions: ReadonlySet<number>;
  /** The unavailable volumes that put these partitions at risk, each with the number of its outage. */
  readonly volumes: ReadonlySet<string>;
  /** All volumes that were unavailable, including those that do not matter. */
  readonly away: readonly VolumeId[];
  readonly unreadable: ReadonlySet<string>;
  /** Any block may be lost, because the catalog is an old copy or the reports of unreadable blocks are cut off. */
  readonly isGeneral: boolean;
  /** Whether the unavailable volumes would require a search even if no block were unreadable. */
  readonly isDueToOutage?: boolean;
};

/** A caller that has just read the holdings passes them, which saves a pass over the repair queue. */
export type RiskOptions = CallOptions & { readonly holdings?: Holdings };

export async function findRisk(storage: Storage, { holdings: given, signal }: RiskOptions): Promise<Risk> {
  const { kv } = storage.repair;
  const away = volumesAway(storage);
  const outageOf = (id: VolumeId) => `${id} ${storage.registry.get(id)?.returns ?? 0}`;
  const unreadable = storage.unreadable.own.union(storage.unreadable.elsewhere);
  const isGeneral = storage.history?.isOld === true || unreadable.size >= maxReportedBlocks;
  const risk = { away, unreadable, isGeneral, partitions: new Set<number>(), volumes: new Set<string>() };
  if (!isGeneral && away.length === 0 && unreadable.size === 0) return { ...risk, buckets: [] };
  const buckets = await storage.context.buckets.all({ signal });
  if (isGeneral) return { ...risk, buckets, volumes: new Set(away.map(outageOf)) };
  const holdings = given ?? (await readHoldings(storage, { signal }));
  const byClass = await bucketsByClass(kv, buckets, { signal });
  const givenUp = away.filter((id) => !storage.registry.isSilent(id));
  const endangered = new Set<BucketRecord>();
  for (const layout of holdings.layouts.filter(({ classId }) => byClass.has(classId))) {
    const causes = partitionsAtRisk(holdings, layout, { away, givenUp });
    for (const [partition, ids] of causes) {
      risk.partitions.add(partitionKey(layout.classId, partition));
      for (const id of ids) risk.volumes.add(outageOf(id));
    }
    if (causes.size > 0) for (const bucket of byClass.get(layout.classId) ?? []) endangered.add(bucket);
  }
  for (const { classId, name } of unreadable.values().map(parseBlock))
    risk.partitions.add(partitionKey(classId, partitionOf(name)));
  const searched = buckets.filter((bucket) => unreadable.size > 0 || endangered.has(bucket));
  return { ...risk, buckets: searched, isDueToOutage: away.length > 0 && endangered.size > 0 };
}

function parseBlock(reported: string): BlockLocation {
  const [classId, name] = reported.split(' ');
  return { classId: Number(classId), name: name as BlockName };
}

/** Whether the only blocks at risk are unreadable ones without a reference. Returns false if `findGarbage` fails. */
export async function isOnlyGarbage(risk: Risk, findGarbage: FindGarbage, call: CallOptions): Promise<boolean> {
  const { unreadable, isGeneral, isDueToOutage } = risk;
  if (unreadable.size === 0) return false;
  // `findGarbage` is called even during an outage, because that also gets the garbage out of the repair queue.
  const blocks = unreadable.values().take(maxReportedBlocks).map(parseBlock).toArray();
  const garbage = await findGarbage(blocks, call).catch(throwIfBug);
  return garbage?.length === unreadable.size && !isGeneral && !isDueToOutage;
}

/**
 * Returns the partitions in which some block may be unreadable, each with the volumes that cause this. A volume that
 * was given up has left the layouts, so it may have held any partition.
 */
function partitionsAtRisk(
  holdings: Holdings,
  layout: ClassLayout,
  { away, givenUp }: Readonly<Record<'away' | 'givenUp', readonly VolumeId[]>>,
): Map<number, readonly VolumeId[]> {
  const nodeOf = domainsAt(holdings.volumes, 'node');
  const planned = whenSettled({ ...holdings, layouts: [layout] });
  const [spareVolumes, spareNodes] = [mayFail(planned), mayFail(planned, { domainOf: nodeOf })];
  const areTooMany = (ids: readonly VolumeId[]) =>
    ids.length > spareVolumes && new Set(ids.map(nodeOf)).size > spareNodes;
  const inDoubt = partitionsInDoubt(holdings, layout);
  const isAllAtRisk = areTooMany(givenUp);
  const causes = new Map<number, readonly VolumeId[]>();
  for (let partition = 0; partition < partitionCount; partition++) {
    const ids = [...new Set([...givenUp, ...holdersOfPartition(layout, partition).filter((id) => away.includes(id))])];
    if (isAllAtRisk && !inDoubt.has(partition)) causes.set(partition, givenUp);
    else if (inDoubt.has(partition) || areTooMany(ids)) causes.set(partition, ids);
  }
  return causes;
}

function partitionKey(classId: number, partition: number): number {
  return classId * partitionCount + partition;
}

export function isAtRisk({ isGeneral, partitions }: Risk, { classId, name }: BlockAddress): boolean {
  return isGeneral || partitions.has(partitionKey(classId, partitionOf(name)));
}

const maxRepairsRead = 200;

/** The exact answer needs the whole repair queue. If that is long, looking up a few objects' blocks is cheaper. */
export async function mayBeAtRisk(storage: Storage, bucket: BucketRecord, call: CallOptions): Promise<boolean> {
  if (countUnreadable(storage) > 0) return true;
  const isAnyAway = volumesAway(storage).length > 0;
  if (isAnyAway && (await storage.repair.kv.range({ ...allRepairs, limit: maxRepairsRead }, call)).more) return true;
  return (await findRisk(storage, call)).buckets.some(({ id }) => id === bucket.id);
}
