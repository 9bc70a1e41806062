/**
 * Puts a node's volumes on one disk into one failure domain, without I/O. The domain takes the name that one of them
 * was given, because the names of devices can change at a reboot. See docs/design/placement.md.
 */

import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import type { VolumeEntry } from '../../catalog/records/volume-entry.ts';
import type { DomainPath } from '../../layout/layout.ts';

export type MachineDisks = {
  /** The disks below each volume that this machine has measured. No list is empty. */
  readonly ofVolumes: ReadonlyMap<VolumeId, readonly string[]>;
  /** The disks below the data directory. Undefined unless the machine is a node of a site. */
  readonly ofDataDirectory?: readonly string[] | undefined;
};

/** The failure domain that the volume has unless it shares a disk. */
export function givenDomainOf({ domain, givenDisk }: VolumeEntry): DomainPath {
  return givenDisk === undefined ? domain : withDisk(domain, givenDisk);
}

/** Returns the entries that have to change. A volume that was not measured stays in its domain. */
export function planDiskDomains(entries: readonly VolumeEntry[], disks: MachineDisks): VolumeEntry[] {
  const local = entries.filter(({ path }) => !isUrl(path));
  const nodes = Map.groupBy(local, ({ domain }) => domain.slice(0, -1).join('/'));
  const isMeasured = (entry: VolumeEntry) => isHolding(entry) && disks.ofVolumes.has(entry.id);
  return [...nodes.values()].flatMap((ofNode) => {
    const measured = ofNode.filter(isMeasured);
    if (measured.length === 0) return [];
    const disksOf = ({ id }: VolumeEntry) => disks.ofVolumes.get(id) ?? [];
    // A store does not become a trial by losing its other disks.
    const hasLostDisks = measured.length < ofNode.length && ofNode.some(({ givenDisk }) => givenDisk !== undefined);
    const active = measured.filter(({ state }) => state === 'active');
    const staying = active.length > 0 ? active : measured;
    const isOnSystemDisk = staying.flatMap(disksOf).some((disk) => disks.ofDataDirectory?.includes(disk) ?? true);
    const isTrial = connected(staying, disksOf).length === 1 && !hasLostDisks && (nodes.size === 1 || isOnSystemDisk);
    if (isTrial) return measured.flatMap((entry) => movedTo(entry, givenDomainOf(entry)[4]));
    const awaited = new Set(ofNode.flatMap((entry) => (isHolding(entry) && !isMeasured(entry) ? entry.domain[4] : [])));
    const linksOf = (entry: VolumeEntry) => [...disksOf(entry), givenDomainOf(entry).join('/')];
    return connected(measured, linksOf).flatMap((sharing) => {
      const kept = sharing.map(({ domain }) => domain[4]).find((name) => awaited.has(name));
      const name = kept ?? givenDomainOf(sharing.reduce(older))[4];
      return sharing.flatMap((entry) => movedTo(entry, name));
    });
  });
}

function older(left: VolumeEntry, right: VolumeEntry): VolumeEntry {
  if (left.addedAtMs === right.addedAtMs) return left.id < right.id ? left : right;
  return left.addedAtMs < right.addedAtMs ? left : right;
}

function isHolding({ state }: VolumeEntry): boolean {
  return state === 'active' || state === 'draining';
}

/** Groups the volumes that have a link in common, also by way of other volumes. */
function connected(
  entries: readonly VolumeEntry[],
  linksOf: (entry: VolumeEntry) => readonly string[],
): VolumeEntry[][] {
  let groups: { readonly members: VolumeEntry[]; readonly links: readonly string[] }[] = [];
  for (const entry of entries) {
    const own = linksOf(entry);
    const joined = groups.filter(({ links }) => own.some((link) => links.includes(link)));
    const members = [...joined.flatMap((group) => group.members), entry];
    const links = [...joined.flatMap((group) => group.links), ...own];
    groups = [...groups.filter((group) => !joined.includes(group)), { members, links }];
  }
  return groups.map(({ members }) => members);
}

/** Returns the changed entry, or nothing if the volume is in that domain already. */
function movedTo(entry: VolumeEntry, disk: string): VolumeEntry[] {
  if (entry.domain[4] === disk) return [];
  const given = givenDomainOf(entry)[4];
  return [{ ...entry, domain: withDisk(entry.domain, disk), givenDisk: given === disk ? undefined : given }];
}

function withDisk([site, zone, rack, node]: DomainPath, disk: string): DomainPath {
  return [site, zone, rack, node, disk];
}
