/** The deployments of the drills. Each is the smallest one of its kind, and the cheapest come first. */
import {
  type BucketPlan,
  type DeploymentPlan,
  hubBucket,
  localBucketOf,
  publishedBucket,
  type SitePlan,
} from '../deployment/plan.ts';

export function site(name: string, nodes: number, disks: number, changes: Partial<SitePlan> = {}): SitePlan {
  return {
    name,
    catalog: nodes === 1 ? 'SQLite' : 'etcd',
    nodes: Array.from({ length: nodes }, () => Array<number>(disks).fill(600)),
    hasS3Volumes: disks === 0,
    hasTls: false,
    balancer: undefined,
    ...changes,
  };
}

/** The Hub keeps its copies, so that the site has both kinds of blocks. */
function codedWith(code: string): Partial<SitePlan> {
  return { codes: { [publishedBucket]: code, runs: code, [localBucketOf('east')]: code } };
}

const distance = { roundTripMs: 40, lossPercent: 0.5 };

/** The first site is the home of all buckets. Their settings differ, so that every drill meets most of them. */
export function deploy(sites: readonly SitePlan[], changes: Record<string, Partial<BucketPlan>> = {}): DeploymentPlan {
  const names = sites.map(({ name }) => name);
  const bucket = (name: string, holders: readonly string[], settings: Partial<BucketPlan> = {}): BucketPlan => ({
    name,
    sites: holders,
    mode: holders.length === 1 ? 'local' : 'asynchronous',
    readsLatest: false,
    versioning: 'off',
    isEncrypted: false,
    hasLifecycle: true,
    ...settings,
    ...changes[name],
  });
  const buckets = [
    bucket(publishedBucket, names, { isEncrypted: true }),
    bucket('runs', names, { versioning: 'enabled' }),
    bucket(hubBucket, names),
    ...names.map((name) => bucket(localBucketOf(name), [name])),
  ];
  return { sites, buckets, mayForce: true, hasLimits: false, ...(sites.length > 1 && { distance }) };
}

const [east, west, north] = [site('east', 1, 3), site('west', 1, 3), site('north', 1, 3)];
const locked = { runs: { versioning: 'object lock' } } as const;

export const deployments = {
  server: deploy([site('east', 1, 4)], locked),
  'coded server': deploy([site('east', 1, 7, codedWith('4+2'))], {
    [publishedBucket]: { isEncrypted: false, versioning: 'suspended' },
  }),
  'server with a rule and limits': { ...deploy([east]), checkpointBucket: 'runs', hasLimits: true },
  fleet: { ...deploy([east]), fleet: { members: 3, budgetMiB: 32, encryptsBlocks: true } },
  'two sites': deploy([east, west], { runs: { mode: 'multi-primary', versioning: 'off' } }),
  // An edge asks its upstream about encrypted objects, which would hide a wrong view.
  'two plain sites': deploy([east, west], { [publishedBucket]: { isEncrypted: false } }),
  cluster: deploy([site('east', 3, 1)], locked),
  'coded cluster': deploy([site('east', 3, 2, codedWith('3+3'))]),
  // Only a site with a node to spare gives one up.
  'four nodes': deploy([site('east', 4, 1)], { [hubBucket]: { isMirrored: true } }),
  'three sites': deploy([east, west, north], {
    [publishedBucket]: { mode: 'automatic failover', readsLatest: true },
    runs: { mode: 'standby', versioning: 'object lock' },
    [hubBucket]: { mode: 'multi-primary' },
  }),
  'protected pair': {
    ...deploy([east, west], {
      [publishedBucket]: { mode: 'automatic failover' },
      runs: { mode: 'automatic failover' },
      [hubBucket]: { mode: 'automatic failover' },
    }),
    isProtectedPair: true,
  },
  'three writers': deploy([east, west, north], { runs: { mode: 'multi-primary' } }),
  'cluster on S3': deploy([site('east', 3, 0)]),
  'cluster and replica': {
    ...deploy([site('east', 3, 1), west], { [publishedBucket]: { mode: 'multi-primary', versioning: 'enabled' } }),
    checkpointBucket: 'runs',
    hasLimits: true,
  },
  'sites with a trainer': {
    ...deploy([east, west], { [publishedBucket]: { isEncrypted: false } }),
    differences: 'always',
  },
  // Neither zone is spare here, and two racks have the same name.
  'unequal racks': deploy([site('east', 4, 1, { racks: ['a/r1', 'a/r2', 'b/r1', 'b/r1'] })]),
  'unequal zones': deploy([site('east', 4, 2, { racks: ['a/r1', 'b/r1', 'c/r1', 'a/r2'], ...codedWith('3+3') })]),
  'managed cluster': deploy([site('east', 3, 1, { catalog: 'managed etcd' })]),
  'server with default periods': { ...deploy([east], locked), hasDefaultPeriods: true },
  'sites with default periods': { ...deploy([site('east', 3, 1), west]), hasDefaultPeriods: true },
} satisfies Record<string, DeploymentPlan>;

export type DeploymentName = keyof typeof deployments;

export function smallestThatFits(fits: (plan: DeploymentPlan) => boolean = () => true): DeploymentName {
  const name = Object.entries(deployments).find(([, plan]) => fits(plan))?.[0];
  if (name === undefined) throw new Error('No deployment fits the drill. Add one to drills/deployments.ts.');
  return name as DeploymentName;
}
