/** The part of `status` about the protected pair to which this site belongs. */
import { present } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { sh } from '../../../base/shell.ts';
import type { GroupStatus } from '../../../contracts/admin/group-service.ts';
import { type Issue, issue, type Offer } from '../../../contracts/admin/issues.ts';
import { nameBuckets } from '../../../contracts/admin/replication-status.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import { isReplicated } from '../../../store/catalog/replicated.ts';
import { pairStateOf } from '../protocol/core/change-roles.ts';
import { needsArbiter } from '../replication.ts';
import { findTwins } from '../roles/names/reservations.ts';
import type { AdminDependencies } from './dependencies.ts';

type PairHealth = { readonly issues: readonly Issue[]; readonly optedOut?: string[]; readonly degradation?: string };

export async function judgePair(
  { sites, arbiter, storage }: AdminDependencies,
  group: GroupStatus | undefined,
  buckets: readonly BucketRecord[],
  options: CallOptions,
): Promise<PairHealth> {
  const partner = group?.sites.find(({ standby }) => standby === group.self);
  if (partner === undefined) return { issues: [] };
  const site = partner.name;
  const twins = new Set((await findTwins(storage, options)).map(({ id }) => id));
  const stateOf = (bucket: BucketRecord) => {
    const state = pairStateOf(bucket, site);
    return twins.has(bucket.id) && (state === 'missing' || state === 'set') ? 'twin' : state;
  };
  const { missing = [], twin = [], 'opted-out': others = [] } = Object.groupBy(buckets, stateOf);
  const optedOut = others.map(({ name }) => name);
  const issues = arbiter === undefined ? [issue('arbiter.failed', {}, `${needsArbiter}.`)] : [];
  if (twin.length > 0) issues.push(twoOfOneName(twin, site));
  const unprotected = [...missing, ...twin].map(({ name }) => ({ bucket: name }));
  const degradation = `site ${site} does not protect ${nameBuckets(unprotected)}`;
  const [first] = missing;
  if (first === undefined) return { issues, optedOut, ...(twin.length > 0 && { degradation }) };
  const reason =
    partner.state === 'unreachable'
      ? `Site ${site} is unreachable.`
      : await sites.replication.whyUnprotected(first, options);
  const named = nameBuckets(missing.map(({ name }) => ({ bucket: name })));
  const text = (offer: Offer) =>
    `Site ${site} does not protect ${named}, which will not fail over if this site is lost. ` +
    (reason === undefined ? '' : `The reason for s3://${first.name}: ${reason} `) +
    `Each bucket gets its standby by itself as soon as that is possible. To go without, run ${offer(optOut(first))}.`;
  issues.push(issue('replication.unprotected', { site, buckets: missing.map(({ name }) => name) }, text));
  return { issues, optedOut, degradation };
}

function twoOfOneName(twins: readonly BucketRecord[], site: string): Issue {
  const first = present(twins[0], 'a bucket');
  const named = nameBuckets(twins.map(({ name }) => ({ bucket: name })));
  const text = (offer: Offer) =>
    `The name of ${named} means another bucket in site ${site}. The two do not see each other's writes, and neither ` +
    'fails over. Copy what you need from one of them, and delete it in its site. The other then gets its standby by ' +
    `itself. To keep both, run ${offer(optOut(first))} in each site.`;
  return issue('replication.unprotected', { site, buckets: twins.map(({ name }) => name) }, text);
}

function optOut(bucket: BucketRecord) {
  if (bucket.sites?.failsOverAutomatically === true) return sh`copyset bucket replicate ${bucket.name} --stop --force`;
  return sh`copyset bucket replicate ${bucket.name} ${isReplicated(bucket) ? ['--failover', 'manual'] : ['--stop']}`;
}
