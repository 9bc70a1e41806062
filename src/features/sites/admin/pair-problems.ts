/** The part of `status` about the protected pair to which this site belongs. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { sh } from '../../../base/shell.ts';
import type { GroupStatus } from '../../../clients/admin/group-service.ts';
import { type Issue, issue, type Offer } from '../../../clients/admin/issues.ts';
import { nameBuckets } from '../../../clients/admin/replication-status.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import { isReplicated } from '../../../store/catalog/replicated.ts';
import { pairStateOf } from '../protocol/core/change-roles.ts';
import { needsArbiter } from '../replication.ts';
import type { AdminParts } from './parts.ts';

type PairHealth = { readonly issues: readonly Issue[]; readonly optedOut?: string[]; readonly degradation?: string };

export async function judgePair(
  { sites, arbiter }: AdminParts,
  group: GroupStatus | undefined,
  buckets: readonly BucketRecord[],
  options: CallOptions,
): Promise<PairHealth> {
  const partner = group?.sites.find(({ standby }) => standby === group.self);
  if (partner === undefined) return { issues: [] };
  const site = partner.name;
  const { missing = [], 'opted-out': others = [] } = Object.groupBy(buckets, (bucket) => pairStateOf(bucket, site));
  const optedOut = others.map(({ name }) => name);
  const issues = arbiter === undefined ? [issue('arbiter.failed', {}, `${needsArbiter}.`)] : [];
  const [first] = missing;
  if (first === undefined) return { issues, optedOut };
  const obstacle =
    partner.state === 'unreachable'
      ? `Site ${site} is unreachable.`
      : await sites.replication.whyUnprotected(first, options);
  const named = nameBuckets(missing.map(({ name }) => ({ bucket: name })));
  const how = isReplicated(first) ? ['--failover', 'manual'] : ['--stop'];
  const optOut = sh`copyset bucket replicate ${first.name} ${how}`;
  const text = (offer: Offer) =>
    `Site ${site} does not protect ${named}, which will not fail over if this site is lost. ` +
    (obstacle === undefined ? '' : `The obstacle for s3://${first.name}: ${obstacle} `) +
    `Each bucket gets its standby by itself as soon as that is possible. To go without, run ${offer(optOut)}.`;
  const unprotected = issue('replication.unprotected', { site, buckets: missing.map(({ name }) => name) }, text);
  return { issues: [...issues, unprotected], optedOut, degradation: `site ${site} does not protect ${named}` };
}
