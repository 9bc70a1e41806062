/** Determines the failure domain of a new volume, and checks that the domains allow an even distribution of data. */

import { CopysetError } from '../../base/errors.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { isUrl } from '../../contracts/storage/volume-location.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import { type DomainPath, domainLevels, type LayoutVolume } from '../layout/layout.ts';
import { planningInput } from '../layout/planning-input.ts';
import { planDiskDomains } from '../replica/core/disk-domains.ts';
import type { MeasuredVolume } from './weights.ts';

const unnamed: DomainPath = ['site', 'zone', 'rack', 'node', 'disk'];
/** A volume that stores more than this many times its fair share of the data is full long before the others. */
const maxOverload = 2;

/**
 * Parses `zone/rack/node/disk`, or a suffix of it such as `node/disk`. The omitted levels are copied from the other
 * volumes.
 */
export function domainOf(text: string, others: readonly DomainPath[]): DomainPath {
  const given = text.split('/');
  const missing = domainLevels.length - given.length;
  const candidates = new Set(others.map((other) => other.slice(0, missing).join('/')));
  if (candidates.size > 1)
    throw new CopysetError(
      'request.invalid',
      `The volumes are in several failure domains: ${[...candidates].join(', ')}. ` +
        `Say which one the new volume belongs to, for example --domain ${[...candidates][0]}/${given.join('/')}`,
    );
  const [shared = unnamed] = others;
  return [...shared.slice(0, missing), ...given] as unknown as DomainPath;
}

type Located = { readonly id: VolumeId; readonly path: string };

/** The zone and the rack in a node's configuration. */
export type NodeLabels = { readonly zone?: string | undefined; readonly rack?: string | undefined };

/** The name of a volume's zone or rack; undefined if it has only the default name. */
export function namedLevel(domain: readonly string[], level: keyof NodeLabels): string | undefined {
  const at = domainLevels.indexOf(level);
  return domain[at] === unnamed[at] ? undefined : domain[at];
}

export type SitePlace = {
  readonly labels?: NodeLabels | undefined;
  /** The name of the node that adds the volume. */
  readonly node: string;
  /** The volumes on that node's disks. */
  readonly own: readonly Located[];
  /** The other active volumes of the site. */
  readonly others: readonly (Located & { readonly domain: DomainPath })[];
};

/**
 * Adds the node level to the domain of a new volume in a site, unless `given` has it. A disk joins the other disks of
 * its node. A storage engine does not fail with any node, so next to the disks of nodes it counts as a node itself.
 */
export function domainInSite({ id, path }: Located, given: string | undefined, site: SitePlace): string {
  const { own, others } = site;
  const disk = given ?? id;
  if (disk.includes('/')) return disk;
  const isOwn = (other: Located) => own.some((each) => each.id === other.id);
  if (!isUrl(path)) return `${others.find(isOwn)?.domain.slice(0, -1).join('/') ?? domainOfNode(site)}/${disk}`;
  const hasNamedNodes = others.some(({ domain }) => domain.at(-2) !== unnamed.at(-2));
  const willHaveNamedNodes = own.length > 0 && !others.some(isOwn);
  return hasNamedNodes || willHaveNamedNodes ? `${disk}/${disk}` : disk;
}

/**
 * Returns `zone/rack/node` for a node's first disks. A label is left out while the other disks have none, because the
 * only node in a rack would get a copy of every block. cluster/topology.ts applies it when all nodes have one.
 */
export function domainOfNode({ node, labels = {}, others }: SitePlace): string {
  const disks = others.filter(({ path }) => !isUrl(path));
  const nameAt = (level: keyof NodeLabels) => {
    const at = domainLevels.indexOf(level);
    const used = [...new Set(disks.map(({ domain }) => domain[at]))];
    if (labels[level] === undefined && used.length > 1)
      throw new CopysetError(
        'request.invalid',
        `The other nodes are in several ${level}s: ${used.join(', ')}. Set the option ${level} for node ${node}`,
      );
    return used.length === 1 && used[0] === unnamed[at] ? used[0] : (labels[level] ?? used[0] ?? unnamed[at]);
  };
  return `${nameAt('zone')}/${nameAt('rack')}/${node}`;
}

/**
 * Puts the first volumes of a machine that share a disk into one failure domain, so that no layout takes them for
 * separate disks. `others` are the volumes of the other nodes, and `ofDataDirectory` is only for a node.
 */
export function onTheirDisks(
  added: readonly MeasuredVolume[],
  others: readonly VolumeEntry[] = [],
  ofDataDirectory?: readonly string[],
): MeasuredVolume[] {
  const ofVolumes = new Map(added.flatMap(({ entry, disks }) => (disks?.length ? [[entry.id, disks] as const] : [])));
  const moved = planDiskDomains([...others, ...added.map(({ entry }) => entry)], { ofVolumes, ofDataDirectory });
  return added.map((volume) => ({ ...volume, entry: moved.find(({ id }) => id === volume.entry.id) ?? volume.entry }));
}

/** Refuses a volume that is almost alone in its failure domain, because it would get a copy of nearly every block. */
export function refuseOverload(copies: number, volumes: readonly LayoutVolume[], added: LayoutVolume): void {
  const overload = overloads(copies, volumes).get(added.id) ?? 1;
  if (overload <= maxOverload) return;
  throw new CopysetError(
    'request.invalid',
    `In failure domain ${added.domain.join('/')} the new volume would store ${overload.toFixed(1)} times its share, ` +
      'because few other volumes are there. Choose another one with --domain, or give --allow-unbalanced if you are ' +
      'about to add more volumes there',
  );
}

/** Refuses these volumes if one of them would be full long before the others. */
export function refuseUnbalanced(copies: number, volumes: readonly LayoutVolume[]): void {
  const [[id, overload] = ['', 1]] = [...overloads(copies, volumes)].toSorted(([, left], [, right]) => right - left);
  const volume = volumes.find((each) => each.id === id);
  if (volume === undefined || overload <= maxOverload) return;
  throw new CopysetError(
    'request.invalid',
    `The volume in failure domain ${volume.domain.join('/')} would store ${overload.toFixed(1)} times its share, ` +
      'because few other volumes are there. Put about as many volumes into each failure domain',
  );
}

/**
 * Returns, for each volume, the ratio of the data that it stores to the data that it would store if every volume were
 * in its own failure domain.
 */
function overloads(copies: number, volumes: readonly LayoutVolume[]): Map<VolumeId, number> {
  const flat = volumes.map((volume): LayoutVolume => ({ ...volume, domain: ['', '', '', '', volume.id] }));
  const fair = planningInput(copies, flat);
  // `fair` and `actual` both list the volumes in the order of their ids.
  const actual = planningInput(copies, volumes);
  return new Map(
    actual.volumes.map(({ id }, at) => [id, (actual.shares[at] as number) / Math.max(1, fair.shares[at] as number)]),
  );
}
