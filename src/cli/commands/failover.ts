/** The command that makes this site the home of buckets: a planned move if their home answers, or else a failover. */

import type { AdminService } from '../../admin/contract.ts';
import { mapBounded } from '../../base/async/promises.ts';
import { systemClock } from '../../base/clock.ts';
import { counted } from '../../base/counted.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import { defineCommand, exitCodes } from '../../command/command.ts';
import {
  type BucketOutcome,
  describeBucket,
  describeGroup,
  type GroupOutcome,
  nextSteps,
} from '../../command/describe-failover.ts';
import { storeFlags } from '../connect-admin.ts';
import { parseBucket } from '../s3-location.ts';

/** A planned move pauses the writes of its bucket, and all moves share one link. */
const maxParallel = 16;

type Mode = { readonly dryRun: boolean; readonly force: boolean };

export const failover = defineCommand({
  name: 'failover',
  text: 'make this site the home of buckets; without --force, it refuses if a write could be lost',
  arguments: [{ name: 'buckets...', text: 'names of the buckets, unless --from is given', optional: true }],
  options: ['fromSite', 'dryRun', 'forceFailover', 'dir', 'config', 'json'],
  run: async ({ args, options, origins }, { connect, output, terminal }) => {
    const { fromSite, dryRun, forceFailover: force, dir } = options;
    const mode = { dryRun, force };
    const service = connect(dir);
    const { buckets, movesGroup } = await choose(service, args.map(parseBucket), fromSite);
    let doneCount = 0;
    const outcomes = await mapBounded(buckets, maxParallel, async (bucket) => {
      output.progress(`${doneCount} of ${counted(buckets.length, 'bucket')} done`);
      const outcome = await handleBucket(service, bucket, mode);
      doneCount += 1;
      output.progress('');
      if (!output.lines) terminal.out(describeBucket(outcome, systemClock.wallMs()));
      return outcome;
    });
    const group = movesGroup ? await handleGroup(service, mode) : undefined;
    const command = [
      'copyset failover',
      ...(fromSite === undefined ? args : ['--from', fromSite]),
      ...storeFlags({ options, origins }),
    ].join(' ');
    const steps = nextSteps(outcomes, { group, command, fromSite });
    output.value({ buckets: outcomes, group }, () => (group === undefined ? '' : describeGroup(group)) + steps);
    const isMet = [...outcomes, group].every((each) => each?.result !== 'failed' && each?.result !== 'refused');
    if (!isMet && output.lines) {
      const missed = outcomes.filter(({ result }) => result !== 'done');
      const texts = missed.map((each) => describeBucket(each, systemClock.wallMs()));
      terminal.err([...texts, group === undefined ? '' : describeGroup(group), steps].join(''));
    }
    return isMet ? exitCodes.ok : exitCodes.notMet;
  },
});

async function choose(service: AdminService, named: readonly string[], fromSite: string | undefined) {
  if (named.length > 0 === (fromSite !== undefined)) {
    const advice = '`copyset status` shows the home of each bucket';
    throw new CopysetError('request.invalid', `give either buckets, or --from with the site that has them; ${advice}`);
  }
  const group = await service.listSites({});
  if (fromSite === undefined) return { buckets: [...new Set(named)], movesGroup: false };
  if (fromSite === group.self)
    throw new CopysetError('request.invalid', `this is site ${fromSite}. Run the command in the site that takes over`);
  if (!group.sites.some(({ name }) => name === fromSite))
    throw new CopysetError('request.invalid', `the group has no site ${fromSite}; \`copyset site ls\` lists the sites`);
  const replication = await service.listReplication({});
  // A bucket whose failover was interrupted has its new home already, but accepts no writes yet.
  const chosen = replication.filter(({ home, hold }) => home === fromSite || hold === 'taking-over');
  return { buckets: chosen.map(({ bucket }) => bucket), movesGroup: group.home === fromSite };
}

async function handleBucket(service: AdminService, bucket: string, { dryRun, force }: Mode): Promise<BucketOutcome> {
  try {
    if (dryRun || !force) {
      const preview = await service.previewTakeOver({ bucket });
      if (dryRun) return { result: 'previewed', ...preview };
      if (preview.kind === 'forced') return { result: 'refused', ...preview };
    }
    return { result: 'done', ...(await service.takeOverBucket({ bucket, force })) };
  } catch (error) {
    return { result: 'failed', bucket, error: describeFailure(error) };
  }
}

async function handleGroup(service: AdminService, { dryRun, force }: Mode): Promise<GroupOutcome> {
  try {
    if (dryRun || !force) {
      const preview = await service.takeOverGroup({ dryRun: true });
      if (dryRun) return { result: 'previewed', ...preview };
      if (preview.kind === 'forced') return { result: 'refused', ...preview };
    }
    return { result: 'done', ...(await service.takeOverGroup({ force })) };
  } catch (error) {
    return { result: 'failed', error: describeFailure(error) };
  }
}

function describeFailure(error: unknown) {
  throwIfBug(error);
  const { code, message } = toCopysetError(error);
  return { code, message };
}
