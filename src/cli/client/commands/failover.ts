/** The commands for the outage of a site and for its return. Each prints its plan, and then the result of each step. */

import { mapBounded } from '../../../base/async/promises.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import { counted } from '../../../base/text/counted.ts';
import { type Command, type CommandContext, exitCodes } from '../../../clients/terminal/command.ts';
import {
  type CommandLine,
  describeRisks,
  describeStep,
  keyOfStep,
  nextSteps,
} from '../../../clients/terminal/describe-failover.ts';
import type { AdminService } from '../../../contracts/admin/contract.ts';
import { type FailoverReport, type FailoverStep, needsForce } from '../../../contracts/admin/failover-service.ts';
import type { TakeOver } from '../../../contracts/admin/replication-status.ts';
import { storeFlags } from '../../common/connect-admin.ts';
import { parseBucket } from '../../common/s3-location.ts';
import { defineCommand } from '../options/table.ts';

const maxParallel = 16;

const failover = defineCommand({
  name: 'failover',
  text: 'take over from another site, or take single buckets; without --force, it refuses if anything could be lost',
  arguments: [{ name: 'buckets...', text: 'names of the buckets, unless --from is given', optional: true }],
  options: ['fromSite', 'dryRun', 'forceFailover', 'dir', 'config', 'json'],
  run: async ({ args, options, origins }, context) => {
    const { fromSite: from, dryRun, forceFailover: force, dir } = options;
    if (args.length > 0 === (from !== undefined)) {
      const advice = '`copyset status` shows the home of each bucket';
      throw new CopysetError(
        'request.invalid',
        `give either buckets, or --from with the site that has them; ${advice}`,
      );
    }
    const service = context.connect(dir);
    const reports =
      from === undefined
        ? moveBuckets(service, [...new Set(args.map(parseBucket))], { dryRun, force })
        : service.failOver({ from, dryRun, force });
    const words = ['failover', ...(from === undefined ? args : ['--from', from])];
    const ifEmpty = `Nothing in the sites that answer depends on site ${from}.`;
    return await show(reports, { words, storeFlags: storeFlags({ options, origins }), ifEmpty }, context);
  },
});

const failback = defineCommand({
  name: 'failback',
  text: 'bring this site back after a failover: rejoin its buckets, and take back what other sites have taken over',
  arguments: [],
  options: ['stay', 'dryRun', 'forceFailover', 'dir', 'config', 'json'],
  run: async ({ options, origins }, context) => {
    const { stay, dryRun, forceFailover: force, dir } = options;
    const words = stay ? ['failback', '--stay'] : ['failback'];
    const ifEmpty = 'The other sites have nothing to give back to this one. Run this in the site that was down.';
    const line = { words, storeFlags: storeFlags({ options, origins }), ifEmpty };
    return await show(context.connect(dir).failBack({ stay, force, dryRun }), line, context);
  },
});

type Mode = { readonly dryRun: boolean; readonly force: boolean };

/** Moves buckets with the operations for single buckets, which a key for only these buckets may call. */
async function* moveBuckets(service: AdminService, buckets: readonly string[], { dryRun, force }: Mode) {
  const generalErrors: CopysetError[] = [];
  const attempt = async (
    { name, from, to }: Pick<FailoverStep, 'name' | 'from' | 'to'>,
    result: FailoverStep['result'],
    work: Promise<TakeOver>,
  ): Promise<FailoverStep> => {
    try {
      const takeOver = await work;
      // A step keeps the sites of its plan, because they identify it.
      const sites = { from: from || takeOver.from, to: takeOver.to };
      return { what: 'bucket', name, ...sites, kind: takeOver.kind, result, takeOver };
    } catch (error) {
      throwIfBug(error);
      if (isCopysetError(error, 'access.denied') || isCopysetError(error, 'not_serving')) generalErrors.push(error);
      const { code, message } = toCopysetError(error);
      return { what: 'bucket', name, from, to, kind: 'none', result: 'failed', error: { code, message } };
    }
  };
  const previews = await mapBounded(buckets, maxParallel, (bucket) =>
    attempt({ name: bucket, from: '', to: '' }, 'previewed', service.previewTakeOver({ bucket })),
  );
  // A wrong key or directory is an error of the whole command, and running it again would not help.
  const [generalError] = generalErrors;
  if (generalError !== undefined && generalErrors.length === buckets.length) throw generalError;
  const isRefused = !force && !dryRun && previews.some(needsForce);
  const steps = previews.map((step) =>
    isRefused && step.result === 'previewed' ? { ...step, result: 'refused' as const } : step,
  );
  yield { isPlan: true, steps };
  const open = dryRun ? [] : steps.filter(({ result }) => result === 'previewed');
  const moved = await mapBounded(open, maxParallel, (step) =>
    attempt(
      step,
      'done',
      service.takeOverBucket({ bucket: step.name, force: step.kind === 'forced', abortsUploads: force }),
    ),
  );
  for (const step of moved) yield { isPlan: false, steps: [step] };
}

type Wording = CommandLine & { readonly ifEmpty: string };

/** Scripts get one value with the last state of all steps. They get the texts on stderr if something is left undone. */
async function show(reports: AsyncIterable<FailoverReport>, wording: Wording, { output, terminal }: CommandContext) {
  const latest = new Map<string, FailoverStep>();
  let printed = '';
  const print = (text: string) => {
    output.progress('');
    printed += text;
    if (!output.lines) terminal.out(text);
  };
  for await (const { isPlan, steps } of reports) {
    for (const step of steps) latest.set(keyOfStep(step), step);
    const lines = steps.map((step) => describeStep(step, systemClock.wallMs())).join('');
    const risks = describeRisks(steps).map((risk) => `  ${risk}\n`);
    if (!isPlan) print(lines);
    else if (steps.length === 0) print(`${wording.ifEmpty}\n`);
    else print(`Plan:\n${lines}${risks.length === 0 ? '' : `\nRisks:\n${risks.join('')}`}\n`);
    const left = [...latest.values()].filter(({ result }) => result === 'previewed').length;
    output.progress(`${counted(left, 'step')} left`);
  }
  const steps = [...latest.values()];
  const afterResults = steps.some(({ result }) => result === 'done') ? '\n' : '';
  for (const [at, paragraph] of nextSteps(steps, wording).entries())
    print(`${at > 0 ? '\n' : afterResults}${paragraph}\n`);
  output.progress('');
  output.value({ steps }, () => '');
  const isMet = steps.every(({ result }) => result !== 'failed' && result !== 'refused');
  if (!isMet && output.lines) terminal.err(printed);
  return isMet ? exitCodes.ok : exitCodes.notMet;
}

export const failoverCommands: readonly Command[] = [failover, failback];
