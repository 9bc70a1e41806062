/** Says what is wrong with the homes and standbys of replicated buckets, and which writes wait for an operator. */
import type { ArbiterStatus, BucketReplicationStatus, UnreplicatedWrites } from '../admin/replication-status.ts';
import { nameBuckets } from '../admin/replication-status.ts';
import { counted } from '../base/counted.ts';
import { type LinkHealth, listSome } from './link-problems.ts';

type Buckets = readonly BucketReplicationStatus[];

export function judgeRoles(
  replication: Buckets,
  { self, arbiter }: { readonly self: string | undefined; readonly arbiter: ArbiterStatus | undefined },
): LinkHealth {
  const restored = replication.filter(({ hold }) => hold === 'restored');
  const unprotected = replication.filter(({ standby }) => standby !== undefined && standby.state !== 'ready');
  const isAboutArbiter = (problem: string) => arbiter?.failure !== undefined && problem.includes(arbiter.failure);
  const withProblem = replication.filter(({ problem }) => problem !== undefined && !isAboutArbiter(problem));
  const blocked = replication.filter((status) => status.home === self && isWaitingForStandby(status));
  const byStandby = (buckets: Buckets) => [...Map.groupBy(buckets, ({ standby }) => standby?.site ?? '')];
  const degradations = [
    restored.length > 0 && `this site was restored, and accepts no writes to ${nameBuckets(restored)}`,
    unprotected.length > 0 && `the standby of ${nameBuckets(unprotected)} is not ready`,
  ];
  return {
    degradation: degradations.find((each) => each !== false),
    problems: [
      ...listSome(
        [...Map.groupBy(withProblem, causeOf).values()].map(describeShared),
        (more) => `${counted(more, 'more problem affects', 'more problems affect')} buckets.`,
      ),
      ...byStandby(blocked).map(([site, buckets]) => describeBlocked(site, buckets)),
      ...byStandby(unprotected).map(([site, buckets]) => describeUnprotected(site, buckets)),
      ...(arbiter?.failure === undefined ? [] : [describeArbiter(arbiter.url, arbiter.failure)]),
    ],
  };
}

/** Returns the problem without the bucket's name, so that a site that is down is one problem for all its buckets. */
function causeOf({ bucket, problem = '' }: BucketReplicationStatus): string {
  return problem.replace(/(bucket|failover|rejoin) ([a-z0-9.-]*[a-z0-9])/gi, (all, word, name) =>
    name === bucket ? word : all,
  );
}

function describeShared([first, ...others]: Buckets): string {
  return `${first?.problem}${others.length === 0 ? '' : ` The same holds for ${nameBuckets(others)}.`}`;
}

function isWaitingForStandby({ standby, links }: BucketReplicationStatus): boolean {
  if (standby === undefined || standby.state === 'behind') return false;
  return links.some(({ to, state }) => to === standby.site && (state === 'unreachable' || state === 'stopped'));
}

function describeBlocked(site: string, buckets: Buckets): string {
  return (
    `Writes to ${nameBuckets(buckets)} fail, because the standby, site ${site}, does not confirm them. To accept ` +
    'writes that can be lost with this site, run `copyset bucket replicate BUCKET --standby none --failover manual`.'
  );
}

function describeUnprotected(site: string, buckets: Buckets): string {
  return (
    `${nameBuckets(buckets)} ${buckets.length === 1 ? 'is' : 'are'} unprotected: the standby, site ${site}, is not ` +
    'ready, so acknowledged writes can be lost with the home, and there is no automatic failover. The standby gets ' +
    'ready by itself when it is reachable and has caught up. If it stays down, choose another one at the home with ' +
    '`copyset bucket replicate BUCKET --standby SITE`.'
  );
}

function describeArbiter(url: string, failure: string): string {
  return (
    `The arbiter ${url} cannot be used: ${failure.replace(/\.$/, '')}. Reads and writes continue, but no bucket ` +
    'fails over by itself. Check that the database runs, the address and the password in `arbiter`, and firewalls.'
  );
}

/** Such writes are a warning and no problem, because the replication works and nothing more can be lost. */
export function describeUnreplicated({ bucket, versions, isAll }: UnreplicatedWrites): string {
  return (
    `s3://${bucket} has ${isAll ? '' : 'more than '}${counted(versions, 'write')} that a rejoin has set aside, ` +
    `because the home did not know them. List them with \`copyset ls -r --versions s3://${bucket}\`, copy back what ` +
    `you need, and then run \`copyset rm -r --versions s3://${bucket}\`.`
  );
}
