/**
 * After the faults have ended, the operator does only what `status` says, until no node reports a problem.
 *
 * After many faults, one remedy may have to wait for another, so the operator tries them all in turn. A drill has only
 * one fault. There, a remedy must be accepted and must resolve its issue, and nothing else is tried meanwhile.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import type { Issue, Remedy } from '../../../src/contracts/admin/issues.ts';
import { linksOf } from '../../../src/contracts/admin/replication-status.ts';
import { isWhole } from '../../support/whole.ts';
import type { CommandResult } from '../backends/backend.ts';
import { type Node, unfinishedChange } from '../deployment/node.ts';
import { untilNoticed } from '../faults/fault.ts';
import { applyRemedy, deleteLeftovers, permittedRemedies } from '../operator/advice.ts';
import { runLine } from '../operator/run-line.ts';
import type { Step } from '../plan.ts';
import { skipPauseOfScrub } from '../time/calendar.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { insist } from './reader.ts';

/** The recovery has failed if no blocker has come or gone for this long, or if it takes three times as long. */
const patienceMs = 100_000;
/** Most problems end by themselves, so the operator waits this long before each remedy. */
const hesitationMs = 10_000;
/** These remedies are for a site or a node that is gone for good, which never happens in a run. */
const forLostMachines = /^copyset (site invite|node forget)/;
/** These issues name several commands, which are not alternatives. */
const sequences = ['backup.failed', 'backup.drill_failed', 'backup.prune_failed'];
/** These warnings must end, by themselves or through their remedies. */
const temporaryWarnings = /^(job\.failing|clock\.|site\.failed_over|edge\.disconnected|volume\.(failing|unbalanced))/;

/** `id` stays the same while the numbers in `text` change. */
type Blocker = { readonly node: Node; readonly id: string; readonly text: string; readonly issue?: Issue };

type RecoveryOptions = {
  readonly maySkipTime?: boolean;
  /** A fixed time in place of the usual patience. */
  readonly withinMs?: number;
  readonly pollMs?: number;
  /** Under a steady load, a link nearly always has some new changes pending. */
  readonly isBusy?: boolean;
};

/** Returns whether the deployment is healthy, and all links have delivered what was written before this call. */
export async function recover(world: World, step?: Step, options: RecoveryOptions = {}): Promise<boolean> {
  const { maySkipTime = true, withinMs, pollMs = 1_500 } = options;
  const { deployment, plan } = world;
  for (const { node, line } of world.unfinished.splice(0)) {
    await insist(30_000, async () => (await node.isReady()) || undefined);
    await runLine(world, node, line);
  }
  const startedMs = now();
  const attempts = new Map<string, { count: number; dueMs: number }>();
  for (let changedMs = startedMs; ; await sleep(pollMs)) {
    for (const host of deployment.hosts) host.boot();
    const statuses = await Promise.all(deployment.nodes.map((node) => node.status()));
    const blockers = deployment.nodes.flatMap((node, at) => blockersAt(node, statuses[at], startedMs, options));
    if (blockers.length === 0) return true;
    for (const [at, node] of deployment.nodes.entries()) await deleteLeftovers(world, node, statuses[at]?.issues);
    if (
      maySkipTime &&
      world.lastLeapMs !== undefined &&
      blockers.every(({ text }) => /job "[a-z ]*scrubber"/.test(text))
    ) {
      await skipPauseOfScrub(world, world.lastLeapMs);
      return await recover(world, step, { ...options, maySkipTime: false });
    }
    const allowedMs = withinMs ?? Math.min(changedMs - startedMs + patienceMs, 3 * patienceMs);
    if (now() > startedMs + allowedMs) return giveUp(world, statuses, blockers);
    for (const { id, issue } of blockers.filter(({ id }) => !attempts.has(id))) {
      attempts.set(id, { count: 0, dueMs: now() + (issue?.code === 'site.failed_over' ? 3_000 : hesitationMs) });
      changedMs = now();
    }
    const dueMsOf = ({ id }: Blocker) => attempts.get(id)?.dueMs ?? 0;
    const [next] = blockers
      .filter((each) => each.issue && remediesFor(world, each.issue).length > 0 && dueMsOf(each) < now())
      .sort((left, right) => dueMsOf(left) - dueMsOf(right));
    if (next?.issue === undefined) continue;
    const { node, id, issue } = next;
    const count = attempts.get(id)?.count ?? 0;
    const remedies = remediesFor(world, issue);
    const remedy = remedies[(plan.drill === undefined ? count : (step?.remedy ?? 0)) % remedies.length] as Remedy;
    if (plan.longMinutes !== undefined) await applyDespiteUploads(world, node, issue, remedy);
    else if (plan.drill === undefined) await applyRemedy(world, node, issue, remedy);
    else if (!(await resolve(world, node, issue, sequences.includes(issue.code) ? remedies : [remedy]))) return false;
    attempts.set(id, { count: count + 1, dueMs: now() + hesitationMs });
  }
}

