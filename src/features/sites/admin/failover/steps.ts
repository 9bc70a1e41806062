/** Previews and carries out one step of a failover or failback. The site that the step names in `to` does that. */

import { unreachable } from '../../../../base/assert.ts';
import { type CallOptions, throwIfAborted } from '../../../../base/async/abort.ts';
import type { Clock } from '../../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../../../base/errors.ts';
import { sh } from '../../../../base/shell.ts';
import type { FailoverStep } from '../../../../contracts/admin/failover-service.ts';
import type { RejoinReport } from '../../../../contracts/admin/replication-status.ts';
import { findBucket } from '../../../../store/catalog/buckets.ts';
import { required, textField } from '../../../../store/catalog/codec.ts';
import { type BucketRecord, bucketCodec, bucketKey } from '../../../../store/catalog/records/bucket.ts';
import { isReplica, isWriter } from '../../../../store/catalog/replicated.ts';
import { readRecord } from '../../../../store/catalog/stored.ts';
import type { Kv } from '../../../../store/kv/kv.ts';
import type { Attachments } from '../../group/attachments/attachments.ts';
import type { Group } from '../../group/group.ts';
import type { PeerMethod, Peers } from '../../peers.ts';
import { setAsideBucketName } from '../../protocol/holding-buckets.ts';
import { question } from '../../protocol/messages.ts';
import type { Replication } from '../../replication.ts';
import { answeringLong, askSiteLong } from '../../roles/long-calls.ts';

export type FailoverDependencies = {
  readonly kv: Kv;
  readonly clock: Clock;
  readonly peers: Peers;
  readonly group: Group;
  readonly replication: Replication;
  readonly attachments: Attachments;
};

/** With `stay`, the step's bucket, target, edge or group's home stays where it is, and forgets its former site. */
export type Task = {
  readonly step: FailoverStep;
  readonly action: 'preview' | 'run' | 'stay';
  /** The operator has given `--force`, so a planned move may abort open uploads. */
  readonly force?: boolean;
};

/** The messages are JSON, because the steps are also the result of the admin API. */
export const runTask = question('failover-step', { task: required(1, textField) }, { step: required(1, textField) });

const maxReplicaWaitMs = 10_000;
const pollMs = 100;

/** Resolves with the step and its result. Only a bug or the caller's signal makes it reject. */
export async function perform(deps: FailoverDependencies, task: Task, options: CallOptions): Promise<FailoverStep> {
  const { step } = task;
  try {
    if (step.to === (await deps.group.view(options))?.self.name) return await performHere(deps, task, options);
    const to = { peers: deps.peers, site: step.to };
    return JSON.parse((await askSiteLong(to, runTask, { task: JSON.stringify(task) }, options)).step);
  } catch (error) {
    throwIfBug(error);
    throwIfAborted(options.signal);
    const { code, message } = toCopysetError(error);
    return { ...step, result: 'failed', error: { code, message } };
  }
}

export function serveSteps(deps: FailoverDependencies): PeerMethod {
  return answeringLong(deps.clock, runTask, async ({ task }, _peer, { signal }) => ({
    step: JSON.stringify(await performHere(deps, JSON.parse(task), { signal })),
  }));
}

async function performHere(deps: FailoverDependencies, task: Task, options: CallOptions): Promise<FailoverStep> {
  const { step, action } = task;
  if (action === 'preview') return await preview(deps, step, options);
  const details = await (action === 'run' ? run(deps, task, options) : stay(deps, step, options));
  return { ...step, ...details, result: 'done' };
}

async function preview(deps: FailoverDependencies, step: FailoverStep, options: CallOptions): Promise<FailoverStep> {
  if (step.what === 'bucket') {
    const takeOver = await deps.replication.previewTakeOver(step.name, options);
    return { ...step, kind: takeOver.kind, takeOver };
  }
  if (step.what === 'group') return { ...step, kind: (await deps.group.takeOver({ dryRun: true }, options)).kind };
  if (step.what !== 'target' && step.what !== 'edge') return step;
  const reason = await deps.attachments.whyNot(await findAttachment(deps, step, options), options);
  return reason === undefined ? step : { ...step, result: 'skipped', reason: `${reason}.` };
}

