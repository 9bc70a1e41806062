/** The commands that replicate a bucket to other sites. */

import type { Values } from '../../base/config/options.ts';
import { CopysetError } from '../../base/errors.ts';
import type { ReplicationChange } from '../../clients/admin/replication-service.ts';
import type { BucketReplicationStatus } from '../../clients/admin/replication-status.ts';
import { type Command, defineCommand, exitCodes } from '../../clients/terminal/command.ts';
import { followProgress } from '../progress.ts';
import { parseBucket } from '../s3-location.ts';
import { describeRoles } from './links.ts';
import { waitForRoles } from './wait-for-roles.ts';

const bucketArgument = { name: 'bucket', text: 'name of the bucket' } as const;

const roleOptionNames = ['siteNames', 'multiPrimary', 'noMultiPrimary', 'standby', 'reads', 'failover'] as const;

const bucketReplicate = defineCommand({
  name: 'bucket replicate',
  text: 'choose the sites that have a bucket, and how it survives the loss of one; this site is its home',
  arguments: [bucketArgument],
  options: [...roleOptionNames, 'noWait', 'stop', 'force', 'dir', 'json'],
  run: async ({ args: [name = ''], options }, context) => {
    const { output } = context;
    const { noWait, stop, force, dir } = options;
    const [bucket, change, service] = [parseBucket(name), changeOf(options), context.connect(dir)];
    if (stop === Object.values(change).some((value) => value !== undefined)) {
      const choices = '--sites with the names of sites, other settings such as --standby, or only --stop';
      throw new CopysetError('request.invalid', `give ${choices}; \`copyset site ls\` lists the sites`);
    }
    if (stop) {
      const before = await service.stopReplicating({ bucket, force });
      output.value({ bucket, stopped: before.links }, () => describeStopped(before));
      return exitCodes.ok;
    }
    const before = (await service.listBuckets({ withoutCounting: true })).find((each) => each.name === bucket);
    const stored = await service.replicateBucket({ bucket, ...change, force });
    for (const site of before?.sites?.filter((each) => !stored.sites.includes(each)) ?? [])
      output.note(`Site ${site} is no longer in the list. It keeps a read-only copy of s3://${bucket}.`);
    const isAddingRole =
      change.isMultiPrimary || change.standby || change.failsOverAutomatically || (change.sites && stored.writers);
    const status = isAddingRole && !noWait ? await waitForRoles(service, stored, context) : stored;
    output.value(status, () => describeStarted(status));
    return exitCodes.ok;
  },
});

function changeOf(options: Values<(typeof roleOptionNames)[number]>): Omit<ReplicationChange, 'bucket'> {
  const { siteNames, multiPrimary, noMultiPrimary, standby, reads, failover } = options;
  if (multiPrimary && noMultiPrimary)
    throw new CopysetError('request.invalid', 'give either --multi-primary or --no-multi-primary');
  return {
    sites: siteNames?.length === 0 ? undefined : siteNames,
    isMultiPrimary: multiPrimary || noMultiPrimary ? multiPrimary : undefined,
    standby: standby === 'none' ? '' : standby,
    readsLatest: reads && reads === 'latest',
    failsOverAutomatically: failover && failover === 'automatic',
  };
}

function describeStarted(status: BucketReplicationStatus): string {
  const { bucket, home, sites } = status;
  const start = `s3://${bucket} replicates from site ${home} to ${sites.filter((site) => site !== home).join(', ')}`;
  return `${start}. \`copyset status\` shows what has arrived.\n  ${describeRoles(status)}\n`;
}

function describeStopped({ bucket, home, links }: BucketReplicationStatus): string {
  const lines = links
    .filter(({ from }) => from === home)
    .map(({ from, to, state }) => {
      const behind = state === 'in-sync' ? '' : ' It was not in sync, so it may lack objects.';
      const gap = state === 'scanning' ? ' It was scanning, so it may lack any file of a checkpoint.' : behind;
      return `s3://${bucket} no longer replicates from site ${from} to ${to}, which keeps its copy.${gap}\n`;
    });
  return `${lines.join('')}s3://${bucket} is an independent bucket in this site, and accepts writes.\n`;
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
