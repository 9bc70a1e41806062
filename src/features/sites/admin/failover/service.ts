/**
 * `copyset failover --from` and `copyset failback` handle a whole site with one command.
 *
 * 1. This site asks all others for their buckets, and makes a plan (plan.ts).
 * 2. In a failover, the site that would carry out each step says what it would lose. The plan is reported.
 * 3. The steps run (steps.ts). Each is complete in itself, so a repeated command plans only those that are left.
 */

import type { CallOptions } from '../../../../base/async/abort.ts';
import { mapBounded } from '../../../../base/async/promises.ts';
import { Semaphore } from '../../../../base/async/semaphore.ts';
import { CopysetError } from '../../../../base/errors.ts';
import { sha256 } from '../../../../base/hash/hash.ts';
import {
  type FailoverMode,
  type FailoverReport,
  type FailoverService,
  type FailoverStep,
  needsForce,
  outlineOfPlan,
} from '../../../../contracts/admin/failover-service.ts';
import { listBuckets, withoutPlaceholders } from '../../../../store/catalog/buckets.ts';
import { isReplicated, sitesOf } from '../../../../store/catalog/replicated.ts';
import { planFailback, planFailover, type Situation } from './plan.ts';
import { type FailoverDependencies, perform } from './steps.ts';

/** Few steps run at once, because all moves share the network, and each pauses its bucket's writes until it ends. */
const maxParallel = 16;

/** The steps of one stage run at the same time. A bucket moves after its rejoin, and targets follow their buckets. */
const stages: readonly ((step: FailoverStep) => boolean)[] = [
  ({ what, kind }) => what === 'standby' || (what === 'bucket' && kind === 'forced'),
  ({ what }) => what === 'rejoin',
  ({ what, kind }) => what === 'bucket' && kind !== 'forced',
  ({ what }) => what === 'pair',
  ({ what }) => what === 'group',
  ({ what }) => what === 'target' || what === 'edge',
];

export function failoverService(deps: FailoverDependencies): FailoverService {
  return {
    async *failOver({ from, ...mode }, options = {}) {
      const situation = await readSituation(deps, options);
      const drafted = planFailover(situation, checkSource(from, situation));
      const steps = await mapBounded(drafted, maxParallel, (step) => preview(deps, step, situation, options));
      yield* carryOut(deps, steps, mode, options);
    },
    async *failBack(mode, options = {}) {
      const situation = await readSituation(deps, options);
      const drafted = planFailback(situation, { stay: mode.stay === true });
      if (drafted.length === 0) requireAllSites(situation);
      const clashes = await findClashes(deps, situation, options);
      // Such a bucket still gets a working home, but it can neither move here nor count as settled.
      const isPossible = ({ what, name, kind }: FailoverStep) =>
        what !== 'bucket' || kind === 'forced' || !clashes.some((clash) => clash.name === name);
      const steps = await mapBounded(drafted.filter(isPossible), maxParallel, async (step) =>
        step.kind === 'forced'
          ? await preview(deps, step, situation, options)
          : await previewReturn(deps, step, options),
      );
      yield* carryOut(deps, [...steps, ...clashes, ...unconfirmedHomes(situation)], mode, options);
    },
  };
}

/**
 * Forces the edges and targets away from the site, unless the site answers after all. An edge or a target stays
 * while one of its buckets has not failed over, because this site's copy may lack acknowledged writes.
 */
export async function* failOverUnattended(deps: FailoverDependencies, from: string, options: CallOptions) {
  const found = await readSituation(deps, options);
  if (found.answering.has(from)) return;
  const hasStayed = (bucket: string) =>
    found.buckets.some(({ name, roles }) => name === bucket && roles.home === from && roles.writers === undefined);
  const attachments = found.attachments.filter(({ buckets }) => !buckets.some(hasStayed));
  const situation = { ...found, attachments, buckets: [], interrupted: [] };
  const drafted = planFailover(situation, from).filter(({ what }) => what === 'target' || what === 'edge');
  const steps = await mapBounded(drafted, maxParallel, (step) => preview(deps, step, situation, options));
  yield* carryOut(deps, steps, { force: true }, options);
}

/** A site that reaches no other one does not know of its failover, so an empty plan would be a false all-clear. */
function requireAllSites({ group, answering }: Situation): void {
  const silent = group.sites.map(({ name }) => name).filter((name) => !answering.has(name));
  if (silent.length > 0) throw mayHaveTakenOver(silent);
}

/** Returns a failed step for each bucket of which this site may no longer be the home, because no replica answers. */
function unconfirmedHomes({ group: { self }, buckets, answering }: Situation): FailoverStep[] {
  return buckets
    .filter(({ roles }) => roles.home === self && !roles.replicas.some((site) => answering.has(site)))
    .map(({ name, roles }) => failedStep(name, self, mayHaveTakenOver(roles.replicas)));
}

