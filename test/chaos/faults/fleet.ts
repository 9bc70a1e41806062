/** Faults of a fleet's members. They hold only a cache, so any number of them may lose anything. */

import { open } from 'node:fs/promises';
import { dirname } from 'node:path';
import { pick, type Random, shuffled } from '../../../src/base/random.ts';
import { type Host, systemDisk } from '../backends/backend.ts';
import { filesBelow } from '../deployment/files.ts';
import type { DeploymentPlan } from '../deployment/plan.ts';
import type { World } from '../world.ts';
import { type Fault, isRunning, pickIfAny } from './fault.ts';
import { outage, outages } from './machines.ts';

function fits({ fleet }: DeploymentPlan): boolean {
  return fleet !== undefined;
}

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
  'killed members of the fleet': { ...outage(outages.kill, chooseMembers), fits },
  'frozen members of the fleet': { ...outage(outages.pause, chooseMembers), fits },
  'damaged cache of a member': {
    fits,
    affects: ['repair'],
    begin: async (world, random) => {
      const host = pickIfAny(random, chooseMembers(world, random).filter(isRunning));
      if (host === undefined) return undefined;
      const cache = host.outerPath(systemDisk, 'data', 'blocks');
      const files = (await filesBelow(cache)).filter((file) => dirname(file) !== cache && !file.endsWith('.new'));
      if (files.length === 0) return undefined;
      // A running member trusts a file for a moment after it has verified it.
      await host.kill();
      for (const file of files) await damage(file, random);
      host.boot();
      return { text: `All ${files.length} cached blocks of ${host.name} are damaged during a reboot.` };
    },
  },
};
