/** What clients and load balancers see during an automatic failover. */
import { setTimeout as wait } from 'node:timers/promises';
import { expect, test } from 'vitest';

import { command, joinGroup } from '../../support/linked-sites.ts';
import { launchDatabase, type SiteNode, startSite } from '../../support/machine-sites.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';

const bucket = 'runs';
const patiently = { timeout: 30_000, interval: 250 };

/** East is the home, and west is the standby. */
async function startPair(network: VirtualNetwork, { reads = 'local' } = {}) {
  const arbiter = await network.add('arbiter');
  const url = launchDatabase.etcd(arbiter);
  const start = (name: string) => startSite(network, { name, arbiter: url });
  const sites = await Promise.all([start('east'), start('west')]);
  const [east, west] = [sites[0].nodes[0], sites[1].nodes[0]];
  await joinGroup(...sites);
  await east.client.createBucket(bucket);
  const roles = ['--sites', 'west', '--standby', 'west', '--failover', 'automatic', '--reads', reads];
  await command(sites[0], 'bucket', 'replicate', bucket, ...roles);
  await expect.poll(async () => (await west.replication())[0]?.standby?.state, patiently).toBe('ready');
  return { arbiter, east, west };
}

async function statusOf({ machine }: SiteNode, query = `?bucket=${bucket}`): Promise<number> {
  const response = await fetch(`http://${machine.address}:9101/readyz${query}`);
  await response.text();
  return response.status;
}

const create = ({ client }: SiteNode, key: string) =>
  client.ask({ method: 'PUT', target: `/${bucket}/${key}`, body: Buffer.from(key), headers: [['if-none-match', '*']] });

test.each(['killed', 'cut off'])('requests wait for the failover of a home that is %s', async (fault) => {
  await using network = new VirtualNetwork();
  const { arbiter, east, west } = await startPair(network, { reads: 'latest' });
  await east.client.put(bucket, 'old', Buffer.from('old'));
  if (fault === 'killed') await east.machine.killPrograms();
  else await network.cut([east.machine], [west.machine, arbiter]);
  const large = Buffer.alloc(3_000_000, 'large');
  const [first, second, read] = await Promise.all([
    create(west, 'key'),
    create(west, 'key'),
    west.client.get(bucket, 'old'),
    west.client.put(bucket, 'large', large),
  ]);
  expect(new Set([first.status, second.status])).toEqual(new Set([200, 412]));
  expect(String(read?.body)).toBe('old');
  expect((await west.client.get(bucket, 'large'))?.body.equals(large)).toBe(true);
});

test('a write that may have reached the old home is not repeated, and fails when the failover has ended', async () => {
  await using network = new VirtualNetwork();
  const { arbiter, east, west } = await startPair(network);
  await create(west, 'before');
  await network.dropPackets([east.machine], [west.machine, arbiter]);
  expect((await create(west, 'key')).status).toBe(503);
  expect(await west.replication()).toMatchObject([{ home: 'west' }]);
  expect(await west.client.get(bucket, 'key')).toBeUndefined();
});

test('without a failover, a bounded number of requests waits for 20 s, or until the home is back', async () => {
  await using network = new VirtualNetwork();
  const { arbiter, east, west } = await startPair(network);
  await network.cut([west.machine], [east.machine, arbiter]);
  const beganMs = performance.now();
  const send = async (_: unknown, at: number) => {
    const code = /<Code>(\w+)/.exec(String((await create(west, `key${at}`)).body))?.[1];
    return `${code} after ${10 * Math.round((performance.now() - beganMs) / 10_000)} s`;
  };
  const outcomes = Map.groupBy(await Promise.all(Array.from({ length: 520 }, send)), String);
  expect([...outcomes].map(([outcome, all]) => `${all.length} ${outcome}`).sort()).toEqual([
    '512 ServiceUnavailable after 20 s',
    '8 SlowDown after 0 s',
  ]);
  const waiting = create(west, 'key');
  await wait(2_000);
  await network.heal();
  expect((await waiting).status).toBe(200);
});

test('the check of a bucket leads away from a home that is cut off, and the plain check does not change', async () => {
  await using network = new VirtualNetwork();
  const { arbiter, east, west } = await startPair(network);
  const statusesOf = (query?: string) => Promise.all([east, west].map((node) => statusOf(node, query)));
  const statuses = () => statusesOf();
  await east.client.createBucket('local');
  expect(await statuses()).toEqual([200, 503]);
  expect(await statusesOf('?bucket=local')).toEqual([200, 503]);

  await network.cut([east.machine], [west.machine, arbiter]);
  await expect.poll(statuses, patiently).toEqual([503, 503]);
  expect(await statusesOf('')).toEqual([200, 200]);
  await expect.poll(statuses, patiently).toEqual([503, 200]);
  await network.heal();
  await expect.poll(async () => (await west.replication())[0]?.standby?.state, patiently).toBe('ready');
  expect(await statuses()).toEqual([503, 200]);
});

test.each(['standby', 'arbiter'])('a home keeps its clients while it loses only the %s', async (lost) => {
  await using network = new VirtualNetwork();
  const { arbiter, east, west } = await startPair(network);
  await network.cut([east.machine], [lost === 'standby' ? west.machine : arbiter]);
  for (const endMs = performance.now() + 12_000; performance.now() < endMs; await wait(500))
    expect(await statusOf(east)).toBe(200);
  expect(await statusOf(west)).toBe(503);
});
