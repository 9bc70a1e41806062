/** Runs a command line on a node, and records which documented limits apply from then on. */

import type { FailoverStep } from '../../../src/clients/admin/failover-service.ts';
import type { CommandResult } from '../backends/backend.ts';
import type { Excuse } from '../checks/limits.ts';
import type { Node } from '../deployment/node.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';

const patienceMs = 12_000;
const internalError = 1;
const refusal = 2;

export async function runLine(world: World, node: Node, text: string, timeoutMs = patienceMs): Promise<CommandResult> {
  const { timeline, history, deployment } = world;
  const line = text.trim().replace(/ +/g, ' ');
  const isForcedMove = /^copyset fail(over|back) .*--force/.test(line);
  // An interrupted command prints no result, so the operator has read the plan first.
  const plan = isForcedMove ? stepsOf(await node.paste(`${line} --dry-run`, 60_000)) : undefined;
  const stopped = /^copyset bucket replicate (\S+) --stop/.exec(line)?.[1];
  if (stopped !== undefined && (await node.status())?.dropped?.some(({ bucket }) => bucket === stopped))
    history.independent.add(`${stopped} ${node.site}`);

  const startedMs = now();
  const result = await node.paste(line, timeoutMs);
  const { code, out, err } = result;
  const short = line.replaceAll(deployment.shared(), '').slice(0, 140);
  const ending = code === 'interrupted' ? 'was interrupted' : code === 0 ? 'succeeded' : `ended with code ${code}`;
  timeline.say(`On ${node.name}, \`${short}\` ${ending}.`);
  timeline.log('commands', `${node.name}: ${line} -> ${code}\n${out.slice(-6_000)}${err.slice(-3_000)}`);
  if (code === internalError) timeline.report('crash', `On ${node.name}, \`${short}\` failed: ${err.slice(0, 600)}`);

  const moves = isForcedMove ? (stepsOf(result) ?? plan ?? []) : [];
  history.excuses.push(...moves.flatMap((step) => excuseMove(world, step, code === 0)));
  const multiPrimary = /^copyset bucket replicate (\S+) --multi-primary/.exec(line)?.[1];
  if (multiPrimary !== undefined) history.multiPrimary.add(multiPrimary);
  history.excuses.push(...excuseRestore(line, result));
  const removed = line === 'copyset site leave' ? node.site : /^copyset site rm (\S+)/.exec(line)?.[1];
  if (removed !== undefined && (code === 0 || code === 'interrupted'))
    history.excuses.push(...excuseRemoval(world, removed, startedMs));
  return result;
}

function stepsOf({ out }: CommandResult): readonly FailoverStep[] | undefined {
  return out.endsWith('}\n') ? JSON.parse(out.trim().split('\n').at(-1) ?? '').steps : undefined;
}

/** Only the loss that the command has announced is excused. Its watermark says nothing if a clock was wrong. */
function excuseMove(
  { deployment }: World,
  { what, name, kind, result, takeOver }: FailoverStep,
  isDone: boolean,
): Excuse[] {
  const isHarmless = result === 'skipped' || kind === 'planned' || (kind === 'none' && result !== 'failed');
  if (what !== 'bucket' || isHarmless || takeOver?.isLossless) return [];
  const hadWrongClock = deployment.nodes.some(({ site, host }) => site === takeOver?.from && host.hadWrongClock);
  const fromMs = hadWrongClock ? 0 : (takeOver?.watermarkMs ?? 0);
  const exception = isDone && takeOver !== undefined && { newHome: { site: takeOver.to, fromMs: now() } };
  return [{ limit: 'forced failover', bucket: name, fromMs, ...exception }];
}

function excuseRestore(line: string, { code }: CommandResult): Excuse[] {
  const [, bucket, prefix = ''] = /s3:\/\/([\w-]+)\/?(\S*)/.exec(line) ?? [];
  if (bucket === undefined || code === refusal) return [];
  // The server goes on after an interruption.
  const scope = { bucket, prefix, ...(code !== 'interrupted' && { toMs: now() }) };
  if (/^copyset undo .*--since/.test(line)) return [{ limit: 'undo', ...scope }];
  const isRestore = line.startsWith('copyset backup restore') && !line.includes('--into');
  return isRestore ? [{ limit: 'restored prefix', ...scope }] : [];
}

function excuseRemoval({ deployment, history }: World, site: string, fromMs: number): Excuse[] {
  const replicated = deployment.plan.buckets.filter(({ mode }) => mode !== 'local');
  return [
    ...replicated.map(({ name }): Excuse => ({ limit: 'dropped copy', bucket: name, seenAt: { site, fromMs } })),
    ...[...history.multiPrimary].map((bucket): Excuse => ({ limit: 'dropped writer', bucket, sentTo: site })),
  ];
}
