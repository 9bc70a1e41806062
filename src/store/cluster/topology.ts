/**
 * Moves disks into the zones and racks that their nodes' configurations name. Nodes get a new configuration one after
 * the other, so a level changes only when every node with disks has a name for it. Otherwise the first node would be
 * alone in its rack for a while, and would be given a copy of every block.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { isCopysetError } from '../../base/errors.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { isUrl } from '../../contracts/storage/volume-location.ts';
import type { NodeState } from '../catalog/nodes.ts';
import { changePlacement, readPlacement } from '../catalog/placement.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import { type DomainPath, domainLevels } from '../layout/layout.ts';
import { changeManyVolumes } from '../replica/change-volumes.ts';
import { type NodeLabels, refuseUnbalanced } from '../startup/failure-domain.ts';
import type { Storage } from '../startup/storage.ts';

const levels = ['zone', 'rack'] as const;
const disksPerCommit = 50;

export type Relabeling = {
  /** The new domains of the volumes that have to move. */
  readonly domains: ReadonlyMap<VolumeId, DomainPath>;
  /** Why the configured zones or racks are not in force. */
  readonly problem?: string | undefined;
};

export type LabeledNode = NodeLabels & { readonly name: string; readonly volumes?: readonly VolumeId[] | undefined };

/** `copies` is the store's default. This function does no I/O. */
export function planRelabeling(
  copies: number,
  volumes: readonly VolumeEntry[],
  nodes: readonly LabeledNode[],
): Relabeling {
  const active = volumes.filter(({ state }) => state === 'active');
  const disks = active.filter(({ path }) => !isUrl(path));
  const owners = new Map(nodes.flatMap((node) => (node.volumes ?? []).map((id) => [id, node])));
  const ownerOf = ({ id, domain }: VolumeEntry) => owners.get(id) ?? nodes.find(({ name }) => name === domain.at(-2));
  const domains = new Map<VolumeId, DomainPath>();
  let problem: string | undefined;
  for (const level of levels) {
    const at = domainLevels.indexOf(level);
    const misplaced = disks.filter((disk) => (ownerOf(disk)?.[level] ?? disk.domain[at]) !== disk.domain[at]);
    const unlabeled = disks.filter((disk) => ownerOf(disk)?.[level] === undefined);
    if (misplaced.length > 0 && unlabeled.length > 0) {
      const names = [...new Set(unlabeled.map((disk) => ownerOf(disk)?.name ?? disk.domain.at(-2)))].join(', ');
      problem ??= `The configured ${level}s are not in force yet. Set the option ${level} on ${names} too.`;
      continue;
    }
    for (const disk of misplaced) {
      const domain = (domains.get(disk.id) ?? disk.domain).with(at, ownerOf(disk)?.[level] ?? '');
      domains.set(disk.id, domain as unknown as DomainPath);
    }
  }
  try {
    const moved = active.map((entry) => ({ ...entry, domain: domains.get(entry.id) ?? entry.domain }));
    if (domains.size > 0) refuseUnbalanced(copies, moved);
    return { domains, problem };
  } catch (error) {
    if (!isCopysetError(error, 'request.invalid')) throw error;
    return { domains: new Map(), problem: `The configured zones and racks are not in force. ${error.message}.` };
  }
}

export function currentRelabeling({ registry, context }: Storage, nodes: readonly NodeState[]): Relabeling {
  // If two nodes list a volume, the one that is running has it now.
  const liveLast = nodes.toSorted((left, right) => Number(left.isLive) - Number(right.isLive));
  return planRelabeling(
    context.bucketDefaults.copies,
    registry.all().map(({ entry }) => entry),
    liveLast.map(({ name, heartbeat }) => ({ name, ...heartbeat })),
  );
}

/**
 * Commits the new domains, if there are any. They may not fit into one commit. So the layouts change only with the last
 * node, and are never planned while some nodes are still in their old racks.
 */
export async function applyLabels(storage: Storage, nodes: readonly NodeState[], call: CallOptions): Promise<void> {
  const { domains } = currentRelabeling(storage, nodes);
  if (domains.size === 0) return;
  const { kv } = storage.repair;
  const relabel = (entry: VolumeEntry) => {
    const domain = domains.get(entry.id) ?? entry.domain;
    return domain.join('/') === entry.domain.join('/') ? [] : [{ ...entry, domain }];
  };
  const { volumes: stored } = await readPlacement(kv, call);
  const changes = stored.flatMap((before) => relabel(before.record).map((after) => ({ before, after })));
  for (const ofNode of [...Map.groupBy(changes, ({ after }) => after.domain.at(-2)).values()].slice(0, -1)) {
    for (let at = 0; at < ofNode.length; at += disksPerCommit) {
      const volumes = ofNode.slice(at, at + disksPerCommit);
      // After a conflict, the next round continues.
      if (!(await changePlacement(kv, { volumes, layouts: [] }, call))) return;
    }
  }
  await changeManyVolumes(kv, (volumes) => volumes.flatMap(relabel), call);
}
