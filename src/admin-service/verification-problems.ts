/** Says what the last verifications between sites have found. */
import { type BucketReplicationStatus, nameBuckets } from '../admin/replication-status.ts';
import { counted } from '../base/counted.ts';

export function judgeVerifications(replication: readonly BucketReplicationStatus[]) {
  const results = replication.flatMap(({ bucket, home, verifications = [] }) =>
    verifications.map((last) => ({ ...last, bucket, sites: `${home} and ${last.replica}` })),
  );
  const bySites = (chosen: typeof results) => [...Map.groupBy(chosen, ({ sites }) => sites)];
  const different = bySites(results.filter(({ differences }) => differences > 0));
  return {
    problems: different.map(([sites, affected]) => {
      const count = affected.reduce((sum, { differences }) => sum + differences, 0);
      return (
        `The last verification found ${counted(count, 'difference')} between sites ${sites} in ` +
        `${nameBuckets(affected)}. \`copyset site verify\` lists them, and --repair fixes them.`
      );
    }),
    warnings: bySites(results.filter(({ isOverdue }) => isOverdue)).map(([sites, affected]) => {
      const reason = affected.find(({ error }) => error !== undefined)?.error ?? 'Run `copyset site verify`.';
      return `The verification of ${nameBuckets(affected)} between sites ${sites} is overdue. ${reason}`;
    }),
    degradation: different.map(([sites]) => `sites ${sites} differ`)[0],
  };
}
