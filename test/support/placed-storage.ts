import { changeVolumes } from '../../src/store/replica/change-volumes.ts';
import { startMemoryStorage } from './memory-storage.ts';

/** Starts a store in memory. `places` has a word for each disk, with one letter each for its zone, rack and node. */
export async function startPlacedStorage(places: string) {
  const words = places.split(' ');
  const memory = await startMemoryStorage({ volumes: words.length, isFormatted: true });
  const disks = memory.registry.all();
  for (const [at, disk] of disks.entries()) {
    const [zone = '', rack = '', node = ''] = words[at] ?? '';
    disk.entry = { ...disk.entry, domain: ['site', zone, rack, node, `disk${at}`] };
  }
  await changeVolumes(memory.kv, () => disks.map(({ entry }) => entry));
  return { ...memory, layouts: memory.repair.layouts };
}
