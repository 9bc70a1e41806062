/** Calculates how many nodes, volumes, racks and zones may still fail, from the copies that a site really has. */

import type { CallOptions } from '../../base/async/abort.ts';
import { partitionOf } from '../../base/block-name.ts';
import { isUrl } from '../../base/config/volume-location.ts';
import type { VolumeId } from '../../base/ids.ts';
import { scanRepairQueue } from '../catalog/repair-queue.ts';
import { type ClassLayout, type Copyset, copysetOf, domainLevels } from '../layout/layout.ts';
import { isQuorum, startWriteSet } from './core/write-set.ts';
import type { ReplicaState } from './readability.ts';
import type { VolumeRegistry } from './volume-registry.ts';

/** A placement class that some bucket uses. */
type UsedClass = { readonly classId: number; readonly writeQuorum: number };

type Level = (typeof domainLevels)[number];

/** The queue is in the order of block names, which are hashes. So its first entries are a fair sample. */
const maxQueueEntries = 5_000;

/** A node that accepts the requests of clients. It cannot use the disks of the nodes that it does not reach. */
export type ServingNode = { readonly name: string; readonly cannotReach: readonly string[] };

export type SurvivalQuestion = {
  readonly serving: readonly ServingNode[];
  /** Nodes that count as down although they may be up. */
  readonly without?: readonly string[];
};

/** A count is negative if too much has failed already, and undefined if the site has only one such domain. */
export async function survivalOf(
  state: ReplicaState,
  { classes, serving, without = [] }: SurvivalQuestion & { readonly classes: readonly UsedClass[] },
  call: CallOptions,
) {
  const { registry, layouts } = state;
  // A volume in S3 or HDFS survives the failure of the node that has it open.
  const nodeOf = (id: VolumeId) => (isUrl(registry.get(id)?.entry.path ?? '') ? undefined : registry.get(id)?.node);
  const available = (ids: Copyset, missed: readonly string[]) =>
    ids.filter((id) => registry.isAvailable(id) && !missed.includes(nodeOf(id) ?? ''));
  const stored: Copyset[] = await incompleteCopysets(state, call);
  const targets: { writable: Copyset; areEnough: (left: Copyset) => boolean }[] = [];
  for (const { classId, writeQuorum } of new Map(classes.map((each) => [JSON.stringify(each), each])).values()) {
    const layout = await layouts.current(classId, call);
    stored.push(...holdersOfAll(layout));
    for (const copyset of distinct(layout.copysets)) {
      const writable = copyset.filter((id) => registry.get(id)?.isFull !== true);
      targets.push({ writable, areEnough: writesSucceed(registry, copyset, writeQuorum) });
    }
  }
  const copies = distinct(stored);
  const staying = serving
    .filter(({ name }) => !without.includes(name))
    .map(({ name, cannotReach }) => ({ name, cannotReach: [...cannotReach, ...without] }));
  const domainOf = (id: VolumeId, level: Level) =>
    registry
      .get(id)
      ?.entry.domain.slice(0, domainLevels.indexOf(level) + 1)
      .join('/');
  const count = (ids: Copyset, level: Level) => new Set(ids.map((id) => domainOf(id, level))).size;
  const spareCopies = (level: Level, missed: readonly string[]) =>
    least(copies, (copyset) => count(available(copyset, missed), level) - 1);
  const spareAt = (level: Level) => {
    const holding = registry.holding().map(({ entry }) => entry.id);
    if (count(holding, level) <= 1) return undefined;
    const places = new Map(holding.map((id) => [nodeOf(id), domainOf(id, level)]));
    return spareOfSite(
      staying,
      (missed) => spareCopies(level, missed),
      (node) => places.get(node),
    );
  };
  return {
    nodesForReads: spareOfSite(staying, (missed) =>
      least(copies, (copyset) => spareNodes(available(copyset, missed), nodeOf, (left) => left.length > 0)),
    ),
    nodesForWrites: spareOfSite(staying, (missed) =>
      least(targets, ({ writable, areEnough }) => spareNodes(available(writable, missed), nodeOf, areEnough)),
    ),
    volumes: spareCopies('disk', without),
    racksForReads: spareAt('rack'),
    zonesForReads: spareAt('zone'),
  };
}

/**
 * Returns how many domains can fail so that some node still serves all requests. `spareWithout` says how many failures
 * a node tolerates if it misses the given nodes. The site survives N failures if more than N domains have a node that
 * tolerates N, because one of these nodes remains. While links are cut, the site may survive more than that.
 * A node without a known domain is taken to remain.
 */
function spareOfSite(
  serving: readonly ServingNode[],
  spareWithout: (missed: readonly string[]) => number,
  domainOf: (node: string) => string | undefined = (node) => node,
): number {
  const best = new Map<string | undefined, number>();
  for (const alike of Map.groupBy(serving, ({ cannotReach }) => cannotReach.toSorted().join()).values()) {
    const spare = spareWithout(alike[0]?.cannotReach ?? []);
    for (const domain of alike.map(({ name }) => domainOf(name)))
      best.set(domain, Math.max(spare, best.get(domain) ?? -1));
  }
  const descending = [...best.values()].toSorted((left, right) => right - left);
  return Math.max(best.get(undefined) ?? -1, ...descending.map((spare, others) => Math.min(spare, others)));
}

function least<Item>(items: readonly Item[], spareOf: (item: Item) => number): number {
  return items.reduce((fewest, item) => Math.min(fewest, spareOf(item)), Number.MAX_SAFE_INTEGER);
}

/** While a partition moves, some blocks are only on its old volumes and some only on its new ones. */
function holdersOfAll({ copysets, moving }: ClassLayout): Copyset[] {
  return [...copysets, ...[...moving.values()].filter((previous) => previous.length > 0)];
}

/** The copysets of the blocks in the repair queue, without the volumes that lack the block. */
async function incompleteCopysets({ layouts, repair }: ReplicaState, call: CallOptions): Promise<Copyset[]> {
  const found: Copyset[] = [];
  for await (const { record } of scanRepairQueue(repair.kv, call)) {
    const layout = await layouts.current(record.classId, call);
    const previous = layout.moving.get(partitionOf(record.name)) ?? [];
    const copysets = [copysetOf(layout, record.name), ...(previous.length > 0 ? [previous] : [])];
    const holders = copysets.map((copyset) => copyset.filter((id) => !record.volumes.includes(id)));
    if (found.push(...holders) >= maxQueueEntries) break;
  }
  return found;
}

function distinct(copysets: readonly Copyset[]): Copyset[] {
  return [...new Map(copysets.map((copyset) => [copyset.toSorted().join(), copyset])).values()];
}

function writesSucceed(registry: VolumeRegistry, targets: Copyset, quorum: number): (left: Copyset) => boolean {
  const set = startWriteSet({ targets, quorum, domainOf: (id) => registry.domainOf(id), nodeOf: registry.nodeOf });
  return (left) => isQuorum(set, left);
}

/** How many nodes can fail so that the remaining copies are enough. */
function spareNodes(
  left: Copyset,
  nodeOf: (id: VolumeId) => string | undefined,
  areEnough: (left: Copyset) => boolean,
): number {
  if (!areEnough(left)) return -1;
  const nodes = new Set(left.flatMap((id) => nodeOf(id) ?? []));
  const without = (node: string) => left.filter((id) => nodeOf(id) !== node);
  return Math.min(...[...nodes].map((node) => 1 + spareNodes(without(node), nodeOf, areEnough)));
}
