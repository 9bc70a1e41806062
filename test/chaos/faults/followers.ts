/**
 * Replicas, targets and edges follow a log. Under light traffic they are idle when a fault strikes, so this one gives
 * them a backlog first. Everything is read back after each step, because a later scan would hide what was skipped.
 */
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Random } from '../../../src/base/random.ts';
import type { Host } from '../backends/backend.ts';
import { auditTarget, checkWatermarks } from '../checks/assurances.ts';
import { attempt, command, readyNode } from '../checks/deferred.ts';
import { auditView } from '../checks/edge.ts';
import type { StoredObject } from '../checks/history.ts';
import { insist, sessionAt } from '../checks/reader.ts';
import { changeOldObjects, writeBatch } from '../clients/backlog.ts';
import { publishedPlan } from '../clients/edge.ts';
import { timestampedName } from '../clients/own-bucket.ts';
import type { Session } from '../clients/session.ts';
import { hostsOf } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { publishedBucket } from '../deployment/plan.ts';
import { runLine } from '../operator/run-line.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { type Fault, isRunning } from './fault.ts';

/** The session writes to `source`, a node of the site that is followed. */
type Scene = { readonly world: World; readonly source: Node; readonly session: Session; readonly random: Random };

/** Resolves with whether the follower was caught as intended. */
type Interruption = (scene: Scene) => Promise<boolean>;

async function whileDown<T>(world: World, hosts: readonly Host[], work: () => Promise<T>): Promise<T> {
  const running = hosts.filter(isRunning);
  world.lastFaultMs = now();
  await Promise.all(running.map((host) => host.kill()));
  const result = await work();
  for (const host of running) host.boot();
  world.lastFaultMs = now();
  return result;
}

function restartSite(world: World, { site }: Node): Promise<void> {
  return whileDown(world, hostsOf(world.deployment.site(site)), () => sleep(1_000));
}

/** Waits until an object has arrived, and returns whether another one is still missing. */
async function untilHalfway(batch: readonly StoredObject[], has: (object: StoredObject) => unknown): Promise<boolean> {
  const isHalfway = await insist(40_000, async () => {
    const arrived = await Promise.all(batch.map(async (object) => await has(object)));
    return arrived.includes(true) ? arrived.includes(false) : undefined;
  });
  return isHalfway === true;
}

/** If a fault makes the command fail, it is repeated after the faults. */
async function takeBack({ world, source }: Scene, line: string): Promise<void> {
  await insist(30_000, async () => (await source.isReady()) || undefined);
  if ((await runLine(world, source, line)).code !== 0) world.unfinished.push({ node: source, line });
}

async function interruptLink({ world, source, session, random }: Scene, victim: 'replica' | 'source') {
  const { deployment } = world;
  const site = deployment.sites.find(({ name }) => name === publishedPlan(world).sites[1]);
  if (site === undefined) return false;
  const replica = await readyNode(site);
  const hosts = hostsOf(site);
  const batch = await whileDown(world, hosts, async () => {
    // While a call of the replica still waits at the source, each change gets a batch of its own.
    await sleep(11_000);
    const objects = await writeBatch(session, random);
    await changeOldObjects(session, random);
    for (const host of hosts) await deployment.network.limit(host, 2);
    return objects;
  });
  const reader = sessionAt(world, replica, publishedBucket);
  const isHalfway = await untilHalfway(batch, (object) => reader.exists(object));
  await changeOldObjects(session, random);
  await restartSite(world, victim === 'replica' ? replica : source);
  for (const host of hosts) await deployment.network.limit(host, Infinity);
  return isHalfway;
}

async function interruptTarget(scene: Scene, { scans }: { readonly scans: boolean }): Promise<boolean> {
  const { world, source, session, random } = scene;
  try {
    await command(world, source, 'target limit nas 64KiB');
    await sleep(1_000);
    const batch = await writeBatch(session, random);
    await changeOldObjects(session, random);
    if (scans) await command(world, source, 'target scan nas');
    // The target stores its progress meanwhile.
    await sleep(3_000);
    const isHalfway = await untilHalfway(batch, ({ key }) => existsSync(world.deployment.shared('target', key)));
    await restartSite(world, source);
    return isHalfway;
  } finally {
    await takeBack(scene, 'copyset target limit nas off');
  }
}

async function interruptEdge({ world, session, random }: Scene): Promise<boolean> {
  const hosts = world.edge.nodes.map(({ host }) => host);
  // Without the blocks of an outdated version, an edge would have to ask its upstream.
  for (const node of world.edge.nodes) await auditView(world, node);
  await whileDown(world, hosts, () => changeOldObjects(session, random));
  return hosts.some(isRunning);
}

/** No run is long enough for an edge to fall out of the log. With another token, it scans over its old view, too. */
async function rescanEdge(scene: Scene): Promise<boolean> {
  const { world, source } = scene;
  const { host } = world.edge.nodes[0] as Node;
  const server = host.servers.get('copyset');
  // An edge that has moved to another site cannot start afresh with its first token.
  const mayHaveMoved = world.plan.drill === undefined && world.deployment.sites.length > 1;
  if (server === undefined || !isRunning(host) || mayHaveMoved) return false;
  const name = timestampedName('edge');
  const { token } = JSON.parse(await command(world, source, `edge add ${name} --buckets ${publishedBucket} --json`));
  for (const args of [server.args.with(server.args.indexOf('--token') + 1, token), server.args]) {
    host.servers.set('copyset', { ...server, args });
    await interruptEdge(scene);
    await sleep(4_000);
  }
  await takeBack(scene, `copyset edge rm ${name} --yes`);
  return true;
}

const interruptions: Record<string, Interruption> = {
  'a replica restarts within a batch': (scene) => interruptLink(scene, 'replica'),
  'the source of a replica restarts within a batch': (scene) => interruptLink(scene, 'source'),
  'the site of a target restarts': (scene) => interruptTarget(scene, { scans: false }),
  'the site of a target restarts within a scan': (scene) => interruptTarget(scene, { scans: true }),
  'an edge restarts': interruptEdge,
  'an edge must scan again': rescanEdge,
};

async function auditFollowers(world: World, source: Node): Promise<void> {
  world.history.assuredMs.clear();
  await auditTarget(world, world.deployment.nodes);
  const status = await source.status();
  if (status !== undefined) await checkWatermarks(world, source, status, publishedBucket);
  for (const node of world.edge.nodes) await auditView(world, node);
}

export const followerFaults: Record<string, Fault> = {
  'follower with a backlog': {
    variants: Object.keys(interruptions),
    drillsOn: ['two plain sites'],
    begin: (world, random, variant) =>
      attempt(world, async () => {
        const source = await readyNode(world.deployment.site(publishedPlan(world).sites[0] ?? ''));
        if (world.history.isIndependent(publishedBucket, source.site)) return undefined;
        const session = sessionAt(world, source, publishedBucket, world.tenants[0]);
        // The followers need objects that can be deleted while they are away.
        await changeOldObjects(session, random);
        await sleep(2_000);
        if (!(await interruptions[variant]?.({ world, source, session, random }))) return undefined;
        world.whenHealthy.push(() => auditFollowers(world, source));
        return { text: `With a backlog, ${variant}.` };
      }),
  },
};
