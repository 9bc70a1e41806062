/** Compares what `status` says about machines, clocks and copies with what the test knows. */

import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { linksOf } from '../../../src/contracts/admin/replication-status.ts';
import { isWhole } from '../../support/whole.ts';
import type { Node } from '../deployment/node.ts';
import { isRunning } from '../faults/fault.ts';
import { now, timeOf } from '../timeline.ts';
import type { World } from '../world.ts';
import { trueTimeOf, wasClockWrong } from './clocks.ts';

/** A link counts as unreachable after ten seconds, and the answer of `status` can take eight. */
export const noticeMs = 20_000;
/** A store accepts a clock that is wrong by five minutes, and two nodes can differ by twice as much. */
const believedErrorMs = 600_000;

/** Whether `status` has had the time to notice the last fault. */
export function isSettled({ lastFaultMs, deployment }: World, { startedAtMs }: StoreStatus): boolean {
  return now() - Math.max(lastFaultMs, trueTimeOf(deployment.hosts, startedAtMs)) > noticeMs;
}

export function checkClaims(world: World, asked: Node, status: StoreStatus): void {
  const { deployment, history, timeline } = world;
  for (const { name, host } of deployment.nodes) {
    if (isRunning(host)) history.stoppedMs.delete(name);
    else if (!history.stoppedMs.has(name)) history.stoppedMs.set(name, now());
  }
  const claims = [
    ...contradictions(status),
    ...omissions(status),
    ...(isSettled(world, status) ? [...aboutOutages(world, status), ...aboutTimes(world, status)] : []),
  ];
  timeline.count('check: the claims of status');
  for (const claim of claims) timeline.report('status', `At ${timeOf(now())}, ${asked.name} said that ${claim}.`);
  if (claims.length > 0) timeline.log('last-status', JSON.stringify(status));
}

function* contradictions({ safety, underReplicatedBlocks, lost, problems }: StoreStatus): Iterable<string> {
  if (isWhole(safety) && underReplicatedBlocks > 0) yield 'the data is safe, and that blocks lack copies';
  if (safety !== 'lost' && (lost?.objects ?? 0) > 0) yield `the data is ${safety}, and that objects are lost`;
  if (safety === 'lost' && problems.length === 0) yield 'data is lost, and that it has no problem';
}

function* omissions({ issues, problems, nodes, volumes }: StoreStatus): Iterable<string> {
  if (problems.length === 0 && issues.some(({ severity }) => severity === 'problem'))
    yield 'it has no problem, although one of its issues is a problem';
  for (const { node, path } of volumes.filter(({ state, path }) => state === 'gone' && path.startsWith('/')))
    if (node !== undefined && nodes?.every(({ name }) => name !== node))
      yield `${path} on ${node} is offline, but did not count that node`;
}

function* aboutOutages({ deployment, history }: World, status: StoreStatus): Iterable<string> {
  const isStopped = ({ name }: { readonly name: string }) =>
    now() - (history.stoppedMs.get(name) ?? Infinity) > noticeMs;
  for (const { name, state, disks } of status.nodes?.filter(isStopped) ?? []) {
    if (state === 'up') yield `${name} is up, which does not run`;
    if (disks === 'active' && isWhole(status.safety)) yield `the data is safe, although ${name} does not run`;
  }
  for (const { name } of deployment.sites.filter(({ nodes }) => nodes.every(isStopped))) {
    if (status.group?.sites.some((site) => site.name === name && site.state === 'connected'))
      yield `site ${name} is connected, which does not run`;
    for (const { bucket, state } of linksOf(status.replication ?? []).filter(({ from, to }) =>
      [from, to].includes(name),
    )) {
      if (state === 'in-sync') yield `${bucket} is in sync with site ${name}, which does not run`;
      if (status.problems.length === 0) yield `it has no problem, although site ${name} has ${bucket} and does not run`;
    }
  }
}

function* aboutTimes(
  { deployment: { hosts } }: World,
  { replication = [], targets = [], backups }: StoreStatus,
): Iterable<string> {
  for (const { bucket, watermarkMs = 0 } of [...linksOf(replication), ...targets])
    if (trueTimeOf(hosts, watermarkMs) > now() + 2_500) yield `${bucket} has the watermark ${timeOf(watermarkMs)}`;
  if (wasClockWrong(hosts, now() - noticeMs)) return;
  const lastGoodMs = backups?.backup.lastGoodMs ?? 0;
  if (lastGoodMs > now() + (wasClockWrong(hosts, 0) ? believedErrorMs : 1_000))
    yield `its last good backup is from ${new Date(lastGoodMs).toISOString()}`;
}
