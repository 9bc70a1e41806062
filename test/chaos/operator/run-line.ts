/** Runs a command line on a node, and records which documented limits apply from then on. */

import { readFile } from 'node:fs/promises';
import { throwIfBug } from '../../../src/base/errors.ts';
import type { FailoverStep } from '../../../src/clients/admin/failover-service.ts';
import { readRepository } from '../../../src/features/backup/service/repositories.ts';
import type { CommandResult } from '../backends/backend.ts';
import { excuseMove, excuseRemoval, excuseReturns } from '../checks/excuses.ts';
import type { Node } from '../deployment/node.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { watchGuarantees } from './guarantees.ts';

const patienceMs = 12_000;
const internalError = 1;

export async function runLine(world: World, node: Node, text: string, timeoutMs = patienceMs): Promise<CommandResult> {
  const { timeline, history, deployment } = world;
  const line = text.trim().replace(/ +/g, ' ');
  const isForcedMove = /^copyset fail(over|back) .*--force/.test(line);
  // An interrupted command prints no result, so the operator has read the plan first.
  const plan = isForcedMove ? stepsOf(await node.paste(`${line} --dry-run`, 60_000)) : undefined;
  const before = isForcedMove ? await node.status() : undefined;
  const stopped = /^copyset bucket replicate (\S+) --stop/.exec(line)?.[1];
  if (stopped !== undefined && (await node.status())?.dropped?.some(({ bucket }) => bucket === stopped))
    history.independent.add(`${stopped} ${node.site}`);

  const checkGuarantees = await watchGuarantees(world, node, line);
  const datesBefore = await readSnapshotDates(world, line);
  const startedMs = now();
  const result = await node.paste(line, timeoutMs);
  const { code, out, err } = result;
  const short = line.replaceAll(deployment.shared(), '').slice(0, 140);
  const ending = code === 'interrupted' ? 'was interrupted' : code === 0 ? 'succeeded' : `ended with code ${code}`;
  timeline.say(`On ${node.name}, \`${short}\` ${ending}.`);
  timeline.log('commands', `${node.name}: ${line} -> ${code}\n${out.slice(-6_000)}${err.slice(-3_000)}`);
  if (code === internalError) timeline.report('crash', `On ${node.name}, \`${short}\` failed: ${err.slice(0, 600)}`);

  // A guest has none of the tenants' buckets, so nothing that happens to it excuses a loss.
  const isDeployed = (site: string) => deployment.sites.some(({ name }) => name === site);
  const dates = code === 0 ? datesBefore : [...datesBefore, ...(await readSnapshotDates(world, line))];
  const snapshotMs = dates.length === 0 ? undefined : Math.min(...dates);
  const command = { startedMs, code, out, site: node.site, snapshotMs };
  const moves = isForcedMove ? (stepsOf(result) ?? plan ?? []) : [];
  history.excuses.push(...moves.flatMap((step) => excuseMove(world, step, command, before)));
  const multiPrimary = /^copyset bucket replicate (\S+) --multi-primary/.exec(line)?.[1];
  if (multiPrimary !== undefined) history.multiPrimary.add(multiPrimary);
  if (isDeployed(node.site)) history.excuses.push(...excuseReturns(world, line, command));
  const removed = line === 'copyset site leave' ? node.site : /^copyset site rm (\S+)/.exec(line)?.[1];
  if (removed !== undefined && isDeployed(removed) && (code === 0 || code === 'interrupted'))
    history.excuses.push(...excuseRemoval(world, removed, command));
  await checkGuarantees(result);
  return result;
}

/**
 * Returns the date of the snapshot from which the line restores a tenants' bucket, if there is one. It reads the
 * repository itself, because a server that does not finish a restore may not answer either.
 */
async function readSnapshotDates({ deployment }: World, line: string): Promise<number[]> {
  const [, url, bucket] = /^copyset backup restore (\S+) s3:\/\/([\w-]+)/.exec(line) ?? [];
  if (url === undefined || line.includes('--into') || !deployment.plan.buckets.some(({ name }) => name === bucket))
    return [];
  const secret = (await readFile(deployment.shared('backup.key'), 'utf8')).trimEnd();
  const listed = await readRepository({ url, secret }, (repository) => repository.snapshots()).catch(throwIfBug);
  const at = /--at (\S+)/.exec(line)?.[1] ?? '';
  const snapshot = listed?.snapshots.findLast(({ id }) => id.startsWith(at));
  return snapshot === undefined ? [] : [snapshot.atMs];
}

function stepsOf({ out }: CommandResult): readonly FailoverStep[] | undefined {
  return out.endsWith('}\n') ? JSON.parse(out.trim().split('\n').at(-1) ?? '').steps : undefined;
}
