/** The commands that replicate a bucket to other sites. */
import type { BucketReplicationStatus } from '../../admin/replication-status.ts';
import { CopysetError } from '../../base/errors.ts';
import { type Command, defineCommand, exitCodes } from '../../command/command.ts';
import { followProgress } from '../progress.ts';
import { parseBucket } from '../s3-location.ts';

const bucketArgument = { name: 'bucket', text: 'name of the bucket' } as const;

const bucketReplicate = defineCommand({
  name: 'bucket replicate',
  text: 'choose the sites that have a bucket; this site is its home and accepts the writes',
  arguments: [bucketArgument],
  options: ['siteNames', 'stop', 'force', 'dir', 'json'],
  run: async ({ args: [name = ''], options: { siteNames = [], stop, force, dir } }, { connect, output }) => {
    const bucket = parseBucket(name);
    if (stop === siteNames.length > 0) {
      const advice = '`copyset site ls` lists the sites';
      throw new CopysetError('request.invalid', `give either --sites with the names of sites, or --stop; ${advice}`);
    }
    if (stop) {
      const before = await connect(dir).stopReplicating({ bucket, force });
      output.value({ bucket, stopped: before.links }, () => describeStopped(before));
    } else {
      const service = connect(dir);
      const before = (await service.listBuckets({ withoutCounting: true })).find((each) => each.name === bucket);
      const status = await service.replicateBucket({ bucket, sites: siteNames, force });
      output.value(status, () => describeStarted(status));
      for (const site of before?.sites?.filter((each) => !status.sites.includes(each)) ?? [])
        output.note(`Site ${site} is no longer in the list. It keeps an independent copy of s3://${bucket}.`);
    }
    return exitCodes.ok;
  },
});

function describeStarted({ bucket, home, links }: BucketReplicationStatus): string {
  const replicas = links.map(({ to }) => to).join(', ');
  return `s3://${bucket} replicates from site ${home} to ${replicas}. \`copyset status\` shows what has arrived.\n`;
}

function describeStopped({ bucket, links }: BucketReplicationStatus): string {
  const lines = links.map(({ from, to, state }) => {
    const behind = state === 'in-sync' ? '' : ' It was not in sync, so it may lack objects.';
    const gap = state === 'scanning' ? ' It was scanning, so it may lack any file of a checkpoint.' : behind;
    return `s3://${bucket} no longer replicates from site ${from} to ${to}, which keeps an independent copy.${gap}\n`;
  });
  return lines.join('');
}

const bucketRejoin = defineCommand({
  name: 'bucket rejoin',
  text: "make this site's replica equal to the home's bucket; what the home lacks moves to BUCKET.unreplicated",
  arguments: [bucketArgument],
  options: ['dir', 'json'],
  run: async ({ args: [name = ''], options }, context) => {
    const { connect, output } = context;
    const bucket = parseBucket(name);
    const exitCode = await followProgress(connect(options.dir).rejoinBucket({ bucket }), context);
    if (exitCode === exitCodes.ok && !output.lines) output.note(`s3://${bucket} is equal to the bucket at its home.`);
    return exitCode;
  },
});

export const replicationCommands: readonly Command[] = [bucketReplicate, bucketRejoin];
