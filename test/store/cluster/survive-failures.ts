/**
 * Breaks a site of three nodes in one way after the other while clients work and garbage is collected. Then it checks
 * that what the clients saw is linearizable, and that every acknowledged object is intact. The seed chooses the
 * number of disks, the order of starts and failures, and the requests.
 */
import { expect } from 'vitest';
import { pick, type Random, seededRandom, shuffled } from '../../../src/base/random.ts';
import { traceTo } from '../../support/seeds.ts';
import { RecordedClients } from '../linearizability/recorded-clients.ts';
import type { DatabaseKind } from './machines/databases.ts';
import { type FailureName, failures } from './machines/failures.ts';
import type { SiteNetwork } from './machines/network.ts';
import { patiently, Site, type SiteNode, type SiteSettings } from './machines/site.ts';
import { ObjectClients, type Wait } from './object-clients.ts';

export type Plan = {
  readonly database: DatabaseKind;
  readonly volumes: 'disks' | 'engine';
  readonly failures: readonly FailureName[];
  readonly seed: number;
  readonly tls: boolean;
  readonly threads: number;
  /** Multiplies the pauses of the busiest clients and of garbage collection, which decide what a simulation costs. */
  readonly slowness?: number;
};

/** What the clients of the nodes that had to serve noticed of a failure. All times include repeated attempts. */
export type Delay = {
  /** The longest PUT or GET of an object. */
  readonly objectMs: number;
  /** The longest CreateBucket. */
  readonly settingMs: number;
  readonly failedAttempts: number;
  /** The time from the end of the failure until all nodes were ready and reached all volumes. */
  readonly recoveryMs: number;
};

export type Outcome = {
  readonly settings: SiteSettings;
  readonly delays: ReadonlyMap<FailureName, Delay>;
  readonly counts: Readonly<
    Record<'requests' | 'verifiedObjects' | 'collections' | 'collectedBlocks' | 'reuses', number>
  >;
};

type Clients = { readonly recorded: RecordedClients; readonly objects: ObjectClients };

/** Rejects if a guarantee was broken, and then prints the logs. */
export async function surviveFailures(network: SiteNetwork, plan: Plan): Promise<Outcome> {
  const random = seededRandom(plan.seed);
  trace(`a site with ${plan.database.name} is being installed`);
  const settings = randomSettings(plan, random);
  const site = await Site.install(network, await plan.database.start(network), settings);
  try {
    await startNodes(site, plan.seed, random);
    trace(`the site has started with ${JSON.stringify(settings)}`);
    return { settings, ...(await workAndCheck(site, plan, random)) };
  } catch (error) {
    console.error(`The settings were ${JSON.stringify(settings)}.`);
    for (const { name, log } of [...site.nodes, ...site.database.machines])
      if (log) console.error(`The end of the log of ${name}:\n${log.slice(-4_000)}`);
    throw error;
  }
}

function randomSettings({ volumes, tls, threads, slowness = 1 }: Plan, random: Random): SiteSettings {
  const collection = { 'collect-period': `${250 * slowness}ms`, 'keep-deleted': '0ms' };
  return {
    nodes: 3,
    volumes: volumes === 'engine' ? volumes : pick(random, [1, 2]),
    tls,
    options: { ...collection, threads, 'block-bytes': '1MiB', 'log-level': 'info' },
  };
}

/** With an odd seed, all nodes start at once and before the database answers. */
async function startNodes(site: Site, seed: number, random: Random): Promise<void> {
  for (const node of shuffled(random, site.nodes)) {
    node.start();
    if (seed % 2 === 0) await expect.poll(() => node.status(), patiently).toBeDefined();
  }
  await site.whole();
}

async function workAndCheck(site: Site, plan: Plan, random: Random) {
  const names = shuffled(random, plan.failures);
  const { nodes } = site;
  const servers = {
    clients: nodes.map((node) => node.client()),
    ready: async () => (await Promise.all(nodes.map((node) => node.isReady()))).flatMap((is, at) => (is ? at : [])),
    logs: () => '',
  };
  // Each kind of client has its own generator, so that their timing does not change the choice of failures.
  const ownRandom = () => seededRandom(random.integer(2 ** 32));
  const recorded = new RecordedClients(servers, ownRandom(), { clients: 4, maxPauseMs: 100 * (plan.slowness ?? 1) });
  const objects = new ObjectClients(nodes, ownRandom());
  const delays = new Map<FailureName, Delay>();
  let verifiedObjects = 0;
  try {
    await Promise.all([recorded.start(), objects.start()]);
    for (const name of names) delays.set(name, await survive(name, site, { recorded, objects }, random));
    await recorded.progress(20, patiently.timeout);
    await expect.poll(() => collectedBlocks(nodes).length, patiently).toBeGreaterThan(0);
    await Promise.all([recorded.stop(), objects.stop()]);
    trace('the clients have stopped');
    await site.safe();
    trace('all data has three copies');
    verifiedObjects = (await objects.verify()) + (await recorded.verify(patiently.timeout));
    trace('all objects are intact');
  } finally {
    await objects.stop();
    expect((await recorded.end()).violations).toEqual([]);
  }
  trace('the history is linearizable');
  expect(objects.wrongReads).toEqual([]);
  expect(nodes.flatMap(({ log }) => log.split('\n').filter((line) => line.includes('"code":"bug"')))).toEqual([]);
  const collected = collectedBlocks(nodes);
  const counts = {
    requests: recorded.requests + objects.requests,
    verifiedObjects,
    collections: collected.length,
    collectedBlocks: collected.reduce((sum, blocks) => sum + blocks, 0),
    reuses: objects.reuses,
  };
  return { delays, counts };
}

async function survive(name: FailureName, site: Site, { recorded, objects }: Clients, random: Random): Promise<Delay> {
  await recorded.progress(1 + random.integer(10), patiently.timeout);
  const anyNode = pick(random, site.nodes);
  const victim = (random.integer(2) === 0 ? await site.coordinator() : undefined) ?? anyNode;
  const others = site.nodes.filter((node) => node !== victim);
  trace(`${name}; the victim is ${victim.name}`);
  const from = objects.waits.length;
  let serving: readonly SiteNode[] = [];
  const serve = (nodes: readonly SiteNode[]) => {
    serving = nodes;
    return objects.servedBy(nodes);
  };
  await failures[name]({ site, random, victim, others, serve });
  trace('the failure has ended');
  const endedMs = performance.now();
  await site.whole();
  const recoveryMs = Math.round(performance.now() - endedMs);
  // Requests that began during the failure may still be running.
  await objects.answeredBy(site.nodes);
  const waits = objects.waits.slice(from).filter(({ node }) => serving.includes(node));
  const longest = (...kinds: Wait['kind'][]) =>
    Math.round(Math.max(...waits.map(({ kind, ms }) => (kinds.includes(kind) ? ms : 0))));
  const failedAttempts = waits.reduce((sum, wait) => sum + wait.failedAttempts, 0);
  const delay = { objectMs: longest('write', 'read'), settingMs: longest('setting'), failedAttempts, recoveryMs };
  trace(`the site is whole again: ${JSON.stringify(delay)}`);
  return delay;
}

function trace(text: string): void {
  traceTo()?.(`${new Date().toISOString()} ${text}`);
}

/** The number of blocks for each pass of garbage collection that has deleted some. */
function collectedBlocks(nodes: readonly SiteNode[]): number[] {
  return nodes.flatMap(({ log }) => [...log.matchAll(/"deletedBlocks":(\d+)/g)].map(([, blocks]) => Number(blocks)));
}
