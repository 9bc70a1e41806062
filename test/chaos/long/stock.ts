/** The data with which the long run begins. */
import { statfs } from 'node:fs/promises';
import type { Random } from '../../../src/base/random.ts';
import { MiB } from '../../../src/base/units.ts';
import { ageStore, auditOldObjects, type Past } from '../aged/aged-store.ts';
import { command, ignoreUnavailable } from '../checks/deferred.ts';
import { insist } from '../checks/reader.ts';
import { OwnBucket } from '../clients/own-bucket.ts';
import type { Site } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { dataDisksOf } from '../faults/disks.ts';
import type { World } from '../world.ts';
import { WorkingSet } from './working-set.ts';

export const code = '3+3';
/** The coordinator runs most jobs, so it would show most leaks. It also trims the change log only after an hour. */
export const sparedNode = 'east1';
export const maxDiskMiB = 4096;

/** Two cores cannot copy a million objects beside the load, so only two buckets of this share are replicated. */
const replicatedShare = 0.005;
const fullPercent = 70;
/**
 * A segment's garbage counts as free space only once it exceeds a sixteenth. On new disks, the free space would
 * therefore shrink for the first hours although nothing leaks. So every segment begins with more garbage than that.
 */
const keysPerOverwrite = 10;
/** Each node of the cluster keeps a copy of the catalog on one of its data disks. */
const copyBytesPerObject = 160;
const smallSizes = [...Array<number>(10).fill(200), 5_000, 30_000];
const largeSizes = [300_000, 1_000_000, 2_300_000];

/** Clients overwrite a key of the set about every `pauseMs`, through any of the `nodes`. */
export type Workload = { readonly set: WorkingSet; readonly nodes: readonly Node[]; readonly pauseMs: number };

/** Clients read these old objects through any of the `nodes`. */
export type Archive = { readonly past: Past; readonly nodes: readonly Node[] };

export type Stock = { readonly archives: readonly Archive[]; readonly workloads: readonly Workload[] };

export async function createStock(world: World, random: Random): Promise<Stock> {
  const { deployment, timeline } = world;
  const [east, west] = [deployment.site('east'), deployment.site('west')];
  const operate = async ({ nodes }: Site, line: string) => {
    const run = () => command(world, nodes[0] as Node, line);
    return (await insist(60_000, () => run().catch(ignoreUnavailable))) ?? (await run());
  };
  const replicate = (name: string, flags = '') =>
    operate(east, `bucket replicate ${name} --sites east,west --no-wait ${flags}`);
  const createSet = async (site: Site, name: string, sizes: readonly number[], flags = '') => {
    await operate(site, `bucket create ${name} ${flags}`);
    return new WorkingSet(new OwnBucket(world, name, site.nodes[0] as Node), sizes);
  };
  const small = await createSet(east, 'small', smallSizes);
  const shared = await createSet(east, 'with-standby', smallSizes);
  const eastBulk = await createSet(east, 'bulk-east', largeSizes, `--erasure ${code}`);
  const westBulk = await createSet(west, 'bulk-west', largeSizes);
  await Promise.all([small.grow(300), shared.grow(300)]);
  await replicate(shared.bucket.name, '--standby west --reads latest');

  const { agedObjects = 0 } = deployment.plan;
  const fill = async (site: Site, set: WorkingSet, percent: number) => {
    do {
      await set.grow(keysPerOverwrite);
      await set.write(set.bucket.node, set.size - 1);
    } while ((await usedPercentOf(site)) < percent);
    timeline.say(`The disks of ${site.name} are ${percent} % full, with ${set.size} large objects.`);
  };
  const eastMiB = east.plan.nodes.flat().reduce((sum, size) => sum + size, 0);
  const copiesPercent = Math.floor((100 * east.nodes.length * agedObjects * copyBytesPerObject) / (eastMiB * MiB));
  await Promise.all([fill(east, eastBulk, fullPercent - copiesPercent), fill(west, westBulk, fullPercent)]);

  const count = Math.ceil(replicatedShare * agedObjects);
  const archives: Archive[] = [];
  for (const bucket of [
    { name: 'aged-copies', count },
    { name: 'aged-coded', count, code },
  ]) {
    archives.push({ past: await ageStore(world, bucket, random), nodes: deployment.nodes });
    await replicate(bucket.name);
  }
  const large = { name: 'aged-local', count: agedObjects - 2 * count, code };
  archives.push({ past: await ageStore(world, large, random), nodes: east.nodes });
  // On two slow cores, twice this load left too little time for repairs and garbage collection.
  const workloads = [
    { set: small, nodes: east.nodes, pauseMs: 330 },
    { set: shared, nodes: deployment.nodes, pauseMs: 2_000 },
    { set: eastBulk, nodes: east.nodes, pauseMs: 30_000 },
    { set: westBulk, nodes: west.nodes, pauseMs: 40_000 },
  ];
  return { archives, workloads };
}

/** How full the site's data disks are according to their file systems. */
export async function usedPercentOf({ nodes }: Pick<Site, 'nodes'>): Promise<number> {
  const disks = await Promise.all(
    nodes.flatMap(({ host }) => dataDisksOf(host).map((disk) => statfs(host.outerPath(disk)))),
  );
  return disks.reduce((sum, { bavail, blocks }) => sum + 100 * (1 - bavail / blocks), 0) / disks.length;
}

/** Checks everything that the node's site must have. */
export async function auditStock({ archives, workloads }: Stock, node: Node, archiveNode = node): Promise<void> {
  for (const { set, nodes } of workloads) if (nodes.some(({ site }) => site === node.site)) await set.audit(node);
  for (const { past, nodes } of archives)
    if (nodes.some(({ site }) => site === node.site)) await auditOldObjects(past, archiveNode);
}
