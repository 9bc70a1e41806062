/**
 * Replicates a bucket to two sites, and kills Copyset processes while clients work and auditors check every assurance.
 * At the end, all sites must have exactly what the clients wrote. The seed chooses the settings, the victims and the
 * requests.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { expect } from 'vitest';
import { pick, type Random, seededRandom, shuffled } from '../../../../src/base/random.ts';
import type { SiteNetwork } from '../../../store/cluster/machines/network.ts';
import { patiently } from '../../../store/cluster/machines/site.ts';
import { command, joinGroup } from '../../../support/linked-sites.ts';
import { bytesOf } from '../../../support/load/content.ts';
import { machinesOf, type Site, type SiteNode, startSite, watchingLogs } from '../../../support/machine-sites.ts';
import { trace } from '../../../support/seeds.ts';
import { VirtualNetwork } from '../../../virtual/stories/network.ts';
import { type AuditCounts, Auditor } from './auditor.ts';
import { bucket, Writers } from './writers.ts';

type Plan = {
  readonly seed: number;
  readonly kills: number;
};

type Group = {
  readonly network: SiteNetwork;
  readonly home: Site;
  readonly replicas: readonly Site[];
  readonly random: Random;
};

const plans = [
  { name: 'sqlite' },
  { name: 'one-node', catalog: 'etcd' },
  { name: 'three-nodes', catalog: 'etcd', nodes: 3 },
] as const;

/** Returns the sums of both replicas' audits. Rejects if a guarantee was broken. */
export async function surviveKills({ seed, kills }: Plan): Promise<AuditCounts> {
  const random = seededRandom(seed);
  // Six consecutive seeds try each home with and without versioning.
  const settings = { home: plans[seed % 3]?.name, versioning: seed % 2 === 1 };
  trace(`the sites start with ${JSON.stringify(settings)}`);
  await using network = new VirtualNetwork();
  const sites = await Promise.all(plans.map((plan) => startSite(network, plan)));
  const home = sites.find(({ name }) => name === settings.home) as Site;
  const group = { network, home, replicas: sites.filter((site) => site !== home), random };
  return await watchingLogs(sites, settings, async () => {
    await replicateBucket(group, settings.versioning);
    const counts = await killUnderLoad(group, kills);
    console.log(`Seed ${seed}, ${kills} kills: ${JSON.stringify({ ...settings, ...counts })}`);
    return counts;
  });
}

async function replicateBucket(group: Group, isVersioned: boolean): Promise<void> {
  const { home, replicas, random } = group;
  trace('the sites form a group');
  for (const replica of replicas) await joinGroup(home, replica);
  const { client } = pick(random, home.nodes);
  await client.createBucket(bucket);
  if (isVersioned) await client.enableVersioning(bucket);
  await command(home, 'bucket', 'replicate', bucket, '--sites', replicas.map(({ name }) => name).join());
  await untilReplicated(group);
}

async function killUnderLoad(group: Group, kills: number): Promise<AuditCounts> {
  const { home, replicas, random } = group;
  const ownRandom = () => seededRandom(random.integer(2 ** 32));
  using writers = new Writers([home, home, ...replicas], ownRandom());
  using auditing = new DisposableStack();
  const auditors = replicas.map((replica) => auditing.use(new Auditor({ home, replica }, writers, ownRandom())));
  const violations = () => [...writers.refusals, ...auditors.flatMap((auditor) => auditor.violations)].slice(0, 10);
  const carriers = new Set<SiteNode>();
  for (const [round, victims] of planKills(group, kills).entries()) {
    const goal = writers.acknowledged.length + 10 + random.integer(40);
    await expect.poll(() => writers.acknowledged.length, { ...patiently, interval: 20 }).toBeGreaterThan(goal);
    for (const carrier of await findCarriers(group)) carriers.add(carrier);
    const isHit = ({ replica }: Auditor) => replica.nodes.some((node) => victims.includes(node));
    const auditor = auditors.find(isHit) ?? pick(random, auditors);
    const names = victims.map(({ machine }) => machine.name).join(' and ');
    trace(`round ${round + 1} kills ${names} after ${writers.acknowledged.length} changes`);
    await (round % 2 === 0 ? killWhileCutOff(group, victims, auditor) : killAndRestart(victims));
    trace(`they are back; the audits of ${auditor.replica.name}: ${JSON.stringify(auditor.counts)}`);
    expect(violations()).toEqual([]);
  }
  trace('the clients finish');
  await writers.finish();
  await untilReplicated(group);
  await whileCutOff(group, replicas, async () => {
    for (const auditor of auditors) await auditor.check(await auditor.collectAssurances(), { isCutOff: true });
    await expectEqualSites(group, writers);
  });
  expect(violations()).toEqual([]);
  for (const carrier of await findCarriers(group)) carriers.add(carrier);
  if (replicas.some(({ nodes }) => nodes.length > 1))
    expect(carriers.size, 'the nodes that have carried blocks without being the coordinator').toBeGreaterThan(0);
  const [first, second] = auditors.map(({ counts }) => counts) as [AuditCounts, AuditCounts];
  const names = Object.keys(first) as (keyof AuditCounts)[];
  return Object.fromEntries(names.map((name) => [name, first[name] + second[name]])) as AuditCounts;
}

