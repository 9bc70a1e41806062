/** The commands that replicate a bucket to other sites. */

import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { type Command, type CommandContext, exitCodes } from '../../../clients/terminal/command.ts';
import { describeState } from '../../../clients/terminal/describe-links.ts';
import type { AdminService } from '../../../contracts/admin/contract.ts';
import type { ReplicationChange } from '../../../contracts/admin/replication-service.ts';
import type { BucketReplicationStatus, LinkStatus } from '../../../contracts/admin/replication-status.ts';
import { followProgress } from '../../common/progress.ts';
import { parseBucket } from '../../common/s3-location.ts';
import type { Values } from '../options/table.ts';
import { defineCommand } from '../options/table.ts';
import { describeRoles } from './links.ts';

const bucketArgument = { name: 'bucket', text: 'name of the bucket' } as const;

const roleOptionNames = [
  'siteNames',
  'multiPrimary',
  'noMultiPrimary',
  'standby',
  'reads',
  'failover',
  'standbyLoss',
] as const;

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
    const before = (await service.listBuckets({ withoutCounting: true, prefix: bucket, limit: 1 })).find(
      (each) => each.name === bucket,
    );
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
  const { siteNames, multiPrimary, noMultiPrimary, standby, reads, failover, standbyLoss } = options;
  if (multiPrimary && noMultiPrimary)
    throw new CopysetError('request.invalid', 'give either --multi-primary or --no-multi-primary');
  return {
    sites: siteNames?.length === 0 ? undefined : siteNames,
    isMultiPrimary: multiPrimary || noMultiPrimary ? multiPrimary : undefined,
    standby: standby === 'none' ? '' : standby,
    readsLatest: reads && reads === 'latest',
    failsOverAutomatically: failover && failover === 'automatic',
    keepsLostStandby: standbyLoss && standbyLoss === 'wait',
  };
}

const pollMs = 200;
/** A link may still report the trouble that the operator has just ended, so the wait does not give up at once. */
const maxStuckMs = 15_000;

/**
 * Waits until a bucket's standby is ready, or until all sites of a multi-primary bucket accept writes. Rejects with
 * `site.unreachable` if the link to a site for which it waits stays stopped or unreachable.
 */
async function waitForRoles(
  service: AdminService,
  stored: BucketReplicationStatus,
  { output, terminal }: CommandContext,
): Promise<BucketReplicationStatus> {
  let [status, workedAtMs, shown] = [stored, systemClock.monotonicMs(), ''];
  const otherEnd = ({ from, to }: LinkStatus) => (from === stored.home ? to : from);
  for (let awaited = awaitedLinks(status); awaited.length > 0; awaited = awaitedLinks(status)) {
    const stuck = awaited.find(({ state }) => state === 'stopped' || state === 'unreachable');
    if (stuck === undefined) workedAtMs = systemClock.monotonicMs();
    else if (systemClock.monotonicMs() - workedAtMs > maxStuckMs) {
      output.progress('');
      const advice = 'The settings are stored, and take effect when it works again; `copyset status` says what to do';
      throw new CopysetError('site.unreachable', `the link to site ${otherEnd(stuck)} is ${stuck.state}. ${advice}`);
    }
    const goal = `waiting for ${status.writers === undefined ? 'the standby' : 'all sites to accept writes'}`;
    const states = awaited.map((link) => `site ${otherEnd(link)} is ${describeState([link])}`);
    if (terminal.errIsTerminal) output.progress(`${goal}: ${states.join('; ')}`);
    else if (goal !== shown) output.note(goal);
    shown = goal;
    await systemClock.sleep(pollMs);
    status = await readStatus(service, status.bucket);
  }
  output.progress('');
  return status;
}

/** Returns the links between the home and the sites that do not have their role yet. */
function awaitedLinks({ home, links, writers, standby }: BucketReplicationStatus): LinkStatus[] {
  const isAwaited = (site: string) =>
    writers?.includes(site) === false || (standby?.site === site && standby.state !== 'ready');
  // The home lists a writer shortly before that site accepts writes. Only then can the home read its log.
  return links.filter(({ from, to, watermarkMs }) => (from === home ? isAwaited(to) : watermarkMs === undefined));
}

async function readStatus(service: AdminService, bucket: string): Promise<BucketReplicationStatus> {
  const found = (await service.listReplication({})).find((each) => each.bucket === bucket);
  if (found === undefined) throw new CopysetError('precondition_failed', `bucket ${bucket} is no longer replicated`);
  return found;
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
