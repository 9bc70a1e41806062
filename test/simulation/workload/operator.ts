/** What an operator does with volumes. */
import { pick } from '../../../src/base/random.ts';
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

/** Adds devices until there is one more than copies, so that the store can repair itself. */
export async function replaceGivenUp(world: World, life: Life): Promise<void> {
  while (activeDevices(world, life).length < minDevices) await addNewVolume(world, life);
}

export async function leave(world: World, life: Life, state: 'draining' | 'retired'): Promise<void> {
  const registered = pick(world.random, activeVolumes(life));
  world.note(`volume ${registered.entry.id} on ${deviceOf(world, registered)} is ${state}`);
  await life.leaveVolume(registered.entry.id, state);
}
