/** What can go wrong in a site that has three nodes, and is expected to go away without an operator. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { pick, type Random } from '../../../../src/base/random.ts';
import { hourMs } from '../../../../src/base/units.ts';
import { defaultLeaseMs as leaseMs } from '../../../../src/store/catalog/lease.ts';
import type { AnyMachine } from './machine.ts';
import { patiently, type Site, type SiteNode } from './site.ts';

export type Scene = {
  readonly site: Site;
  readonly random: Random;
  /** The node that a failure hits if it hits only one, and the remaining nodes. */
  readonly victim: SiteNode;
  readonly others: readonly SiteNode[];
  /** Resolves when requests through these nodes have succeeded, including a change of the settings. */
  readonly serve: (nodes: readonly SiteNode[]) => Promise<void>;
};

/** Causes the failure, checks what must work meanwhile, and ends the failure. */
export type Failure = (scene: Scene) => Promise<void>;

const machinesOf = (nodes: readonly SiteNode[]) => nodes.map(({ machine }) => machine);

/** The failure lasts long enough for leases to end, and in any case until the other nodes have served requests. */
async function othersServe({ serve, others }: Scene): Promise<void> {
  await Promise.all([serve(others), sleep(1.5 * leaseMs)]);
}

/** Cuts the links between the group and all other machines. Clients still reach the group. */
function isolate({ network, nodes, database, engine }: Site, group: readonly AnyMachine[]): Promise<void> {
  const all = [...machinesOf(nodes), ...database.machines, ...(engine ? [engine] : [])];
  const rest = all.filter((machine) => !group.includes(machine));
  return network.cut(group, rest);
}

async function expectNotReady(node: SiteNode): Promise<void> {
  await expect.poll(() => node.isReady(), patiently).toBe(false);
}

export const failures = {
  'node stopped': async (scene) => {
    expect(await scene.victim.stop()).toBe(0);
    await scene.serve(scene.others);
    scene.victim.start();
  },
  'node killed': async (scene) => {
    await scene.victim.machine.killPrograms();
    await othersServe(scene);
    scene.victim.start();
  },
  'node paused': async (scene) => {
    scene.victim.machine.signal('SIGSTOP');
    await othersServe(scene);
    scene.victim.machine.signal('SIGCONT');
  },
  'node isolated': async (scene) => {
    await isolate(scene.site, [scene.victim.machine]);
    await Promise.all([othersServe(scene), expectNotReady(scene.victim)]);
    await scene.site.network.heal();
  },
  'node cut off from the other nodes': async (scene) => {
    await scene.site.network.cut([scene.victim.machine], machinesOf(scene.others));
    await othersServe(scene);
    await scene.site.network.heal();
  },
  'answers of the catalog to one node lost': async (scene) => {
    await scene.site.network.dropPackets(scene.site.database.machines, [scene.victim.machine]);
    await Promise.all([othersServe(scene), expectNotReady(scene.victim)]);
    await scene.site.network.heal();
  },
  'calls between nodes blocked in one direction': async (scene) => {
    const [one, two] = [[scene.victim.machine], machinesOf(scene.others)];
    const [from, to] = scene.random.integer(2) === 0 ? [one, two] : [two, one];
    await scene.site.network.blockConnections(from, to);
    await othersServe(scene);
    await scene.site.network.heal();
  },
  'clock stepped': async (scene) => {
    const hours = pick(scene.random, [-25, -1, 1, 25]);
    for (const aheadHours of [hours, -hours]) {
      scene.victim.setClock(aheadHours * hourMs);
      await Promise.all([scene.serve(scene.others), sleep(leaseMs)]);
    }
    scene.victim.setClock(0);
  },
  'all nodes killed': async ({ site: { nodes }, serve }) => {
    await Promise.all(nodes.map(({ machine }) => machine.killPrograms()));
    for (const node of nodes) node.start();
    await serve(nodes);
  },
  'database leader killed': async ({ site, serve }) => {
    const leader = await site.database.leader();
    await leader.killPrograms();
    await serve(site.nodes);
    site.database.restart(leader);
  },
  /** The former leader continues without knowing that it was replaced. */
  'database leader paused': async ({ site, serve }) => {
    const leader = await site.database.leader();
    leader.signal('SIGSTOP');
    await serve(site.nodes);
    leader.signal('SIGCONT');
  },
  /** The node can still read from the former leader, but must not serve what it reads there. */
  'database leader isolated with one node': async (scene) => {
    await isolate(scene.site, [await scene.site.database.leader(), scene.victim.machine]);
    await Promise.all([othersServe(scene), expectNotReady(scene.victim)]);
    await scene.site.network.heal();
  },
  /** No node may restart its store, let alone its process. */
  'no catalog for 30 s': async ({ site: { network, nodes, database }, serve }) => {
    const starts = () => Promise.all(nodes.map(async (node) => (await node.admin.status()).startedAtMs));
    const before = await starts();
    await network.cut(machinesOf(nodes), database.machines);
    await Promise.all([...nodes.map(expectNotReady), sleep(30_000)]);
    await network.heal();
    await serve(nodes);
    expect(await starts(), 'the times at which the nodes were started').toEqual(before);
  },
} as const satisfies Record<string, Failure>;

export type FailureName = keyof typeof failures;
export const failureNames = Object.keys(failures) as FailureName[];
