/** What an operator sees when a standby loses its disks or is destroyed. */
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { command, joinGroup } from '../../support/linked-sites.ts';
import { launchDatabase, type SiteNode, startSite } from '../../support/machine-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';

const bucket = 'runs';
const patiently = { timeout: 120_000, interval: 500 };
const content = Buffer.alloc(200_000, 'weights');

async function startPair(network: VirtualNetwork, ...flags: readonly string[]) {
  const arbiter = launchDatabase.etcd(await network.add('arbiter'));
  const [east, west] = await Promise.all([
    startSite(network, { name: 'east', arbiter }),
    startSite(network, { name: 'west', arbiter, catalog: 'etcd' }),
  ]);
  await joinGroup(east, west);
  await east.nodes[0].client.createBucket(bucket);
  await command(east, 'bucket', 'replicate', bucket, '--sites', 'west', '--standby', 'west', ...flags);
  await east.nodes[0].client.put(bucket, 'before', content);
  return { east: east.nodes[0], west: west.nodes[0] };
}

async function run({ dir }: SiteNode, line: string) {
  const { code, out, err } = await runWithText(line.split(' '), { COPYSET_DIR: dir }, true);
  return { code, text: (out + err).replace(/\s+/g, ' ') };
}

const standbyAt = async (node: SiteNode) => (await node.replication())[0]?.standby?.state;

test('writes resume without a destroyed standby, and status says that the bucket is unprotected', async () => {
  await using network = new VirtualNetwork();
  const { east, west } = await startPair(network, '--failover', 'automatic');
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
  const { east, west } = await startPair(network, '--failover', 'automatic');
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
  await run(east, 'site verify --repair');
  await expect.poll(() => standbyAt(east), patiently).toBe('ready');
});