function remediesFor(world: World, issue: Issue): Remedy[] {
  return permittedRemedies(world, issue).filter(({ line }) => !forLostMachines.test(line));
}

function giveUp({ timeline }: World, statuses: readonly unknown[], blockers: readonly Blocker[]): false {
  for (const status of statuses) timeline.log('last-status', JSON.stringify(status));
  for (const { node, text } of new Map(blockers.map((each) => [each.id, each])).values())
    timeline.report('advice', `${node.name} still says: ${text}`);
  return false;
}

/** Runs the commands, and waits until the node no longer advises them for this issue. Returns whether that happens. */
async function resolve(world: World, node: Node, issue: Issue, remedies: readonly Remedy[]): Promise<boolean> {
  const fail = (what: string) => {
    world.timeline.report('advice', `${node.name} says: [${issue.code}] ${issue.message} But ${what}`);
    return false;
  };
  const line = remedies.at(-1)?.line ?? '';
  // An issue that asks for several disks only changes its text with the first one.
  const isSame = ({ code, commands, message }: Issue) =>
    code === issue.code &&
    commands.some((each) => each.line === line) &&
    (!line.includes('volume add PATH') || message === issue.message);
  const hasEnded = async () => (await node.status())?.issues.some(isSame) === false || undefined;
  for (const remedy of remedies) {
    const { code, out, err } = await applyDespiteUploads(world, node, issue, remedy);
    // The issue may have ended by itself just before the command.
    if (code !== 0 && !(await hasEnded())) return fail(`\`${remedy.line}\` ends with ${code}: ${err || out}`);
  }
  return (await insist(patienceMs, hasEnded)) ?? fail(`it still says so after \`${line}\`.`);
}

/** The advice says: "If the move would abort open uploads, the plan names them: let them finish, or force it." */
async function applyDespiteUploads(world: World, node: Node, issue: Issue, remedy: Remedy): Promise<CommandResult> {
  const result = await applyRemedy(world, node, issue, remedy);
  if (remedy.line !== 'copyset failback' || !isRefusedForUploads(result)) return result;
  return await applyRemedy(world, node, issue, { ...remedy, line: 'copyset failback --force' });
}

/** Whether a move was refused only because it would abort open uploads. */
export function isRefusedForUploads({ code, out, err }: CommandResult): boolean {
  const refusal = err + out;
  return code !== 0 && /abort\w* \d+ open upload/.test(refusal) && !refusal.includes('takes it by force');
}

/** While a site is out, the operator does what `status` offers on one of the nodes `outside` it. */
export async function adviseDuringOutage(world: World, outside: readonly Node[]): Promise<void> {
  const goesOnAlone = ({ line }: Remedy) => /^copyset (failover|bucket replicate) .*--force/.test(line);
  const offerAt = async (node: Node) =>
    (await node.status())?.issues
      .map((issue) => ({ issue, remedies: remediesFor(world, issue).filter(goesOnAlone) }))
      .find(({ remedies }) => remedies.length > 0);
  await untilNoticed(world);
  const node = await insist(30_000, async () => {
    for (const each of outside) if (await offerAt(each)) return each;
    return undefined;
  });
  world.timeline.count('fault: advice during an outage', node !== undefined);
  for (let left = world.deployment.plan.buckets.length; node !== undefined && left > 0; left--) {
    const offer = await offerAt(node);
    if (offer === undefined || !(await resolve(world, node, offer.issue, offer.remedies.slice(0, 1)))) return;
  }
}

function blockersAt(node: Node, status: StoreStatus | undefined, sinceMs: number, options: RecoveryOptions): Blocker[] {
  const blocker = (subject: string, text: string) => ({ node, id: `${node.site} ${subject}`, text });
  if (status === undefined) return [blocker(node.name, 'nothing, because it does not answer.')];
  const blockerOf = (issue: Issue) => ({
    ...blocker(`${issue.code} ${JSON.stringify(issue.about)}`, `[${issue.code}] ${issue.message}`),
    issue,
  });
  const issues = (status.issues ?? []).filter(
    ({ code, severity }) => severity === 'problem' || temporaryWarnings.test(code),
  );
  if (issues.length > 0) return issues.map(blockerOf);
  if (!isWhole(status.safety)) return [blocker('safety', status.summary)];
  const change = unfinishedChange(status);
  if (change !== undefined) return [blocker('members', change)];
  // After a clock was corrected, the schedule must replace such a backup by itself.
  if ((status.backups?.backup.lastGoodMs ?? 0) > now()) return [blocker('backup', 'its last backup is in the future.')];
  const goodStates = options.isBusy ? ['in-sync', 'catching-up'] : ['in-sync'];
  return linksOf(status.replication ?? [])
    .filter(({ state, watermarkMs = 0 }) => !goodStates.includes(state) || watermarkMs < sinceMs)
    .map((link) => blocker(`${link.bucket} ${link.from} ${link.to}`, `a link is behind: ${JSON.stringify(link)}`));
}
