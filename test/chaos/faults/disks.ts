/** Faults of disks. Data is destroyed only if `status` says that the site survives that. */

import { pick, type Random, shuffled } from '../../../src/base/random.ts';
import { isWhole } from '../../support/whole.ts';
import { type Host, systemDisk } from '../backends/backend.ts';
import { askSite } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import type { DeploymentPlan } from '../deployment/plan.ts';
import type { World } from '../world.ts';
import { type Fault, isRunning, pickIfAny, untilNoticed } from './fault.ts';

export function dataDisksOf({ disks }: Host): string[] {
  return [...disks.keys()].filter((disk) => disk !== systemDisk);
}

export function hasDisks({ sites }: DeploymentPlan): boolean {
  return sites.some(({ hasS3Volumes }) => !hasS3Volumes);
}

export function chooseNodeWithDisks({ deployment }: World, random: Random): Node | undefined {
  return pickIfAny(
    random,
    deployment.nodes.filter(({ host }) => isRunning(host) && dataDisksOf(host).length > 0),
  );
}

/** Returns disks of the node that may be destroyed according to `status`. */
export async function chooseExpendableDisks(world: World, node: Node, random: Random): Promise<string[]> {
  await untilNoticed(world);
  const status = (await askSite(world.deployment.site(node.site)))?.status;
  const count = status?.survives?.volumes ?? Number(isWhole(status?.safety) && status.hasSingleCopy === false);
  // A write that is under way has only two copies. They are on two nodes only if several nodes have disks.
  const isSpread = (status?.nodes ?? []).filter(({ disks }) => disks === 'active').length > 2;
  return shuffled(random, dataDisksOf(node.host)).slice(0, Math.max(0, isSpread ? count : Math.min(count, 1)));
}

export const diskFaults: Record<string, Fault> = {
  'replaced disk': {
    fits: hasDisks,
    drillsOn: ['coded server', 'cluster'],
    variants: ['while it runs', 'during a reboot'],
    affects: ['repair'],
    remedies: 2,
    begin: async (world, random, variant) => {
      const node = chooseNodeWithDisks(world, random);
      const disks = node === undefined ? [] : await chooseExpendableDisks(world, node, random);
      if (node === undefined || disks.length === 0) return undefined;
      if (variant === 'during a reboot') await node.host.kill();
      for (const disk of disks) await node.host.installDisk(disk, pick(random, [300, 1500]));
      node.host.boot();
      return { text: `${node.name} gets empty disks in place of ${disks.join(' and ')}, ${variant}.` };
    },
  },
};
