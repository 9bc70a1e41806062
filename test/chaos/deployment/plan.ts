/** Chooses the sites, machines and buckets of a run. */

import { pick, type Random, shuffled } from '../../../src/base/random.ts';
import type { Distance } from '../../support/distance.ts';
import type { Backend } from '../backends/backend.ts';

export type SitePlan = {
  readonly name: string;
  readonly catalog: 'SQLite' | 'PostgreSQL' | 'etcd' | 'managed etcd';
  /** The sizes of each node's disks, in MiB. */
  readonly nodes: readonly (readonly number[])[];
  /** The place of each node as `ZONE/RACK`, if the site names them. */
  readonly racks?: readonly string[];
  readonly hasS3Volumes: boolean;
  readonly hasTls: boolean;
  readonly balancer: 'haproxy' | 'nginx' | undefined;
  /** The erasure code of each bucket that has one in this site. */
  readonly codes?: Readonly<Record<string, string>>;
};

export type BucketPlan = {
  readonly name: string;
  /** The first site is the home, and the second one is the standby, if the mode has one. */
  readonly sites: readonly string[];
  readonly mode: 'local' | 'asynchronous' | 'standby' | 'automatic failover' | 'multi-primary';
  readonly readsLatest: boolean;
  readonly versioning: 'off' | 'enabled' | 'suspended' | 'object lock';
  readonly isEncrypted: boolean;
  readonly hasLifecycle: boolean;
  /** Only for the Hub: whether another bucket of each site mirrors it. */
  readonly isMirrored?: boolean;
};

export type FleetPlan = { readonly members: number; readonly budgetMiB: number; readonly encryptsBlocks: boolean };

export type DeploymentPlan = {
  readonly sites: readonly SitePlan[];
  readonly buckets: readonly BucketPlan[];
  readonly mayForce: boolean;
  /** The distance between any two sites, and between each site and the arbiter. */
  readonly distance?: Distance;
  /** Whether the two sites protect each other with `site protect`. Their local buckets opt out. */
  readonly isProtectedPair?: boolean;
  /** Whether background jobs run as rarely as in production. Only leaps in time then make them due. */
  readonly hasDefaultPeriods?: boolean;
  /** The number of old objects with which the first site starts. */
  readonly agedObjects?: number;
  /** Without a fleet, the edge is a single machine. */
  readonly fleet?: FleetPlan;
  /** If this option of all sites is set, a trainer saves large files that are similar to each other. */
  readonly differences?: 'always' | 'auto';
  /** The bucket in which a tenant saves checkpoints under a rule, if there is one. */
  readonly checkpointBucket?: string;
  /** Whether one of the tenants has limits. */
  readonly hasLimits: boolean;
  /** The number of data threads in every node and edge. By default, it depends on the machine. */
  readonly threads?: number;
  readonly systemDiskMiB?: number;
  /** These options of all nodes replace those that the test usually gives them. */
  readonly options?: Readonly<Record<string, string>>;
  /** The node that the faults of managed etcd do not kill. */
  readonly sparedNode?: string;
};

/** The number of nodes in each site. */
const serverShapes = [[1], [1, 1], [1, 1], [1, 1, 1], [1, 1, 1], [1, 1, 1], [1, 1, 1]];
const clusterShapes = [[3], [3], [3], [4], [4], [5], [3, 1], [3, 1], [3, 1], [3, 1], [3, 1, 1], [3, 3, 1]];

/** The first three nodes have the members of etcd, so some of these shapes have no rack or zone to spare. */
const rackShapes = [
  ['a/r1', 'a/r2', 'a/r3', 'a/r1', 'a/r2'],
  ['a/r1', 'a/r1', 'a/r2', 'a/r3', 'a/r3'],
  ['a/r1', 'a/r2', 'b/r1', 'b/r1', 'b/r2'],
  ['a/r1', 'b/r1', 'c/r1', 'a/r2', 'a/r2'],
];

const siteNames = ['east', 'west', 'north'];

/** The edge and the target copy this bucket from the first site. */
export const publishedBucket = 'models';
export const hubBucket = 'hub';
export const mirrorBucket = 'mirror';

/** The bucket that only this site has, so that its requests depend on no other site. */
export function localBucketOf(site: string): string {
  return `local-${site}`;
}

export function chance(random: Random, probability: number): boolean {
  return random.float() < probability;
}

export function isManaged({ catalog }: SitePlan): boolean {
  return catalog === 'managed etcd';
}

/** The simulation has no TLS, threads or balancers, and its only shared catalog is an etcd that the test runs. */
export function planDeployment(random: Random, backend: Backend): DeploymentPlan {
  const shape = shuffled(random, pick(random, chance(random, 0.4) ? serverShapes : clusterShapes));
  const sites = shape.map((count, at) => planSite(random, siteNames[at] ?? '', count, backend));
  const names = sites.map(({ name }) => name);
  const buckets = [
    planBucket(random, publishedBucket, names),
    planBucket(random, 'runs', shuffled(random, names).slice(0, 2 + random.integer(2))),
    planBucket(random, hubBucket, shuffled(random, names)),
    ...names.map((name) => planBucket(random, localBucketOf(name), [name])),
  ];
  // Fleets and large files cost much CPU time, which the simulation would rather spend on faults.
  const costlyShare = backend === 'real' ? 0.5 : 0.2;
  return {
    sites,
    buckets,
    mayForce: chance(random, 0.5),
    hasLimits: chance(random, 0.5),
    ...(chance(random, 0.6) && { checkpointBucket: bucketForCheckpoints(buckets) }),
    ...(chance(random, costlyShare) && { fleet: planFleet(random) }),
    ...(chance(random, costlyShare) && { differences: pick(random, ['always', 'always', 'auto'] as const) }),
    ...(backend === 'real' && chance(random, 0.4) && { threads: 2 }),
    ...(sites.length > 1 && chance(random, 0.5) && { distance: planDistance(random) }),
  };
}

