/** What an operator sees when a site is destroyed, or answers but cannot do its part. */
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { command, joinGroup } from '../../support/linked-sites.ts';
import { launchDatabase, type SiteNode, type SitePlan, startSite } from '../../support/machine-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';

const bucket = 'runs';
const patiently = { timeout: 120_000, interval: 500 };
const content = Buffer.alloc(200_000, 'weights');

async function startPair(network: VirtualNetwork, plans: Partial<Record<'east' | 'west', Partial<SitePlan>>> = {}) {
  const third = await network.add('arbiter');
  const arbiter = launchDatabase.etcd(third);
  const [east, west] = await Promise.all([
    startSite(network, { name: 'east', arbiter, ...plans.east }),
    startSite(network, { name: 'west', arbiter, catalog: 'etcd', ...plans.west }),
  ]);
  await joinGroup(east, west);
  await east.nodes[0].client.createBucket(bucket);
  await command(east, 'bucket', 'replicate', bucket, '--sites', 'west', '--standby', 'west', '--failover', 'automatic');
  await east.nodes[0].client.put(bucket, 'before', content);
  return { east: east.nodes[0], west: west.nodes[0], nodes: { east: east.nodes, west: west.nodes }, arbiter: third };
}

async function run({ dir }: SiteNode, line: string) {
  const { code, out, err } = await runWithText(line.split(' '), { COPYSET_DIR: dir }, true);
  return { code, text: (out + err).replace(/\s+/g, ' ') };
}

const standbyAt = async (node: SiteNode) => (await node.replication())[0]?.standby?.state;
const homeAt = async (node: SiteNode) => (await node.replication())[0]?.home;

async function coordinatorOf(nodes: readonly [SiteNode, ...SiteNode[]]): Promise<SiteNode> {
  const name = (await nodes[0].admin.status({})).nodes?.find(({ isCoordinator }) => isCoordinator)?.name;
  return present(
    nodes.find(({ machine }) => machine.name === name),
    'the coordinator',
  );
}

test('writes resume without a destroyed standby, and status says that the bucket is unprotected', async () => {
  await using network = new VirtualNetwork();
  const { east, west } = await startPair(network);
  await network.cut([west.machine], [east.machine]);
  await west.machine.killPrograms();
  const lostMs = performance.now();
  await east.client.put(bucket, 'after', content.subarray(1));
  expect(performance.now() - lostMs).toBeLessThan(15_000);
  await expect.poll(async () => (await run(east, 'status')).text, patiently).toContain('s3://runs is unprotected');
  expect((await run(east, 'status')).code).not.toBe(0);
});

test('a standby that has lost its disks is not ready until it has new ones and their data', async () => {
  await using network = new VirtualNetwork();
  const { east, west } = await startPair(network);
  const volumes = join(west.dir, 'volumes');
  for (const name of await readdir(volumes)) await rm(join(volumes, name), { recursive: true });
  await expect.poll(() => standbyAt(east), patiently).toBe('behind');
  await east.client.put(bucket, 'after', content.subarray(1));
  const { code, text } = await run(east, 'status');
  expect(code).not.toBe(0);
  expect(text).toContain('Site west cannot store bucket runs');
  expect((await run(west, 'failover runs --force')).text).toContain('too few of its volumes work');

  const names = (await west.admin.status({})).volumes.map(({ name }) => name);
  for (const [at, name] of names.entries())
    await run(west, `volume replace ${name} ${west.machine.local}/new${at} --force`);
  await expect.poll(() => standbyAt(east), patiently).toBe('arming');
  await wait(60_000);
  expect(await standbyAt(east)).toBe('arming');
  expect((await run(east, 'status')).text).toContain('copyset site verify --repair');
  expect((await run(west, 'failover runs --force')).text).toContain('it has lost objects');
  expect((await run(west, 'status')).text).toContain('First try `copyset site verify --repair`');
  await run(east, 'site verify --repair');
  await expect.poll(() => standbyAt(east), patiently).toBe('ready');
});

test('the standby takes over although its coordinator cannot reach the arbiter', async () => {
  await using network = new VirtualNetwork();
  const { east, nodes, arbiter } = await startPair(network, { west: { nodes: 3 } });
  const coordinator = await coordinatorOf(nodes.west);
  await wait(2_000);
  await network.cut([coordinator.machine], [arbiter]);
  await east.machine.killPrograms();
  await expect.poll(() => homeAt(coordinator), patiently).toBe('west');
});

test("the clocks of the home's nodes do not decide whether the standby is ready", async () => {
  await using network = new VirtualNetwork();
  const { east, west, nodes } = await startPair(network, { east: { catalog: 'etcd', nodes: 3 } });
  const coordinator = await coordinatorOf(nodes.east);
  coordinator.machine.setClock?.(20_000);
  // The coordinator cannot date the standby's reports itself.
  await network.blockConnections([west.machine], [coordinator.machine]);
  await west.stop();
  await expect.poll(() => standbyAt(east), patiently).toBe('behind');
  await west.start();
  await expect.poll(() => standbyAt(east), patiently).toBe('ready');
  const releases = () => coordinator.log.split('A bucket is unprotected').length;
  const before = releases();
  await wait(30_000);
  expect([await standbyAt(east), releases()]).toEqual(['ready', before]);
});

test('a site without an arbiter refuses to be the standby of automatic failover', async () => {
  await using network = new VirtualNetwork();
  await expect(startPair(network, { west: { options: { arbiter: undefined } } })).rejects.toThrow(
    'Site west has no arbiter',
  );
});

test('the home reports a standby that cannot reach the arbiter', async () => {
  await using network = new VirtualNetwork();
  const { east, west, arbiter } = await startPair(network);
  await network.cut([west.machine], [arbiter]);
  const problem = 'Site west reports: Bucket runs cannot fail over automatically';
  await expect.poll(async () => (await run(east, 'status')).text, patiently).toContain(problem);
  await network.heal();
  await expect.poll(async () => (await run(east, 'status')).code, patiently).toBe(0);
});

test('a home that has gone on alone stops when an operator makes its released standby the home', async () => {
  await using network = new VirtualNetwork();
  const { east, west } = await startPair(network);
  expect((await run(west, 'failover --from east --dry-run')).text).not.toContain('writes fail');
  await network.cut([east.machine], [west.machine]);
  await expect.poll(() => Promise.all([east, west].map(standbyAt)), patiently).toEqual(['behind', 'behind']);
  expect((await run(west, 'status')).text).not.toContain('should take over by itself');
  expect((await run(west, 'failover runs --force')).code).toBe(0);
  const readiness = async () => (await fetch(`http://${east.machine.address}:9101/readyz?bucket=runs`)).status;
  await expect.poll(readiness, patiently).toBe(503);
  await expect(east.client.put(bucket, 'late', content)).rejects.toThrow();
});
