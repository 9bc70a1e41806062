/** Says what is wrong with the homes and standbys of replicated buckets, and which writes wait for an operator. */

import { sh } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import { type Issue, issue, type Offer } from '../../../contracts/admin/issues.ts';
import type {
  ArbiterStatus,
  BucketReplicationStatus,
  UnreplicatedWrites,
} from '../../../contracts/admin/replication-status.ts';
import { bucketsOf, nameBuckets } from '../../../contracts/admin/replication-status.ts';
import { type LinkHealth, listSome } from './link-problems.ts';
import { noOutages, type Outages } from './outage-problems.ts';

type Buckets = readonly BucketReplicationStatus[];
type BucketIssue = { readonly bucket: string; readonly found: Issue };

type RoleFacts = {
  readonly self: string | undefined;
  readonly arbiter: ArbiterStatus | undefined;
  readonly outages?: Outages;
};

/** What follows from the outage of a site is part of that site's issue, and gets none here. */
export function judgeRoles(replication: Buckets, { self, arbiter, outages = noOutages }: RoleFacts): LinkHealth {
  const restored = replication.filter(({ hold }) => hold === 'restored');
  const unprotected = replication.filter(({ standby }) => standby !== undefined && standby.state !== 'ready');
  // An arbiter that is down is one problem, and not one for each bucket.
  const ofBuckets = replication
    .flatMap(({ bucket, issues }) => issues.map((found) => ({ bucket, found })))
    .filter(({ found }) => found.code !== 'arbiter.failed' || arbiter?.failure === undefined)
    .filter(
      ({ found }) => found.code !== 'replication.home_unreachable' || !outages.down.includes(found.about.site ?? ''),
    );
  const blocked = replication.filter((status) => status.home === self && isWaitingForStandby(status));
  const hasOwnCause = ({ bucket, standby }: BucketReplicationStatus) =>
    standby !== undefined && !outages.down.includes(standby.site) && !outages.awaitsFailback(standby.site, bucket);
  const byStandby = (buckets: Buckets) => [
    ...Map.groupBy(buckets.filter(hasOwnCause), ({ standby }) => standby?.site ?? ''),
  ];
  const degradations = [
    restored.length > 0 && `this site was restored, and does not serve ${nameBuckets(restored)}`,
    unprotected.length > 0 && `the standby of ${nameBuckets(unprotected)} is not ready`,
  ];
  return {
    degradation: degradations.find((each) => each !== false),
    issues: [
      ...listSome(
        groupEqual(ofBuckets).flatMap(describeShared),
        (more) => `${counted(more, 'more problem affects', 'more problems affect')} buckets.`,
      ),
      ...byStandby(blocked).map(([site, buckets]) => describeBlocked(site, buckets)),
      ...byStandby(unprotected.filter((each) => !blocked.includes(each))).map(([site, buckets]) =>
        describeUnprotected(site, buckets),
      ),
      ...arbiterProblems(arbiter),
    ],
  };
}

/** Groups the issues that differ only in their bucket, so that a site that is down is one problem for all buckets. */
function groupEqual(all: readonly BucketIssue[]): BucketIssue[][] {
  const groups: [BucketIssue, ...BucketIssue[]][] = [];
  for (const each of all) {
    const group = groups.find(([first]) => differOnlyInBucket(first, each));
    if (group === undefined) groups.push([each]);
    else group.push(each);
  }
  return groups;
}

function differOnlyInBucket(one: BucketIssue, other: BucketIssue): boolean {
  if (one.found.code !== other.found.code || one.found.about.site !== other.found.about.site) return false;
  const wordsOf = ({ found }: BucketIssue) => found.message.split(/\.?(?:[^\w.-]|$)/);
  const words = wordsOf(one);
  const others = wordsOf(other);
  const isSame = (word: string, at: number) =>
    word === others[at] || (word === one.bucket && others[at] === other.bucket);
  return words.length === others.length && words.every(isSame);
}