/**
 * Returns the nodes of the replicas that have received blocks since their start, and that are not the coordinator. They
 * have not been the coordinator in that time either, because a node loses that role here only when it is killed.
 */
async function findCarriers({ home, replicas }: Group): Promise<SiteNode[]> {
  const carriers: SiteNode[] = [];
  for (const node of replicas.flatMap(({ nodes }) => nodes)) {
    const { nodes = [], receivedBytes } = await node.admin.status();
    const coordinator = nodes.find(({ isCoordinator }) => isCoordinator)?.name ?? node.machine.name;
    if (coordinator !== node.machine.name && (receivedBytes?.[home.name] ?? 0) > 0) carriers.push(node);
  }
  return carriers;
}

/** Returns the victims of each round: one or two processes. All are killed once before any is killed again. */
function planKills({ home, replicas, random }: Group, kills: number): SiteNode[][] {
  const rounds: SiteNode[][] = [];
  let waiting: SiteNode[] = [];
  for (let left = kills; left > 0; left -= rounds.at(-1)?.length ?? 0) {
    if (waiting.length === 0)
      waiting = shuffled(
        random,
        [home, ...replicas].flatMap(({ nodes }) => nodes),
      );
    rounds.push(waiting.splice(0, Math.min(left, pick(random, [1, 2, 2]))));
  }
  return rounds;
}

async function killAndRestart(victims: readonly SiteNode[]): Promise<void> {
  await Promise.all(victims.map(({ machine }) => machine.killPrograms()));
  await Promise.all(victims.map((victim) => victim.start()));
}

/** The assurances must hold although the replica can fetch nothing more, and although the victims lose their memory. */
function killWhileCutOff(group: Group, victims: readonly SiteNode[], auditor: Auditor): Promise<void> {
  const delayMs = group.random.integer(500);
  return whileCutOff(group, [auditor.replica], async () => {
    await wait(delayMs);
    await auditor.collectAssurances();
    await killAndRestart(victims);
    const assurances = await auditor.collectAssurances();
    await expect.poll(() => auditor.check(assurances, { isCutOff: true }), patiently).toBeUndefined();
  });
}

/** While the replicas cannot reach the home, they can answer only from their own copies. */
async function whileCutOff({ network, home }: Group, replicas: readonly Site[], work: () => Promise<void>) {
  await network.cut(machinesOf(home), machinesOf(...replicas));
  await work();
  await network.heal();
}

/** Waits until both ends of both links report a watermark that is later than this call. */
async function untilReplicated({ home, replicas }: Group): Promise<void> {
  const nowMs = Date.now();
  const isCovered = expect.toSatisfy((watermarkMs?: number) => watermarkMs !== undefined && watermarkMs > nowMs);
  for (const replica of replicas) {
    for (const node of [...home.nodes, ...replica.nodes]) {
      const inSync = { state: 'in-sync', pendingChanges: 0, pendingBytes: 0, watermarkMs: isCovered };
      await expect.poll(() => node.link(bucket, replica), patiently).toMatchObject(inSync);
    }
  }
}

async function expectEqualSites({ home, replicas, random }: Group, { history }: Writers): Promise<void> {
  const versions = await pick(random, home.nodes).client.listVersions(bucket);
  for (const { name, nodes } of [home, ...replicas]) {
    const { client } = pick(random, nodes);
    expect(await client.listVersions(bucket), `the versions in ${name}`).toEqual(versions);
    for (const [key, changes] of history) {
      const [answer, content] = [await client.get(bucket, key), changes.at(-1)?.content];
      const isRight = content === undefined ? answer === undefined : answer?.body.equals(bytesOf(content));
      expect(isRight, `${key} in ${name}`).toBe(true);
    }
  }
}
