/** Runs a command line on a node, and records which documented limits apply from then on. */

import type { FailoverStep } from '../../../src/contracts/admin/failover-service.ts';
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
  const command = { startedMs, code, out, site: node.site };
  const moves = isForcedMove ? (stepsOf(result) ?? plan ?? []) : [];
  history.excuses.push(...moves.flatMap((step) => excuseMove(world, step, command, before)));
  const multiPrimary = /^copyset bucket replicate (\S+) --multi-primary/.exec(line)?.[1];
  if (multiPrimary !== undefined) history.multiPrimary.add(multiPrimary);
  if (isDeployed(node.site)) history.excuses.push(...excuseReturns(world, line, command));
  const removed = line === 'copyset site leave' ? node.site : /^copyset site rm (\S+)/.exec(line)?.[1];
  const isInForce = code === 0 || (out + err).includes('The change is in force here');
  if (removed !== undefined && isDeployed(removed) && (isInForce || code === 'interrupted'))
    history.excuses.push(...excuseRemoval(world, removed, command));
  await checkGuarantees(result);
  return result;
}

/** A restore that is repeated after its server has finished it is refused. The caller checks the bucket either way. */
export function hasRestored({ code, out }: CommandResult): boolean {
  return code === 0 || out.includes('a restore only fills a new bucket');
}

function stepsOf({ out }: CommandResult): readonly FailoverStep[] | undefined {
  return out.endsWith('}\n') ? JSON.parse(out.trim().split('\n').at(-1) ?? '').steps : undefined;
}