/** Carries out a step. It uses force only if the plan has shown it as forced, even if a site has gone down since. */
async function run(deps: FailoverDependencies, task: Task, options: CallOptions): Promise<Partial<FailoverStep>> {
  const { step, force: abortsUploads } = task;
  const { what, name } = step;
  const force = step.kind === 'forced';
  switch (what) {
    case 'bucket': {
      await waitForCopy(deps, name, ({ sites }) => sites?.dropped === undefined, options);
      const takeOver = await deps.replication.takeOver(name, { ...options, force, abortsUploads, isOfSite: true });
      // The bucket may have failed over with its set, in the step of another one.
      return force && takeOver.kind === 'none' ? {} : { kind: takeOver.kind, takeOver };
    }
    case 'pair':
      await deps.replication.becomeActive(force ? 'forced' : 'planned', options);
      return {};
    case 'standby':
      await deps.replication.replicate(name, { suspendsStandby: true }, { ...options, force }).catch(explain(step));
      return {};
    case 'rejoin':
      return { rejoin: await rejoin(deps, name, options) };
    case 'group': {
      const { kind } = await deps.group.takeOver({ force, isTemporary: true }, options);
      // The group's home may have followed the active site by now.
      return kind === 'none' ? {} : { kind };
    }
    case 'target':
    case 'edge':
      await deps.attachments.take(await findAttachment(deps, step, options), { ...options, force });
      return {};
    default:
      return unreachable(what);
  }
}

/**
 * Rewords the refusal to suspend a standby that may have taken over by itself. A failover of a whole site never
 * overrules the arbiter, so the message names the command that does so for this bucket.
 */
function explain({ name, from, to }: FailoverStep) {
  return (error: unknown) => {
    if (!isCopysetError(error) || !Array.isArray(error.details.losses)) throw error;
    const command = sh`copyset bucket replicate ${name} --standby none --force`;
    const advice = `If you are sure that site ${from} is down, run \`${command}\` in site ${to}`;
    const undo = sh`copyset bucket replicate ${name} --standby ${from} --failover automatic`;
    const later = `The bucket then stays unprotected until you run \`${undo}\``;
    throw new CopysetError(error.code, `${error.details.losses.join(' ')} ${advice}. ${later}`);
  };
}

async function stay(
  deps: FailoverDependencies,
  step: FailoverStep,
  options: CallOptions,
): Promise<Partial<FailoverStep>> {
  if (step.what === 'bucket') await deps.replication.replicate(step.name, { forgetsFormer: true }, options);
  else if (step.what === 'pair') await deps.replication.becomeActive('for-good', options);
  else if (step.what === 'group') await deps.group.forgetFormerHome(options);
  else await deps.attachments.keep(await findAttachment(deps, { ...step, from: step.to }, options), options);
  return {};
}

/** An earlier step may just have taken the bucket from this site, which must first hear of that. */
async function rejoin(deps: FailoverDependencies, name: string, options: CallOptions): Promise<RejoinReport> {
  await waitForCopy(deps, name, isReplica, options);
  try {
    return await deps.replication.rejoin(name, options);
  } catch (error) {
    // A copy that has nothing to set aside becomes a writer again by itself, and a writer refuses to rejoin.
    const { record } = await findBucket(deps.kv, name, options);
    if (!isCopysetError(error, 'precondition_failed') || !isReplica(record) || !isWriter(record.sites)) throw error;
    return { setAside: 0, setAsideIn: setAsideBucketName(name), undoneDeletes: 0, changedSettings: [] };
  }
}

/** A site that has just joined, or whose bucket has just got a new home, creates its replica within seconds. */
async function waitForCopy(
  { kv, clock }: FailoverDependencies,
  name: string,
  isReady: (bucket: BucketRecord) => boolean,
  options: CallOptions,
): Promise<void> {
  for (let waitedMs = 0; waitedMs < maxReplicaWaitMs; waitedMs += pollMs) {
    const bucket = (await readRecord(kv, bucketCodec, bucketKey(name), options))?.record;
    if (bucket !== undefined && isReady(bucket)) return;
    await clock.sleep(pollMs, options);
  }
}

async function findAttachment({ attachments }: FailoverDependencies, step: FailoverStep, options: CallOptions) {
  const { what, name, from, to } = step;
  const named = (await attachments.list(options)).filter((each) => each.kind === what && each.name === name);
  const found = named.find(({ site }) => site === from) ?? named.find(({ site }) => site === to);
  if (found === undefined) throw new CopysetError('not_found', `Site ${to} knows no ${what} ${name} of site ${from}`);
  return found;
}
