/** Where a fault strikes. Roles move during a run, so a plan names a role, and the run finds its machines. */
import { pick, type Random, shuffled } from '../../../src/base/random.ts';
import type { Host } from '../backends/backend.ts';
import { askSite, hostsOf } from '../deployment/deployment.ts';
import { type DeploymentPlan, publishedBucket } from '../deployment/plan.ts';
import type { World } from '../world.ts';

type Finder = {
  exists(plan: DeploymentPlan): boolean;
  /** Returns no machine if none is known to have the role now. */
  readonly find: (world: World, random: Random) => Host[] | Promise<Host[]>;
};

function nodeOfCluster(isCoordinator: boolean): Finder {
  return {
    exists: ({ sites }) => sites.some(({ nodes }) => nodes.length > 1),
    find: async ({ deployment }, random) => {
      const nodes = shuffled(random, deployment.sites).find((site) => site.nodes.length > 1)?.nodes ?? [];
      const coordinator = (await askSite({ nodes }))?.status.nodes?.find((node) => node.isCoordinator)?.name;
      const matching = shuffled(random, nodes).filter(({ name }) => (name === coordinator) === isCoordinator);
      return matching.slice(0, 1).map(({ host }) => host);
    },
  };
}

type Roles = { readonly sites: readonly string[]; readonly standby?: { readonly site: string } | undefined };

/** The roles are those of the bucket that all sites have. */
function siteWithRole(choose: (roles: Roles) => string | undefined): Finder {
  const planned = ({ buckets }: DeploymentPlan): Roles => {
    const { sites = [], mode } = buckets.find(({ name }) => name === publishedBucket) ?? {};
    const hasStandby = mode === 'standby' || mode === 'automatic failover';
    return { sites, ...(hasStandby && { standby: { site: sites[1] ?? '' } }) };
  };
  return {
    exists: (plan) => choose(planned(plan)) !== undefined,
    find: async ({ deployment }) => {
      const roles = (await askSite(deployment))?.status.replication?.find(({ bucket }) => bucket === publishedBucket);
      const name = (roles && choose(roles)) ?? choose(planned(deployment.plan));
      return deployment.sites.filter((site) => site.name === name).flatMap(hostsOf);
    },
  };
}

function machineNamed(pattern: RegExp, exists: Finder['exists']): Finder {
  return {
    exists,
    find: ({ deployment }, random) =>
      shuffled(random, deployment.hosts)
        .filter(({ name }) => pattern.test(name))
        .slice(0, 1),
  };
}

export const places = {
  coordinator: nodeOfCluster(true),
  'other node': nodeOfCluster(false),
  home: siteWithRole(({ sites }) => sites[0]),
  standby: siteWithRole(({ standby }) => standby?.site),
  replica: siteWithRole(({ sites, standby }) => sites.slice(1).findLast((site) => site !== standby?.site)),
  'any node': { exists: () => true, find: ({ deployment }, random) => [pick(random, deployment.nodes).host] },
  edge: machineNamed(/^edge/, () => true),
  arbiter: machineNamed(/^arbiter$/, ({ buckets }) => buckets.some(({ mode }) => mode === 'automatic failover')),
  engine: machineNamed(/^engine$/, ({ sites }) => sites.some(({ hasS3Volumes }) => hasS3Volumes)),
  PostgreSQL: machineNamed(/-db$/, ({ sites }) => sites.some(({ catalog }) => catalog === 'PostgreSQL')),
  balancer: machineNamed(/-balancer$/, ({ sites }) => sites.some(({ balancer }) => balancer !== undefined)),
} satisfies Record<string, Finder>;

export type Place = keyof typeof places;

export const anywhere = Object.keys(places) as Place[];
export const wholeSites: readonly Place[] = ['home', 'standby', 'replica'];
export const anyNodes: readonly Place[] = ['coordinator', 'other node', ...wholeSites, 'any node'];

export function placesIn(plan: DeploymentPlan, wanted: readonly Place[] = []): Place[] {
  return wanted.filter((place) => places[place].exists(plan));
}
