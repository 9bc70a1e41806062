/** Faults of a fleet's members. They hold only a cache, so any number of them may lose anything. */
import { open } from 'node:fs/promises';
import { pick, type Random, shuffled } from '../../../src/base/random.ts';
import { type Host, systemDisk } from '../deployment/host.ts';
import type { World } from '../world.ts';
import { type Fault, isRunning, pickIfAny } from './fault.ts';
import { outage, outages } from './machines.ts';

/** Chooses some members, but not all. */
function chooseMembers({ edge: { nodes } }: World, random: Random): Host[] {
  const hosts = shuffled(random, nodes).map(({ host }) => host);
  return hosts.slice(1 + random.integer(hosts.length - 1));
}

async function damage(path: string, random: Random): Promise<void> {
  // The member may have evicted the block meanwhile.
  await using file = await open(path, 'r+').catch(() => undefined);
  if (file === undefined) return;
  const at = Math.floor(random.float() * (await file.stat()).size);
  await pick(random, [() => file.truncate(at), () => file.write('damaged', at), () => file.write('damaged', at)])();
}

export const fleetFaults: Record<string, Fault> = {
  'killed members of the fleet': outage(outages.kill, chooseMembers),
  'frozen members of the fleet': outage(outages.pause, chooseMembers),
  'damaged cache of a member': {
    begin: async (world, random) => {
      const host = pickIfAny(random, chooseMembers(world, random).filter(isRunning));
      const found = await host?.shell(`find ${systemDisk}/data/blocks -mindepth 2 -type f ! -name '*.new' || :`);
      const files = found?.split('\n').filter((file) => file !== '') ?? [];
      if (host === undefined || files.length === 0) return undefined;
      // A running member trusts a file for a moment after it has verified it.
      await host.kill();
      for (const file of files) await damage(host.outerPath(file), random);
      host.boot();
      return { text: `All ${files.length} cached blocks of ${host.name} are damaged during a reboot.` };
    },
  },
};
