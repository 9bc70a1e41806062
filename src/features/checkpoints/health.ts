/** The part of `status` about checkpoint rules. It reads only the summaries that the passes have stored. */
import type { CallOptions } from '../../base/async/abort.ts';
import { sh } from '../../base/shell.ts';
import type { CheckpointStatus } from '../../contracts/admin/checkpoint-status.ts';
import { type Issue, issue } from '../../contracts/admin/issues.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import { collectRecords } from '../../store/catalog/stored.ts';
import type { Kv } from '../../store/kv/kv.ts';
import { isPrunedHere } from './passes.ts';
import { allCheckpointPasses, checkpointPassCodec } from './records.ts';

/** A bucket is missing from the result until its first pass in this site has ended. */
export async function checkpointHealth(kv: Kv, buckets: readonly BucketRecord[], options: CallOptions) {
  const ruled = buckets.filter(isPrunedHere);
  const saved = ruled.length === 0 ? [] : await collectRecords(kv, checkpointPassCodec, allCheckpointPasses, options);
  const passes = new Map(saved.map((pass) => [pass.bucketId, pass]));
  const statuses = ruled.flatMap(({ id, name: bucket }): CheckpointStatus[] => {
    const pass = passes.get(id);
    if (pass === undefined) return [];
    const { runs, checkpoints, dueCheckpoints, troubledRuns } = pass;
    const findings = pass.findings.map(({ kind, run, detail }) => ({ kind, run: `s3://${bucket}/${run}`, detail }));
    return [{ bucket, runs, checkpoints, dueCheckpoints, troubledRuns, findings }];
  });
  const issues = statuses.flatMap(({ bucket, findings }) => findings.flatMap((each) => issueOf(bucket, each) ?? []));
  return { statuses, issues };
}

function issueOf(bucket: string, { kind, run, detail }: CheckpointStatus['findings'][number]): Issue | undefined {
  const about = { buckets: [bucket] };
  const list = sh`copyset checkpoint ls ${run}`;
  switch (kind) {
    case 'failed':
      return issue('data.checkpoints_kept', about, `The checkpoint rule could not be applied to ${run}: ${detail}.`);
    case 'stuck':
      return issue('data.checkpoints_kept', about, (_, show) => `The run ${run} keeps ${detail}. See ${show(list)}.`);
    case 'resume':
      return issue('data.checkpoints_resume', about, detail);
    case 'crowded':
      return undefined;
  }
}
