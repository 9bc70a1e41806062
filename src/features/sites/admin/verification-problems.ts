/** Says what the last verifications between sites have found. */

import { counted } from '../../../base/counted.ts';
import { issue } from '../../../clients/admin/issues.ts';
import { type BucketReplicationStatus, bucketsOf, nameBuckets } from '../../../clients/admin/replication-status.ts';

export function judgeVerifications(replication: readonly BucketReplicationStatus[]) {
  const results = replication.flatMap(({ bucket, home, verifications = [] }) =>
    verifications.map((last) => ({ ...last, bucket, sites: `${home} and ${last.replica}` })),
  );
  const bySites = (chosen: typeof results) => [...Map.groupBy(chosen, ({ sites }) => sites)];
  const different = bySites(results.filter(({ differences }) => differences > 0));
  const problems = different.map(([sites, affected]) => {
    const count = affected.reduce((sum, { differences }) => sum + differences, 0);
    return issue(
      'replication.differs',
      { site: affected[0]?.replica, buckets: bucketsOf(affected) },
      (offer, show) =>
        `The last verification found ${counted(count, 'difference')} between sites ${sites} in ` +
        `${nameBuckets(affected)}. ` +
        `${show('copyset site verify')} lists them, and ${offer('copyset site verify --repair')} fixes them.`,
    );
  });
  const warnings = bySites(results.filter(({ isOverdue }) => isOverdue)).map(([sites, affected]) => {
    const reason = affected.find(({ error }) => error !== undefined)?.error?.replace(/\.?$/, '. ') ?? '';
    return issue(
      'replication.unverified',
      { site: affected[0]?.replica, buckets: bucketsOf(affected) },
      (offer) =>
        `The verification of ${nameBuckets(affected)} between sites ${sites} is overdue. ${reason}` +
        `Run ${offer('copyset site verify')}.`,
    );
  });
  return { issues: [...problems, ...warnings], degradation: different.map(([sites]) => `sites ${sites} differ`)[0] };
}
