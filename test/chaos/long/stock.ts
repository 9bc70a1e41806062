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
export type Workload = {
  readonly set: WorkingSet;
  readonly nodes: readonly Node[];
  readonly pauseMs: number;
  /** Whether the sites of other nodes must have the set in the end, too. */
  readonly isInAllSites?: boolean;
};

/** Clients read these old objects through any of the `nodes`. */
export type Archive = { readonly past: Past; readonly nodes: readonly Node[] };

export type Stock = { readonly archives: readonly Archive[]; readonly workloads: readonly Workload[] };

export async function createStock(world: World, random: Random): Promise<Stock> {
  const { deployment, timeline } = world;
  const [east, west] = [deployment.site('east'), deployment.site('west')];
  const small = await createSet(world, east, 'small', smallSizes);
  const eastBulk = await createSet(world, east, 'bulk-east', largeSizes, `--erasure ${code}`);
  const westBulk = await createSet(world, west, 'bulk-west', largeSizes);
  const [replicated] = await Promise.all([createReplicatedSets(world, east, west), small.grow(300)]);

  const { agedObjects = 0 } = deployment.plan;
  const { fillPercent = 0 } = world.plan;
  const fill = async (site: Site, set: WorkingSet, percent: number) => {
    do {
      await set.grow(keysPerOverwrite);
      await set.write(set.bucket.node, set.size - 1);
    } while ((await usedPercentOf(site)) < percent);
    timeline.say(`The disks of ${site.name} are ${percent} % full, with ${set.size} large objects.`);
  };
  const eastMiB = east.plan.nodes.flat().reduce((sum, size) => sum + size, 0);
  const copiesPercent = Math.floor((100 * east.nodes.length * agedObjects * copyBytesPerObject) / (eastMiB * MiB));
  await Promise.all([fill(east, eastBulk, fillPercent - copiesPercent), fill(west, westBulk, fillPercent)]);

  const count = Math.ceil(replicatedShare * agedObjects);
  const archives: Archive[] = [];
  for (const bucket of [
    { name: 'aged-copies', count },
    { name: 'aged-coded', count, code },
  ]) {
    archives.push({ past: await ageStore(world, bucket, random), nodes: deployment.nodes });
    await operate(world, east, `bucket replicate ${bucket.name} --sites east,west --no-wait`);
  }
  const large = { name: 'aged-local', count: agedObjects - 2 * count, code };
  archives.push({ past: await ageStore(world, large, random), nodes: east.nodes });
  // On two slow cores, twice this load left too little time for repairs and garbage collection.
  const workloads = [
    { set: small, nodes: east.nodes, pauseMs: 500 },
    ...replicated,
    { set: eastBulk, nodes: east.nodes, pauseMs: 30_000 },
    { set: westBulk, nodes: west.nodes, pauseMs: 40_000 },
  ];
  return { archives, workloads };
}

async function operate(world: World, { nodes }: Site, line: string): Promise<string> {
  const run = () => command(world, nodes[0] as Node, line);
  return (await insist(60_000, () => run().catch(ignoreUnavailable))) ?? (await run());
}

async function createSet(world: World, site: Site, name: string, sizes: readonly number[], flags = '') {
  await operate(world, site, `bucket create ${name} ${flags}`);
  return new WorkingSet(new OwnBucket(world, name, site.nodes[0] as Node), sizes);
}

/**
 * One bucket fails over by command, and one in each site does so by itself. In a multi-primary bucket, each site
 * overwrites keys of its own. The tenants cause the conflicts, in another bucket.
 */
async function createReplicatedSets(world: World, east: Site, west: Site): Promise<Workload[]> {
  const [keys, pauseMs] = [100, 3_000];
  const workloads: Workload[] = [];
  for (const [name, home, standby, failover] of [
    ['with-standby', east, west, 'manual'],
    ['protected-east', east, west, 'automatic'],
    ['protected-west', west, east, 'automatic'],
  ] as const) {
    const set = await createSet(world, home, name, smallSizes);
    await set.grow(keys);
    const roles = `--sites ${home.name},${standby.name} --standby ${standby.name} --failover ${failover}`;
    await operate(world, home, `bucket replicate ${name} ${roles} --reads latest --no-wait`);
    workloads.push({ set, nodes: world.deployment.nodes, pauseMs });
  }
  await operate(world, east, 'bucket create multi-primary');
  await operate(world, east, 'bucket replicate multi-primary --sites east,west --multi-primary');
  for (const { name, nodes } of [east, west]) {
    const set = new WorkingSet(new OwnBucket(world, 'multi-primary', nodes[0] as Node), smallSizes, `${name}/`);
    await set.grow(keys);
    workloads.push({ set, nodes, pauseMs, isInAllSites: true });
  }
  return workloads;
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
  for (const { set, nodes, isInAllSites } of workloads)
    if (isInAllSites || nodes.some(({ site }) => site === node.site)) await set.audit(node);
  for (const { past, nodes } of archives)
    if (nodes.some(({ site }) => site === node.site)) await auditOldObjects(past, archiveNode);
}
