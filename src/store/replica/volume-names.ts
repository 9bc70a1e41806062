/** The names under which people see the volumes of a store. */
import { volumeNames } from '../../contracts/admin/volume-names.ts';
import { isUrl } from '../../contracts/storage/volume-location.ts';
import type { VolumeRegistry } from './volume-registry.ts';

/** In a site, the name of a disk begins with its node, as in `node2/disk1`. */
export function namesOfVolumes(registry: VolumeRegistry): ReadonlyMap<string, string> {
  const byNode = Map.groupBy(registry.all(), ({ entry, node }) => (isUrl(entry.path) ? undefined : node));
  const names = [...byNode].flatMap(([node, volumes]) => {
    const short = volumeNames(volumes.map(({ entry }) => ({ ...entry, isInUse: entry.state === 'active' })));
    return [...short].map(([id, name]) => [id, node === undefined ? name : `${node}/${name}`] as const);
  });
  return new Map(names);
}

/** Returns the id if the volume is unknown. */
export function nameOfVolume(registry: VolumeRegistry, id: string): string {
  return namesOfVolumes(registry).get(id) ?? id;
}
