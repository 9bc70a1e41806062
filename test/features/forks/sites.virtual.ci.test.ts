/** Forks of replicated buckets, and forks whose node stops. */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { mapBounded } from '../../../src/base/async/promises.ts';
import { MiB } from '../../../src/base/units.ts';
import { startVirtualNodes } from '../../store/cluster/virtual-nodes.ts';
import { command, joinGroup } from '../../support/linked-sites.ts';
import { type SiteNode, startSite, untilInSync, watchingLogs } from '../../support/machine-sites.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';
import { ofEast, patiently, rolesAt, startPair, statusOf } from '../sites/protected-pair.ts';

const sample = randomBytes(3 * MiB);
const namesAt = async ({ admin }: Pick<SiteNode, 'admin'>) => (await admin.listBuckets({})).map(({ name }) => name);
const change = ({ client }: SiteNode) => client.ask({ method: 'DELETE', target: '/frozen/train/a' });
const freeze = ['bucket', 'fork', 's3://data/train/', 'frozen', '--read-only'];

async function startTwoSites(network: VirtualNetwork) {
  const sites = await Promise.all([startSite(network, { name: 'east' }), startSite(network, { name: 'west' })]);
  await joinGroup(...sites);
  const [east, west] = [sites[0].nodes[0], sites[1].nodes[0]];
  await east.client.createBucket('data');
  await east.client.put('data', 'train/a', sample);
  await command(sites[0], 'bucket', 'replicate', 'data', '--sites', 'east,west');
  await untilInSync(sites, 'data');
  return { sites, east, west };
}

async function receivedBytes({ machine }: SiteNode): Promise<number> {
  const metrics = await (await fetch(`http://${machine.address}:9101/metrics`)).text();
  return Number(/^copyset_site_received_bytes\S* (\S+)$/m.exec(metrics)?.[1]);
}

test('a fork reaches the sites of its source without its data, and is read-only after a failover', async () => {
  await using network = new VirtualNetwork();
  const { sites, east, west } = await startTwoSites(network);
  await watchingLogs(sites, {}, async () => {
    await command(sites[1], 'bucket', 'placement', 'data', '--copies', '2', '--force');
    await expect(command(sites[1], ...freeze)).rejects.toThrow('Run the command there');
    const before = await receivedBytes(west);
    expect(before).toBeGreaterThanOrEqual(sample.byteLength);
    await command(sites[0], ...freeze);
    await untilInSync(sites, 'frozen');
    expect(await receivedBytes(west)).toBe(before);
    expect((await change(west)).status).toBe(403);
    await expect(command(sites[0], 'bucket', 'rm', 'frozen')).rejects.toThrow('--stop');

    await east.machine.killPrograms();
    await command(sites[1], 'failover', 'frozen', '--force');
    expect((await change(west)).status).toBe(403);
    expect((await west.client.get('frozen', 'train/a'))?.body.equals(sample)).toBe(true);
  });
});

test('a fork that is made while a site is down gets that site when it returns', async () => {
  await using network = new VirtualNetwork();
  const { sites, east, west } = await startTwoSites(network);
  await west.machine.killPrograms();
  expect(await command(sites[0], ...freeze)).toContain('is not replicated yet');
  await east.machine.killPrograms();
  await Promise.all([east.start(), west.start()]);
  await expect.poll(() => namesAt(west), { ...patiently, timeout: 120_000 }).toContain('frozen');
  await untilInSync(sites, 'frozen');
});

test('a fork of a multi-primary bucket has the writes of every site, or is refused', async () => {
  await using network = new VirtualNetwork();
  const { sites, east, west } = await startTwoSites(network);
  await command(sites[0], 'bucket', 'replicate', 'data', '--multi-primary');
  await untilInSync(sites, 'data');
  await east.machine.killPrograms();
  await west.client.put('data', 'train/b', sample);
  await west.machine.killPrograms();
  await east.start();
  await expect(command(sites[0], ...freeze)).rejects.toThrow(/site west/i);
  expect(await namesAt(east)).toEqual(['data']);
  await west.start();
  await expect.poll(() => command(sites[0], ...freeze), patiently).toContain('"done"');
  expect(await east.client.list('frozen')).toHaveLength(2);
});

