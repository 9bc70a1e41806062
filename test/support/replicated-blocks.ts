/** Helpers for tests of repair: store single blocks in a site in memory, find their copies, damage them. */
import type { BlockAddress } from '../../src/contracts/storage/block-address.ts';
import type { VolumeId } from '../../src/contracts/storage/ids.ts';
import { copysetOf } from '../../src/store/layout/layout.ts';
import type { BlockLocation } from '../../src/store/replica/block-store.ts';
import type { MemoryVolume } from '../../src/store/volume/memory/memory-volume.ts';
import { readWholeBlock } from '../../src/store/volume/read-block.ts';
import { bodyOf } from './bodies.ts';
import type { MemoryStorage } from './memory-storage.ts';

export const noHeaders = { metadata: {} };

/** Stores an object that consists of one new block and returns the block's address. */
export async function putBlock(storage: MemoryStorage, bucket: string, key: string): Promise<BlockAddress> {
  const known = new Set((await listBlocks(storage)).map(({ name }) => name));
  const bytes = storage.context.random.bytes(100);
  await storage.store.put(bucket, key, { body: bodyOf(bytes), headers: noHeaders });
  const address = (await listBlocks(storage)).find(({ name }) => !known.has(name));
  if (address === undefined) throw new Error(`${key} made no block of its own`);
  return address;
}

export async function listBlocks(storage: MemoryStorage): Promise<BlockAddress[]> {
  const items = await Array.fromAsync(storage.repair.inventory.scan({ from: 0, to: 1024 }));
  return items.map(({ address }) => address);
}

/** Lists the block and takes delete tokens, as a collector does. The returned function deletes the listed copies. */
export async function preparePurge(
  { repair, context }: Pick<MemoryStorage, 'repair' | 'context'>,
  { name, classId }: BlockLocation,
): Promise<() => Promise<boolean>> {
  const items = await Array.fromAsync(repair.inventory.scan({ from: 0, to: 1024 }));
  const stored = items.find(({ address }) => address.name === name && address.classId === classId)?.stored ?? [];
  const tokens = await context.blocks.deleteTokens(stored.map(({ volume }) => volume));
  return () => context.blocks.purge({ name, classId, stored }, tokens);
}

export function volumeOf(storage: MemoryStorage, id: VolumeId): MemoryVolume {
  const volume = storage.registry.volume(id);
  if (volume === undefined) throw new Error(`volume ${id} is not open`);
  return volume as MemoryVolume;
}

/** The copyset of the current layout. */
export async function copysetNow(
  storage: MemoryStorage,
  { name, classId }: BlockAddress,
): Promise<readonly VolumeId[]> {
  return copysetOf(await storage.repair.layouts.refresh(classId), name);
}

/** Volumes with an intact copy. */
export async function goodCopies(storage: MemoryStorage, address: BlockAddress): Promise<VolumeId[]> {
  const checks = storage.registry.all().map(async ({ entry, volume }) => {
    if (volume === undefined) return [];
    return readWholeBlock(volume, address).then(
      () => [entry.id],
      () => [],
    );
  });
  return (await Promise.all(checks)).flat();
}

/** Flips one bit of the payload. */
export function damage(storage: MemoryStorage, id: VolumeId, address: BlockAddress): void {
  volumeOf(storage, id).corrupt(address, (stored) => stored.map((byte, at) => (at === 130 ? byte ^ 1 : byte)));
}
