/** Takes away the zones that `status` calls spare, or else its spare racks. */
import { setTimeout as sleep } from 'node:timers/promises';
import { shuffled } from '../../../src/base/random.ts';
import { sparePieces, takeCensus } from '../checks/census.ts';
import { askSite, domainOf } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import type { SitePlan } from '../deployment/plan.ts';
import { dataDisksOf } from './disks.ts';
import { type Fault, namesOf } from './fault.ts';
import { chooseSafeSite, expectService, type SafeSite } from './safe-site.ts';

const hasRacks = ({ racks }: SitePlan) => racks !== undefined;

/**
 * The guide says that the write quorum counts nodes and not racks. So the newest blocks may be only on the victims.
 * Returns whether there is such a block.
 */
async function cutPower({ volumes }: SafeSite, victims: readonly Node[]): Promise<boolean> {
  const older = new Set(takeCensus(volumes).map(([piece]) => piece?.name));
  await sleep(1_000);
  await Promise.all(victims.map(({ host }) => host.cutPower()));
  await sleep(1_000);
  return takeCensus(volumes)
    .filter((pieces) => !older.has(pieces[0]?.name) && sparePieces(pieces) > 0)
    .some((pieces) => sparePieces(pieces.filter(({ volume }) => !victims.includes(volume.node))) < 0);
}

export const domainFaults: Record<string, Fault> = {
  'loss of a spare rack or zone': {
    fits: ({ sites }) => sites.some(hasRacks),
    drillsOn: ['unequal racks', 'unequal zones'],
    variants: ['any, for a while', 'the largest, with its data'],
    affects: ['repair'],
    begin: async (world, random, variant) => {
      const safe = await chooseSafeSite(world, random, hasRacks);
      if (safe === undefined) return undefined;
      const { site } = safe;
      const view = await askSite({ nodes: shuffled(random, site.nodes) });
      const { zonesForReads = 0, racksForReads = 0 } = view?.status.survives ?? {};
      const [level, count] =
        zonesForReads > 0 ? (['zone', zonesForReads] as const) : (['rack', racksForReads] as const);
      if (count < 1) return undefined;
      const domains = shuffled(random, [...Map.groupBy(site.nodes, (node) => domainOf(site, node, level)).values()]);
      if (variant.startsWith('the largest')) domains.sort((left, right) => right.length - left.length);
      const victims = domains.slice(0, count).flat();
      const claim = `\`status\` has called the ${level} of ${namesOf(victims)} spare`;
      const hasOnlyCopies = await cutPower(safe, victims);
      if (!hasOnlyCopies) await expectService(world, site, { kind: 'reads', despite: claim }, random);
      const end = async () => {
        // The system disks stay, because an operator must replace the members of an external etcd by hand. Faults that
        // have come since then cannot have relied on these nodes, which were down.
        const losesData = variant.endsWith('with its data') && !hasOnlyCopies;
        for (const { host } of victims) {
          for (const disk of losesData ? dataDisksOf(host) : []) await host.installDisk(disk, 600);
          host.boot();
        }
        return `The power returns on ${namesOf(victims)}${losesData ? ', with empty disks' : ''}.`;
      };
      return { text: `Since ${claim}, its power has failed.`, end };
    },
  },
};
