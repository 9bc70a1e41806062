/** Faults of a fleet's members. They hold only a cache, so any number of them may lose anything. */

import { open } from 'node:fs/promises';
import { dirname } from 'node:path';
import { pick, type Random, shuffled } from '../../../src/base/random.ts';
import { type Host, systemDisk } from '../backends/backend.ts';
import { insist, objectsOf } from '../checks/reader.ts';
import { readThroughEdge, tenantOf } from '../clients/edge.ts';
import { filesBelow } from '../deployment/files.ts';
import { type DeploymentPlan, publishedBucket } from '../deployment/plan.ts';
import type { World } from '../world.ts';
import { type Fault, isRunning } from './fault.ts';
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

/** Light traffic can leave all caches empty, so each member first reads the latest objects. */
async function findFilledCache(world: World, random: Random) {
  const objects = objectsOf(world, publishedBucket).slice(-5);
  for (const node of shuffled(random, world.edge.nodes).filter(({ host }) => isRunning(host))) {
    await Promise.all(objects.map((object) => readThroughEdge(world, node, tenantOf(world, object), object)));
    const cache = node.host.outerPath(systemDisk, 'data', 'blocks');
    const files = (await filesBelow(cache)).filter((file) => dirname(file) !== cache && !file.endsWith('.new'));
    if (files.length > 0) return { host: node.host, files };
  }
  return undefined;
}

export const fleetFaults: Record<string, Fault> = {
  'killed members of the fleet': { ...outage(outages.kill, chooseMembers), fits },
  'frozen members of the fleet': { ...outage(outages.pause, chooseMembers), fits },
  'damaged cache of a member': {
    fits,
    affects: ['repair'],
    begin: async (world, random) => {
      const found = await insist(15_000, () => findFilledCache(world, random));
      if (found === undefined) return undefined;
      const { host, files } = found;
      // A running member trusts a file for a moment after it has verified it.
      await host.kill();
      for (const file of files) await damage(file, random);
      host.boot();
      return { text: `All ${files.length} cached blocks of ${host.name} are damaged during a reboot.` };
    },
  },
};
