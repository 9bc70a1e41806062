/** When `status` says that nodes may fail, this check stops their machines. The other faults go on meanwhile. */
import { type Random, shuffled } from '../../../src/base/random.ts';
import { put, readBack } from '../clients/objects.ts';
import { askSite, type Site } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { chance, localBucketOf } from '../deployment/plan.ts';
import { isRunning, namesOf, untilNoticed } from '../faults/fault.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { insist, objectsOf, sessionAt } from './reader.ts';

/** The time for an election in etcd and for volumes in S3 to move, on an overloaded machine. */
const patienceMs = 60_000;
/** Blocks go to different copysets, so one successful write would prove little. */
const probes = 12;

type Assurance = {
  readonly asked: Node;
  readonly victims: readonly Node[];
  readonly promise: 'reads' | 'writes';
  readonly source: string;
};

export async function checkSurvival(world: World, site: Site, random: Random): Promise<void> {
  await untilNoticed(world);
  const answer = await askSite({ nodes: shuffled(random, site.nodes) });
  const { nodesForReads = -1, nodesForWrites = -1 } = answer?.status.survives ?? {};
  const promise = nodesForWrites > 0 && (nodesForReads === nodesForWrites || chance(random, 0.5)) ? 'writes' : 'reads';
  const count = promise === 'writes' ? nodesForWrites : nodesForReads;
  if (answer === undefined || count < 1) return;
  const victims = shuffled(random, site.nodes)
    .filter(({ host }) => isRunning(host))
    .slice(0, count);
  world.timeline.log('commands', `${answer.node.name}: status\n${JSON.stringify(answer.status)}`);
  await stopSpareNodes(world, { asked: answer.node, victims, promise, source: '`status`' }, random);
}

export async function stopSpareNodes(world: World, assurance: Assurance, random: Random): Promise<void> {
  const { timeline, deployment, disturbances } = world;
  const { asked, promise, source } = assurance;
  const victims = assurance.victims.filter(({ host }) => isRunning(host));
  if (victims.length === 0 || disturbances.keys().some(({ isSlowness }) => isSlowness)) return;
  const sentence = `${source} on ${asked.name} says that ${promise} continue without ${namesOf(victims)}`;
  timeline.say(`${sentence}, so the test stops the machines.`);
  for (const { host } of victims) await host.kill();
  const failures = new Map<string, string>();
  const isKept = await insist(patienceMs, async () => {
    for (const node of deployment.site(asked.site).nodes.filter(({ host }) => isRunning(host))) {
      const failure = await probe(world, node, promise, random);
      if (failure === undefined) return true;
      failures.set(node.name, `${node.name} answers ${failure}`);
    }
    return undefined;
  });
  timeline.count(`check: ${promise} continue without a node`);
  if (!isKept) timeline.report('status', `${sentence}, but they fail: ${[...failures.values()].join('; ')}`);
  for (const { host } of victims) host.boot();
  world.lastFaultMs = now();
  timeline.say(`The programs on ${namesOf(victims)} run again.`);
}

/** Returns a failure, or undefined if the node has served all requests. */
export async function probe(world: World, node: Node, kind: Assurance['promise'], random: Random) {
  const bucket = localBucketOf(node.site);
  const session = sessionAt(world, node, bucket, kind === 'writes' ? world.tenants[0] : undefined);
  const requests =
    kind === 'writes'
      ? Array.from({ length: probes }, () => put(session, random, 20_000))
      : objectsOf(world, bucket)
          .slice(-3 * probes)
          .map((object) => readBack(session, object));
  return (await Promise.all(requests)).every(Boolean) ? undefined : session.lastFailure;
}