function describeShared(same: readonly BucketIssue[]): Issue[] {
  const others = same.length === 1 ? '' : ` The same holds for ${nameBuckets(same.slice(1))}.`;
  return same.slice(0, 1).map(({ found }) => ({
    ...found,
    message: found.message + others,
    about: { ...found.about, buckets: bucketsOf(same) },
  }));
}

function isWaitingForStandby({ standby, links }: BucketReplicationStatus): boolean {
  if (standby === undefined || standby.state === 'behind') return false;
  return links.some(({ to, state }) => to === standby.site && ['unreachable', 'stopped', 'scanning'].includes(state));
}

function describeBlocked(site: string, buckets: Buckets): Issue {
  const command = sh`copyset bucket replicate ${buckets[0]?.bucket ?? 'BUCKET'} --standby none --force`;
  return issue(
    'replication.standby_unreachable',
    { site, buckets: bucketsOf(buckets) },
    (offer) =>
      `Writes to ${nameBuckets(buckets)} fail, because the standby, site ${site}, does not confirm them. To accept ` +
      `writes that can be lost with this site, run ${offer(command)}${andOthers(buckets)}. That ` +
      'removes the standby for good, so set it again when that site works.',
  );
}

function describeUnprotected(site: string, buckets: Buckets): Issue {
  const command = sh`copyset bucket replicate ${buckets[0]?.bucket ?? 'BUCKET'} --standby SITE`;
  return issue(
    'replication.standby_not_ready',
    { site, buckets: bucketsOf(buckets) },
    (offer) =>
      `${nameBuckets(buckets)} ${buckets.length === 1 ? 'is' : 'are'} unprotected: the standby, site ${site}, is not ` +
      'ready, so acknowledged writes can be lost with the home, and there is no automatic failover. The standby gets ' +
      'ready by itself when it is reachable, has caught up, has the encryption keys and has no lost objects; ' +
      '`copyset site verify --repair` fetches those. If it stays down, choose another one at the home with ' +
      `${offer(command, { site: buckets[0]?.home })}${andOthers(buckets)}.`,
  );
}

function andOthers(buckets: Buckets): string {
  return buckets.length === 1 ? '' : ', and do the same for the other buckets';
}

export function arbiterProblems(arbiter: ArbiterStatus | undefined): Issue[] {
  if (arbiter?.failure === undefined) return [];
  const { url, failure } = arbiter;
  const message =
    `The arbiter ${url} cannot be used: ${failure.replace(/\.$/, '')}. Reads and writes continue, but no bucket ` +
    'fails over by itself. Check that the database runs, the address and the password in `arbiter`, and firewalls.';
  return [issue('arbiter.failed', {}, message)];
}

/** Such writes are a warning and no problem, because the replication works and nothing more can be lost. */
export function describeUnreplicated(all: readonly UnreplicatedWrites[]): Issue[] {
  const [first] = all;
  if (first === undefined) return [];
  const buckets = all.map(({ bucket }) => bucket);
  const count = counted(
    all.reduce((sum, { versions }) => sum + versions, 0),
    'write',
  );
  const where = buckets.length === 1 ? `s3://${buckets[0]}` : counted(buckets.length, 'bucket');
  const command = sh`copyset unreplicated s3://${first.bucket}`;
  const text = (offer: Offer, show: Offer) =>
    `This site has set ${all.every(({ isAll }) => isAll) ? '' : 'more than '}${count} aside in ${where}, because the ` +
    `home did not have them. ${show('copyset unreplicated')} lists them. ` +
    `${all.length === 1 ? 'To keep the objects' : 'To begin with the first bucket'}, run ` +
    `${offer(sh`copyset bucket create ${first.newBucket}`)} and ` +
    `${offer(`${command} --copy-to s3://${first.newBucket}/${first.bucket}/`)}. ` +
    'When that has succeeded, delete the writes for good with ' +
    `${offer(`${command} --discard --force`)}.`;
  return [issue('replication.set_aside', { buckets }, text)];
}