function planDistance(random: Random): Distance {
  return { roundTripMs: pick(random, [20, 40, 80]), lossPercent: pick(random, [0.1, 0.5, 1]) };
}

/** A multi-primary bucket can have no rule. */
function bucketForCheckpoints(buckets: readonly BucketPlan[]): string {
  const fits = ({ name, mode }: BucketPlan) => ![publishedBucket, hubBucket].includes(name) && mode !== 'multi-primary';
  return (buckets.find(fits) as BucketPlan).name;
}

function planFleet(random: Random): FleetPlan {
  return { members: 2 + random.integer(3), budgetMiB: pick(random, [32, 256]), encryptsBlocks: chance(random, 0.5) };
}

function planSite(random: Random, name: string, nodeCount: number, backend: Backend): SitePlan {
  const isCluster = nodeCount > 1;
  const isReal = backend === 'real';
  const sharedCatalog = isReal ? pick(random, ['etcd', 'managed etcd', 'PostgreSQL'] as const) : 'etcd';
  const hasS3Volumes = isCluster && sharedCatalog !== 'managed etcd' && chance(random, isReal ? 0.5 : 0.25);
  const planDisks = () => {
    const count = (isCluster ? 1 : 3) + random.integer(2);
    return Array.from({ length: hasS3Volumes ? 0 : count }, () => planDisk(random));
  };
  return {
    name,
    catalog: isCluster ? sharedCatalog : 'SQLite',
    nodes: Array.from({ length: nodeCount }, planDisks),
    ...(isCluster && !hasS3Volumes && chance(random, 0.6) && { racks: pick(random, rackShapes).slice(0, nodeCount) }),
    hasS3Volumes,
    hasTls: isReal && chance(random, 0.4),
    balancer: isReal ? pick(random, ['haproxy', 'nginx', undefined, undefined]) : undefined,
  };
}

/** Returns a size in MiB. */
export function planDisk(random: Random): number {
  return pick(random, [300, 600, 1500]);
}

function planBucket(random: Random, name: string, sites: readonly string[]): BucketPlan {
  const modes = [
    'asynchronous',
    'asynchronous',
    'standby',
    'automatic failover',
    'multi-primary',
    'multi-primary',
  ] as const;
  return {
    name,
    sites,
    mode: sites.length === 1 ? 'local' : pick(random, modes),
    readsLatest: sites.length > 1 && chance(random, 0.25),
    versioning: pick(random, ['off', 'off', 'enabled', 'suspended', 'object lock']),
    isEncrypted: chance(random, 0.35),
    hasLifecycle: chance(random, 0.6),
  };
}

/** Returns a sentence for each site and each bucket. */
export function describeDeployment(plan: DeploymentPlan): string[] {
  const { sites, buckets, mayForce, fleet, differences, checkpointBucket, hasLimits, threads, distance } = plan;
  const list = (...parts: unknown[]) => parts.filter(Boolean).join(', ');
  const describeSite = ({ name, nodes, racks, catalog, hasS3Volumes, hasTls, balancer }: SitePlan) => {
    const volumes = hasS3Volumes
      ? 'volumes in S3'
      : `disks of ${nodes.map((disks) => disks.join('+')).join(' / ')} MiB`;
    const size = nodes.length === 1 ? 'one server' : `${nodes.length} nodes`;
    const parts = list(size, racks && `the racks ${racks.join(' ')}`, catalog, volumes, hasTls && 'TLS', balancer);
    return `Site ${name} has ${parts}.`;
  };
  const describeBucket = (bucket: BucketPlan) => {
    const settings = list(
      bucket.mode,
      bucket.readsLatest && 'latest reads',
      bucket.versioning === 'object lock' ? 'object lock' : `versioning ${bucket.versioning}`,
      bucket.isEncrypted && 'encrypted',
      bucket.hasLifecycle && 'lifecycle rules',
      ...sites.map(({ name, codes }) => codes?.[bucket.name] && `${codes[bucket.name]} in ${name}`),
    );
    return `Bucket ${bucket.name} is in ${bucket.sites.join(' and ')}: ${settings}.`;
  };
  const operator = `The operator ${mayForce ? 'may use' : 'never uses'} --force.`;
  const serving = [
    distance && `The round trip between sites takes ${distance.roundTripMs} ms, with ${distance.lossPercent} % loss.`,
    fleet && `The edge is a fleet of ${fleet.members} members with ${fleet.budgetMiB} MiB each.`,
    differences && `A trainer saves similar files, and the sites have --differences ${differences}.`,
    checkpointBucket && `A rule deletes old checkpoints in ${checkpointBucket}.`,
    hasLimits ? 'One tenant has limits.' : undefined,
    threads === undefined ? undefined : `Each node and edge has ${threads} data threads.`,
  ].filter((sentence) => sentence !== undefined);
  return [...sites.map(describeSite), ...buckets.map(describeBucket), ...serving, operator];
}
