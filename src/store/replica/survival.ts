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

/** The queue is in the order of block names, which are hashes. So its first entries are a fair sample. */
const maxQueueEntries = 5_000;

export type SurvivalQuestion = {
  readonly nodesUp: number;
  /** Nodes that count as down although they may be up. */
  readonly without?: readonly string[];
};

/** A count is negative if too much has failed already, and undefined if the site has only one such domain. */
export async function survivalOf(
  state: ReplicaState,
  { classes, nodesUp, without = [] }: SurvivalQuestion & { readonly classes: readonly UsedClass[] },
  call: CallOptions,
) {
  const { registry, layouts } = state;
  // A volume in S3 or HDFS survives the failure of the node that has it open.
  const nodeOf = (id: VolumeId) => (isUrl(registry.get(id)?.entry.path ?? '') ? undefined : registry.get(id)?.node);
  const available = (ids: Copyset) =>
    ids.filter((id) => registry.isAvailable(id) && !without.includes(nodeOf(id) ?? ''));
  const stored: Copyset[] = await incompleteCopysets(state, call);
  let nodesForWrites = nodesUp - 1;
  for (const { classId, writeQuorum } of new Map(classes.map((each) => [JSON.stringify(each), each])).values()) {
    const layout = await layouts.current(classId, call);
    stored.push(...holdersOfAll(layout));
    for (const copyset of distinct(layout.copysets)) {
      const writable = available(copyset).filter((id) => registry.get(id)?.isFull !== true);
      const spare = spareNodes(writable, nodeOf, writesSucceed(registry, copyset, writeQuorum));
      nodesForWrites = Math.min(nodesForWrites, spare);
    }
  }
  const copies = distinct(stored).map(available);
  const least = (start: number, spare: (copyset: Copyset) => number) =>
    copies.reduce((fewest, copyset) => Math.min(fewest, spare(copyset)), start);
  const nodesForReads = least(nodesUp - 1, (copyset) => spareNodes(copyset, nodeOf, (left) => left.length > 0));
  const spareAt = (level: (typeof domainLevels)[number]) => {
    const domainOf = (id: VolumeId) =>
      registry
        .get(id)
        ?.entry.domain.slice(0, domainLevels.indexOf(level) + 1)
        .join('/');
    const count = (ids: Copyset) => new Set(ids.map(domainOf)).size;
    const isDivided = level === 'disk' || count(registry.holding().map(({ entry }) => entry.id)) > 1;
    return isDivided ? least(Number.MAX_SAFE_INTEGER, (copyset) => count(copyset) - 1) : undefined;
  };
  return {
    nodesForReads,
    nodesForWrites,
    volumes: spareAt('disk') ?? 0,
    racksForReads: spareAt('rack'),
    zonesForReads: spareAt('zone'),
  };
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
