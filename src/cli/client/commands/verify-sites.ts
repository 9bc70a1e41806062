/** `copyset site verify`, and its lines in `status`. */

import { counted } from '../../../base/text/counted.ts';
import { exitCodes } from '../../../clients/terminal/command.ts';
import { printTime } from '../../../clients/terminal/describe-links.ts';
import { printLine } from '../../../clients/terminal/print.ts';
import type { BucketReplicationStatus } from '../../../contracts/admin/replication-status.ts';
import { nameBuckets } from '../../../contracts/admin/replication-status.ts';
import { type Difference, describeCounts, type Verification } from '../../../contracts/admin/verification.ts';
import { parseBucket } from '../../common/s3-location.ts';
import { defineCommand } from '../options/table.ts';

export const siteVerify = defineCommand({
  name: 'site verify',
  text: 'prove that sites have equal copies of their buckets, or list the differences; exits with 3 unless they are',
  arguments: [{ name: 'name', text: 'the site to compare this one with; by default all others', optional: true }],
  options: ['verifiedBucket', 'repair', 'dir', 'json'],
  run: async ({ args: [site], options: { verifiedBucket, repair, dir } }, { connect, output }) => {
    const bucket = verifiedBucket === undefined ? undefined : parseBucket(verifiedBucket);
    const results: Verification[] = [];
    for await (const update of connect(dir).verifySites({ site, bucket, repair })) {
      const isRunning = update.state === 'running';
      output.progress(isRunning ? `${nameOf(update)}: ${counted(update.versions, 'version')} compared` : '');
      if (isRunning) continue;
      results.push(update);
      output.value(update, () => printResult(update));
    }
    if (results.some(({ found, repaired }) => found > repaired)) {
      if (!repair && !output.lines) output.note('Run the command again with --repair to fix the differences.');
      return exitCodes.notMet;
    }
    return results.some(({ state }) => state === 'failed') ? exitCodes.notMet : exitCodes.ok;
  },
});

function nameOf({ bucket, home, replica }: Verification): string {
  return `s3://${bucket}, ${home} and ${replica}`;
}

function printResult(result: Verification): string {
  const { bucket, versions, found, repaired, differences, error } = result;
  const counts = describeCounts({ differences: found - repaired, repaired });
  const verdict = error === undefined ? `${counts} (${counted(versions, 'version')})` : `NOT VERIFIED. ${error}`;
  const more = found - differences.length;
  const lines = [
    `${nameOf(result)}: ${verdict}`,
    ...differences.flatMap((difference) => printDifference(bucket, difference)),
    ...(more > 0 ? [`  and ${counted(more, 'more difference')}`] : []),
  ];
  return lines.map((line) => `${printLine(line)}\n`).join('');
}

function printDifference(bucket: string, { key, versionId, kinds, text, isRepaired }: Difference): string[] {
  const version = versionId === undefined || versionId === 'null' ? '' : ` (version ${versionId})`;
  const name = key === undefined ? `s3://${bucket}` : `s3://${bucket}/${key}${version}`;
  return [`  ${name}: ${kinds.join(', ')}${isRepaired ? ', repaired' : ''}`, `    ${text}`];
}

/** Buckets with the same result share a line, which has the time of the oldest. */
export function describeVerifications(replication: readonly BucketReplicationStatus[], nowMs: number): string[] {
  const results = replication.flatMap(({ bucket, home, verifications = [] }) =>
    verifications.flatMap(({ endedAtMs, ...last }) =>
      endedAtMs === undefined
        ? []
        : [{ bucket, endedAtMs, text: `${home} and ${last.replica}: ${describeCounts(last)}` }],
    ),
  );
  return [...Map.groupBy(results, ({ text }) => text)].map(([text, same]) => {
    const oldestMs = Math.min(...same.map(({ endedAtMs }) => endedAtMs));
    return `${nameBuckets(same)}, ${text} when verified at ${printTime(oldestMs, nowMs)}`;
  });
}