/** Returns a failed step for each bucket of which this site cannot get its copy, because another one has the name. */
async function findClashes(
  { kv }: FailoverDependencies,
  { group: { self }, buckets }: Situation,
  options: CallOptions,
) {
  const separate = (await withoutPlaceholders(kv, await listBuckets(kv, options), options)).filter(
    (each) => each.sites?.dropped === undefined && !isReplicated(each),
  );
  return buckets.flatMap(({ name, roles }) => {
    if (!sitesOf(roles).includes(self) || !separate.some((each) => each.name === name)) return [];
    const problem = `Site ${self} has a separate bucket ${name}, whose writes the replicated one does not see`;
    const advice = 'Copy what you need from it to another bucket, delete it here, and try again';
    return failedStep(name, self, new CopysetError('already_exists', `${problem}. ${advice}`));
  });
}

function failedStep(name: string, self: string, { code, message }: CopysetError): FailoverStep {
  return { what: 'bucket', name, from: self, to: self, kind: 'none', result: 'failed', error: { code, message } };
}

function mayHaveTakenOver(silent: readonly string[]): CopysetError {
  const problem = `Site ${silent.join(' and site ')} may have taken over from this site, but cannot be reached`;
  return new CopysetError('site.unreachable', `${problem}. Keep clients away from this site, and try again`);
}

async function readSituation({ group, replication, attachments }: FailoverDependencies, options: CallOptions) {
  await group.requireMember(options);
  const [survey] = await Promise.all([replication.survey(options), group.probe(options)]);
  const own = await replication.status(options);
  const status = await group.service.listSites({}, options);
  await attachments.learnFrom(
    [...survey.answering].filter((site) => site !== status.self),
    options,
  );
  const hasDiverged = ({ links }: (typeof own)[number]) =>
    links.some(({ to, remedy }) => to === status.self && remedy === 'rejoin');
  return {
    ...survey,
    group: status,
    attachments: await attachments.list(options),
    diverged: own.filter(hasDiverged).map(({ bucket }) => bucket),
    interrupted: own.filter(({ hold }) => hold === 'taking-over').map(({ bucket }) => bucket),
  } satisfies Situation;
}

/**
 * Returns `from` if it names another known site. That includes a removed site that buckets or attachments still name.
 */
function checkSource(from: string, { group, buckets, attachments }: Situation): string {
  if (from === group.self)
    throw new CopysetError('request.invalid', `this is site ${from}. Run the command in the site that takes over`);
  const names = [
    ...group.sites.map(({ name }) => name),
    ...buckets.flatMap(({ roles }) => [roles.home, ...roles.replicas]),
    ...attachments.map(({ site }) => site),
  ];
  if (names.includes(from)) return from;
  throw new CopysetError('request.invalid', `the group has no site ${from}; \`copyset site ls\` lists the sites`);
}

/** Previews a step. If this site cannot take a target or an edge, the step goes to the first other site that can. */
async function preview(deps: FailoverDependencies, step: FailoverStep, { answering }: Situation, options: CallOptions) {
  if (step.result === 'skipped') return step;
  const first = await perform(deps, { step, action: 'preview' }, options);
  if (first.result !== 'skipped') return first;
  for (const to of [...answering].filter((site) => site !== step.to && site !== step.from).sort()) {
    const elsewhere = await perform(deps, { step: { ...step, to }, action: 'preview' }, options);
    if (elsewhere.result === 'previewed') return elsewhere;
  }
  return first;
}

/** Previews the planned return of a bucket. That may be possible only after earlier steps, so a failure is ignored. */
async function previewReturn(
  deps: FailoverDependencies,
  step: FailoverStep,
  options: CallOptions,
): Promise<FailoverStep> {
  if (step.what !== 'bucket' || step.kind !== 'planned') return step;
  const previewed = await perform(deps, { step, action: 'preview' }, options);
  return previewed.takeOver?.kind === 'planned' ? previewed : step;
}

/** Reports the plan, and then each step that has ended. */
async function* carryOut(
  deps: FailoverDependencies,
  steps: readonly FailoverStep[],
  { force = false, dryRun = false, stay = false, planId: confirmedId }: FailoverMode & { readonly stay?: boolean },
  options: CallOptions,
): AsyncGenerator<FailoverReport> {
  const planId = Buffer.from(sha256(Buffer.from(outlineOfPlan(steps)))).toString('hex');
  if (confirmedId !== undefined && confirmedId !== planId)
    throw new CopysetError('conflict', 'Nothing was done, because the plan has changed', {
      details: { hint: 'read the new plan' },
    });
  const open = steps.filter(({ result }) => result === 'previewed');
  const isRefused = !force && !dryRun && open.some(needsForce);
  const refuse = (step: FailoverStep): FailoverStep => (open.includes(step) ? { ...step, result: 'refused' } : step);
  yield { isPlan: true, steps: isRefused ? steps.map(refuse) : steps, planId };
  if (dryRun || isRefused) return;
  const slots = new Semaphore('steps of a failover', maxParallel, Number.POSITIVE_INFINITY);
  const run = (step: FailoverStep) => {
    const action = stay && step.kind === 'none' ? 'stay' : 'run';
    return slots.use(1, () => perform(deps, { step, action, force }, options), options);
  };
  for (const stage of stages) {
    const running = open.filter(stage).map(run);
    // The steps are awaited in order, so a later step that fails meanwhile must not count as an unhandled rejection.
    const allEnded = Promise.allSettled(running);
    for (const step of running) yield { isPlan: false, steps: [await step] };
    await allEnded;
  }
}