test('a pair protects a fork unless its source has opted out, and removes it in both sites', async () => {
  await using network = new VirtualNetwork();
  const { east, west, sites, protect } = await startPair(network);
  await watchingLogs(sites, {}, async () => {
    await protect();
    for (const bucket of ['data', 'local']) {
      await east.client.createBucket(bucket);
      await east.client.put(bucket, 'train/a', sample);
    }
    await east.admin.setQuota({ bucket: 'data', bytes: 100 * MiB });
    await command(sites[0], 'bucket', 'replicate', 'local', '--stop', '--force');
    await command(sites[0], 'bucket', 'fork', 's3://local', 'local-v1');
    await command(sites[0], ...freeze);
    for (const node of [east, west]) await expect.poll(() => rolesAt(node, 'frozen'), patiently).toBe(ofEast);
    await sleep(30_000);
    expect(await rolesAt(east, 'local-v1')).toBeUndefined();

    await command(sites[0], 'bucket', 'rm', 'frozen');
    for (const node of [east, west]) expect(await statusOf(node, 'HEAD', 'frozen')).toBe(404);
    await command(sites[0], ...freeze);
    await expect.poll(() => rolesAt(west, 'frozen'), patiently).toBe(ofEast);
  });
});

test('the standby finishes the removal of a fork after a failover, and reports no mass deletion', async () => {
  await using network = new VirtualNetwork();
  const { east, west, sites, protect } = await startPair(network);
  await protect();
  await east.client.createBucket('data');
  const keys = Array.from({ length: 1_200 }, (_, at) => `train/${at}`);
  await mapBounded(keys, 32, (key) => east.client.put('data', key, Buffer.alloc(0)));
  await command(sites[0], ...freeze);
  await expect.poll(() => rolesAt(west, 'frozen'), patiently).toBe(ofEast);
  const removal = command(sites[0], 'bucket', 'rm', 'frozen').catch(String);
  const inWest = async () => (await west.admin.listBuckets({ prefix: 'frozen' }))[0];
  await expect.poll(async () => (await inWest())?.fork?.atMs, { interval: 1 }).toBeUndefined();
  await east.machine.killPrograms();
  await removal;
  await sleep(30_000);
  expect(await inWest()).toBeDefined();
  await expect(west.client.list('frozen')).rejects.toThrow('being filled or removed');
  expect((await west.admin.status({})).issues.map(({ code }) => code)).not.toContain('data.mass_deletion');
  await expect.poll(() => namesAt(west), { timeout: 240_000, interval: 5_000 }).toEqual(['data']);
});

test('a fork whose node is killed is never read, and goes away unless the command is repeated', async () => {
  await using site = await startVirtualNodes(3);
  const [first, second, third] = site.nodes;
  await first.s3.createBucket('data');
  const keys = Array.from({ length: 1_200 }, (_, at) => `train/${at}`);
  await mapBounded(keys, 32, (key) => first.s3.put('data', key, Buffer.alloc(0)));
  const interrupt = async (name: string) => {
    const forking = second.command('bucket', 'fork', 's3://data', name);
    const hasSome = async () => ((await third.admin.listBuckets({ prefix: name }))[0]?.objects ?? 0) > 0;
    await expect.poll(hasSome, { interval: 1 }).toBe(true);
    await second.kill();
    expect((await forking).code).not.toBe(0);
    await expect(third.s3.list(name)).rejects.toThrow('being filled');
    await expect(third.s3.get(name, 'train/0')).rejects.toThrow('being filled');
    await expect(third.s3.put(name, 'new', sample)).rejects.toThrow('being filled');
    await site.restartNodes();
  };
  await interrupt('repeated');
  expect(await third.command('bucket', 'fork', 's3://data', 'repeated')).toMatchObject({ code: 0 });
  await interrupt('abandoned');
  await expect.poll(() => namesAt(third), { timeout: 240_000, interval: 5_000 }).toEqual(['data', 'repeated']);
  expect(await third.s3.list('repeated')).toHaveLength(keys.length);
});
