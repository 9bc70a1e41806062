/** Losses that only a restore can repair. */
import { pick } from '../../../src/base/random.ts';
import { attempt, readyNode, runDeferredChecks, watchRollbacks } from '../checks/deferred.ts';
import { recover } from '../checks/recovery.ts';
import { hostsOf, type Site } from '../deployment/deployment.ts';
import { runLine } from '../operator/run-line.ts';
import { Accident } from '../restores/accident.ts';
import { restoreCatalog } from '../restores/catalog.ts';
import { backUp } from '../restores/snapshots.ts';
import { restoreElsewhere } from '../restores/whole-site.ts';
import { statusOf } from '../time/scheduled-jobs.ts';
import { now } from '../timeline.ts';
import { endDisturbances, type World } from '../world.ts';
import { type Fault, isRunning } from './fault.ts';

/** Returns the buckets whose home is this site. A replica that is behind or in a scan may lack objects. */
async function homeBucketsOf({ deployment }: World, site: Site): Promise<string[]> {
  const { replication = [] } = await statusOf(site);
  const isHome = (name: string) => replication.some(({ bucket, home }) => bucket === name && home === site.name);
  return deployment.plan.buckets
    .filter(({ name, mode, sites }) => (mode === 'local' ? sites.includes(site.name) : isHome(name)))
    .map(({ name }) => name);
}

export const restoreFaults: Record<string, Fault> = {
  'restore after an accident': {
    variants: ['prefix', 'bucket', 'bucket with a loss of power'],
    affects: ['collection'],
    begin: (world, random, variant) =>
      attempt(world, async () => {
        const site = pick(random, world.deployment.sites);
        const wasRolledBack = watchRollbacks(world, site);
        const isPrefix = variant === 'prefix';
        const accident = await Accident.prepare(world, site, random, { hasVersions: !isPrefix });
        await (isPrefix ? accident.ruinObjects() : accident.deleteBucket());
        const { node, name } = accident.bucket;
        // The first attempt meets the other faults. The operator repeats it when they have ended.
        const end = async () => {
          if (variant === 'bucket with a loss of power') await accident.interruptRestore();
          else await runLine(world, node, `copyset ${accident.restoring(isPrefix ? 'data/' : '')}`);
          world.whenHealthy.push(async () => {
            if (world.plan.drill === undefined && (wasRolledBack() || !(await accident.hasSnapshot()))) return;
            await (isPrefix ? accident.restorePrefix() : accident.restoreBucket());
          });
          return `The operator has tried to restore ${name}.`;
        };
        return { text: `After a backup, a client ruins the bucket ${name} in ${site.name}.`, end };
      }),
  },
  'restore of a whole site': {
    variants: ['beside the original', 'without the original'],
    drillsOn: ['coded server', 'two sites'],
    begin: async (world, random, variant) => {
      const { sites } = world.deployment;
      const site = world.plan.drill === undefined ? pick(random, sites) : (sites[0] as Site);
      const buckets = await attempt(world, () => homeBucketsOf(world, site));
      const snapshot = await attempt(world, async () => backUp(world, await readyNode(site)));
      if (buckets === undefined || snapshot === undefined) return undefined;
      const hosts = variant === 'beside the original' ? [] : hostsOf(site).filter(isRunning);
      for (const host of hosts) await host.cutPower();
      world.lastFaultMs = now();
      // No fault reaches the new machine, so the restore must work in a random run, too.
      await restoreElsewhere(world, site, snapshot, buckets).catch((error: Error) =>
        world.timeline.report('data', `A good backup of ${site.name} cannot be restored: ${error.message}`),
      );
      for (const host of hosts) host.boot();
      return { text: `Site ${site.name} was restored on a new machine, ${variant}.` };
    },
  },
  'restore of the catalog': {
    // Other sites would go on writing to the catalog while the clients pause.
    fits: ({ sites }) => sites.every(({ catalog, hasS3Volumes }) => catalog === 'etcd' && hasS3Volumes),
    begin: async (world, random) => {
      // A current copy needs a healthy site. Later faults overlap with the old catalog, until the operator accepts it.
      await endDisturbances(world);
      if (!(await recover(world))) return undefined;
      const site = world.deployment.sites[0] as Site;
      world.whenHealthy.push(() => restoreCatalog(world, site, random));
      await runDeferredChecks(world);
      return { text: `Site ${site.name} has lost all its system disks, and starts with a restored catalog.` };
    },
  },
};
