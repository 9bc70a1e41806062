/** What an operator does with volumes. */

import { pick } from '../../../src/base/random.ts';
import type { VolumeId } from '../../../src/contracts/storage/ids.ts';
import { holdersOfPartition } from '../../../src/store/layout/layout.ts';
import type { RegisteredVolume } from '../../../src/store/replica/volume-registry.ts';
import type { Life } from '../life.ts';
import type { World } from '../world.ts';

const maxActive = 8;
export const minDevices = 4;

function activeVolumes(life: Life): RegisteredVolume[] {
  return life.storage.registry.all().filter(({ entry, volume }) => entry.state === 'active' && volume !== undefined);
}

function deviceOf(world: World, registered: RegisteredVolume): string {
  return world.machine.slots.find(({ id }) => id === registered.entry.id)?.device ?? '';
}

/** Devices with a volume that accepts blocks. */
export function activeDevices(world: World, life: Life): string[] {
  return [...new Set(activeVolumes(life).map((registered) => deviceOf(world, registered)))];
}

/** Adds a volume on a new device. */
export async function addNewVolume(world: World, life: Life): Promise<void> {
  if (activeVolumes(life).length >= maxActive) return;
  const slot = await world.machine.addSlot(`d${world.machine.slots.length + 10}`);
  world.note(`a new volume ${slot.id} on ${slot.device}`);
  await life.addVolume(slot);
}

/** Adds devices until there is one more than copies, and one for each journal, so that the store can repair itself. */
export async function replaceGivenUp(world: World, life: Life): Promise<void> {
  const needed = Math.max(minDevices, life.kv.journalStatus().members.length);
  while (activeDevices(world, life).length < needed && activeVolumes(life).length < maxActive)
    await addNewVolume(world, life);
}

/**
 * Returns the wiped volumes that only an operator can give up. Copies on a volume whose sync has failed do not count,
 * so the store may wait for another holder of the same partition. No other reason to wait is accepted.
 */
export function awaitedInVain(world: World, life: Life): VolumeId[] {
  const { registry, layouts } = life.storage;
  const hasFailedSync = (id: VolumeId) => registry.get(id)?.entry.cause === 'sync-failed';
  const hasFailedPartner = (id: VolumeId) =>
    layouts
      .allCached()
      .flatMap((layout) => [...layout.moving.keys()].map((partition) => holdersOfPartition(layout, partition)))
      .some((holders) => holders.includes(id) && holders.some(hasFailedSync));
  return world.machine.slots.flatMap(({ id, isWiped }) =>
    isWiped && life.isAwaited(id) && hasFailedPartner(id) ? id : [],
  );
}

export async function giveUp(world: World, life: Life, id: VolumeId): Promise<void> {
  world.note(`the operator gives up volume ${id}`);
  await life.leaveVolume(id, 'lost');
  await replaceGivenUp(world, life);
}

export async function leave(world: World, life: Life, state: 'draining' | 'retired'): Promise<void> {
  const registered = pick(world.random, activeVolumes(life));
  world.note(`volume ${registered.entry.id} on ${deviceOf(world, registered)} is ${state}`);
  await life.leaveVolume(registered.entry.id, state);
}
