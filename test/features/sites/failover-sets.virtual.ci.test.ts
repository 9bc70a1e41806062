/** A protected pair fails over as a whole, and no site answers without proof of being current. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { S3Client } from '../../support/client.ts';
import type { SiteNode } from '../../support/machine-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';
import { backUp, ofEast, ofWest, patiently, rolesAt, startPair, statusOf } from './protected-pair.ts';

const allowing = (fields: object) =>
  JSON.stringify({ Version: '2012-10-17', Statement: [{ Effect: 'Allow', Action: 's3:*', Resource: '*', ...fields }] });
const policy = allowing({});
const [old, current] = [Buffer.from('old'), Buffer.from('current')];

async function startWith(network: VirtualNetwork, buckets: readonly string[]) {
  const pair = await startPair(network);
  await pair.protect();
  for (const bucket of buckets) {
    await pair.east.client.createBucket(bucket);
    await pair.east.client.put(bucket, 'key', old);
  }
  const rolesIn = async (node: SiteNode) => [...new Set(await Promise.all(buckets.map((name) => rolesAt(node, name))))];
  const textsIn = async ({ client }: SiteNode) =>
    new Set(await Promise.all(buckets.map(async (name) => String((await client.get(name, 'key'))?.body))));
  return { ...pair, rolesIn, textsIn };
}

const copyset = ({ dir }: SiteNode, line: string) => runWithText(line.split(' '), { COPYSET_DIR: dir });
const activeAt = async ({ admin }: SiteNode) => (await admin.listSites({})).activeSite;

async function readWith({ target: { endpoint } }: SiteNode, key: { accessKeyId: string; secretAccessKey: string }) {
  using client = new S3Client({ endpoint, ...key });
  return (await client.ask({ method: 'GET', target: '/runs/key' })).status;
}

test('a standby answers nothing from the moment at which the home acknowledges alone', async () => {
  await using network = new VirtualNetwork();
  const { east, west } = await startWith(network, ['runs']);
  const publicPolicy = allowing({ Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::runs/*' });
  await east.client.ask({ method: 'DELETE', target: '/runs?publicAccessBlock' });
  await east.client.ask({ method: 'PUT', target: '/runs?policy', body: Buffer.from(publicPolicy) });
  const revoked = await east.admin.createKey({ name: 'revoked', policy });
  const anonymous = async () => (await fetch(`${west.target.endpoint}/runs/key`)).status;
  expect([await readWith(west, revoked), await anonymous()]).toEqual([200, 200]);

  await network.cut([east.machine], [west.machine]);
  const writing = east.client.put('runs', 'key', current);
  await sleep(3_000);
  const beganMs = Date.now();
  expect(await statusOf(east, 'HEAD', 'runs')).toBe(200);
  expect(Date.now() - beganMs, 'the home has its proof from the arbiter').toBeLessThan(1_000);
  await writing;
  expect(await statusOf(west, 'GET', 'runs/key')).toBe(503);
  await east.client.ask({ method: 'DELETE', target: '/runs?policy' });
  await expect(east.admin.removeKey({ accessKeyId: revoked.accessKeyId })).rejects.toThrow('site west may still honor');
  const later = await east.admin.createKey({ name: 'later', policy });
  const answers = () => Promise.all([readWith(west, revoked), readWith(west, later), anonymous()]);
  expect(await answers()).toEqual([503, 503, 503]);

  await network.heal();
  const seen = new Set<string>();
  for (const endMs = Date.now() + 15_000; Date.now() < endMs; await sleep(50))
    for (const [at, status] of (await answers()).entries()) if (status !== 503) seen.add(`${at}: ${status}`);
  expect([...seen].sort()).toEqual(['0: 403', '1: 200', '2: 403']);
});

test('a request that waits at a standby for the end of a cut does not pass with a key that was revoked', async () => {
  await using network = new VirtualNetwork();
  const { east, west } = await startWith(network, ['runs']);
  const { accessKeyId, secretAccessKey } = await east.admin.createKey({ name: 'revoked', policy });
  await network.cut([east.machine], [west.machine]);
  await expect(east.admin.removeKey({ accessKeyId })).rejects.toThrow('site west may still honor');
  using client = new S3Client({ endpoint: west.target.endpoint, accessKeyId, secretAccessKey });
  const asking = [client.ask({ method: 'PUT', target: '/later' }), client.ask({ method: 'GET', target: '/' })];
  await sleep(2_000);
  await network.heal();
  expect((await Promise.all(asking)).map(({ status }) => status)).toEqual([503, 503]);
  expect(await statusOf(east, 'HEAD', 'later')).toBe(404);
});

test('a key that was created or revoked just before the loss of the active site stays so', async () => {
  await using network = new VirtualNetwork();
  const { east, west } = await startWith(network, ['runs']);
  const revoked = await east.admin.createKey({ name: 'revoked', policy });
  await east.admin.removeKey({ accessKeyId: revoked.accessKeyId });
  const created = await east.admin.createKey({ name: 'created', policy });
  await network.cut([east.machine], [west.machine]);
  await east.machine.killPrograms();
  await expect.poll(() => readWith(west, created), patiently).toBe(200);
  await expect.poll(() => readWith(west, revoked), patiently).toBe(403);
});

test('an active site that is cut off acknowledges no key, and serves no read once it is replaced', async () => {
  await using network = new VirtualNetwork();
  const { east, west, arbiter } = await startWith(network, ['runs']);
  await network.cut([east.machine], [west.machine, arbiter]);
  const creating = expect(east.admin.createKey({ name: 'lost', policy })).rejects.toThrow('has not confirmed');
  await west.client.put('runs', 'key', current);
  expect(await statusOf(east, 'GET', 'runs/key')).toBe(503);
  await creating;
  await expect.poll(async () => (await west.admin.listSites({})).home, patiently).toBe('west');
  const later = await west.admin.createKey({ name: 'later', policy });
  expect(await readWith(east, later)).toBe(503);
  await expect(east.admin.removeKey({ accessKeyId: later.accessKeyId })).rejects.toThrow('has not confirmed');
});

test('a takeover that is interrupted ends for all buckets, and the old home acknowledges nothing', async () => {
  await using network = new VirtualNetwork();
  const buckets = Array.from({ length: 40 }, (_, at) => `run-${at}`);
  const { east, west, arbiter, rolesIn, textsIn } = await startWith(network, buckets);
  await network.cut([east.machine], [west.machine, arbiter]);
  await expect.poll(() => activeAt(west), { ...patiently, interval: 50 }).toBe('west');
  await west.machine.killPrograms();
  await network.heal();
  await sleep(20_000);
  expect((await east.client.ask({ method: 'PUT', target: '/run-0/key', body: current })).status).toBe(503);
  await west.start();
  await expect.poll(() => rolesIn(west), patiently).toEqual([ofWest]);
  expect([await activeAt(east), await textsIn(east)]).toEqual(['west', new Set(['old'])]);
});

test('a bucket that is not ready keeps its whole set from failing over, and is named', async () => {
  await using network = new VirtualNetwork();
  const { east, west, rolesIn } = await startWith(network, ['runs', 'large']);
  await network.cut([east.machine], [west.machine]);
  await east.client.put('large', 'key', Buffer.alloc(3_000_000, 'large'));
  await west.admin.limitSite({ name: 'east', bytesPerSecond: 1024 });
  await network.heal();
  await sleep(30_000);
  const { out } = await copyset(east, 'status');
  expect(out.replaceAll(/\s+/g, ' ')).toContain('site west is not ready for s3://large.');
  expect(String((await west.client.get('runs', 'key'))?.body), 'the read is forwarded').toBe('old');
  await east.machine.killPrograms();
  await sleep(30_000);
  expect((await rolesIn(west)).join()).not.toContain('home west');
  expect([await activeAt(west), await statusOf(west, 'GET', 'large/key')]).toEqual(['east', 503]);
});

test('a pair fails over twice in a row, and returns by command', async () => {
  await using network = new VirtualNetwork();
  const buckets = ['one', 'two'];
  const { east, west, rolesIn, textsIn } = await startWith(network, buckets);
  for (const [lost, survivor, name, roles] of [
    [east, west, 'west', ofWest],
    [west, east, 'east', ofEast],
    [east, west, 'west', ofWest],
  ] as const) {
    await lost.machine.killPrograms();
    await sleep(2_000);
    for (const bucket of buckets) await survivor.client.put(bucket, 'key', Buffer.from(name));
    await lost.start();
    await expect.poll(() => rolesIn(survivor), patiently).toEqual([roles]);
    expect([await activeAt(lost), await textsIn(lost)]).toEqual([name, new Set([name])]);
  }
  expect(await copyset(east, 'failback')).toMatchObject({ code: 0 });
  expect(await west.admin.listSites({})).toMatchObject({ home: 'east', activeSite: 'east' });
  expect((await west.admin.listSites({})).formerActiveSite).toBeUndefined();
  await expect.poll(() => rolesIn(east), patiently).toEqual([ofEast]);

  expect(await copyset(west, 'failover --from east')).toMatchObject({ code: 0 });
  expect(await copyset(east, 'failback --stay')).toMatchObject({ code: 0 });
  expect((await copyset(east, 'failback --dry-run')).out).not.toContain('active site');
  expect(await east.admin.listSites({})).toMatchObject({ home: 'west', activeSite: 'west' });
});

test('an operator can fail over without the arbiter, and the survivor then decides names and keys', async () => {
  await using network = new VirtualNetwork();
  const { east, west, arbiter, rolesIn, textsIn } = await startWith(network, ['one', 'two']);
  await network.cut([arbiter], [east.machine, west.machine]);
  await east.machine.killPrograms();
  await sleep(10_000);
  expect(await copyset(west, 'failover --from east --force')).toMatchObject({ code: 0 });
  for (const bucket of ['one', 'two']) await west.client.put(bucket, 'key', current);
  await west.client.createBucket('later');
  await west.admin.createKey({ name: 'later', policy });
  await network.heal();
  await east.start();
  await expect.poll(() => rolesIn(west), patiently).toEqual([ofWest]);
  expect([await activeAt(east), await textsIn(east)]).toEqual(['west', new Set(['current'])]);
});

test('a home whose released standby is forced to take over stops serving the whole set', async () => {
  await using network = new VirtualNetwork();
  const { east, west } = await startWith(network, ['one', 'two']);
  await network.cut([east.machine], [west.machine]);
  await east.client.put('one', 'key', current);
  expect((await copyset(west, 'failover one --force')).out).toContain('copyset failover --from east');
  expect(await copyset(west, 'failover --from east --force')).toMatchObject({ code: 0 });
  await west.client.put('two', 'key', current);
  await sleep(4_000);
  expect([await statusOf(east, 'GET', 'one/key'), await statusOf(east, 'GET', 'two/key')]).toEqual([503, 503]);
});

test('the active site gets the buckets that the other one had before, or created in an outage', async () => {
  await using network = new VirtualNetwork();
  const { east, west, protect } = await startPair(network);
  await west.client.createBucket('before');
  await west.client.put('before', 'key', old);
  await protect();
  await expect.poll(() => rolesAt(west, 'before'), patiently).toBe(ofEast);
  await east.machine.killPrograms();
  await west.client.createBucket('during');
  await east.start();
  await expect.poll(() => rolesAt(west, 'during'), patiently).toBe(ofWest);
  expect(await copyset(east, 'failback')).toMatchObject({ code: 0 });
  await network.cut([east.machine], [west.machine]);
  for (const bucket of ['before', 'during']) await east.client.put(bucket, 'key', current);
});

test('the first active site is the one whose buckets fail over already', async () => {
  await using network = new VirtualNetwork();
  const { east, west, protect } = await startPair(network);
  await east.client.createBucket('plain');
  await west.client.createBucket('runs');
  await west.admin.replicateBucket({ bucket: 'runs', sites: ['east'], standby: 'east', failsOverAutomatically: true });
  await protect();
  await sleep(20_000);
  const [active, plain] = [await activeAt(east), await rolesAt(east, 'plain')];
  expect([active, plain]).toEqual(['west', ofWest]);
});

test('a set whose writes wait for the standby still fails over if its home dies after the link', async () => {
  await using network = new VirtualNetwork();
  const { east, west } = await startWith(network, ['runs']);
  expect(await copyset(east, 'bucket replicate runs --standby-loss wait')).toMatchObject({ code: 0 });
  await sleep(3_000);
  await network.cut([east.machine], [west.machine]);
  await sleep(15_000);
  await east.machine.killPrograms();
  await west.client.put('runs', 'key', current);
});

test('an active site that was restored from an old copy misses no newer bucket', async () => {
  await using network = new VirtualNetwork();
  const { east } = await startWith(network, ['runs']);
  const restore = await backUp(east);
  await sleep(8_000);
  await east.client.createBucket('newer');
  await east.client.put('newer', 'key', current);
  await sleep(3_000);
  await restore();
  const reads: Promise<number>[] = [];
  for (; reads.length < 12; await sleep(1_000)) reads.push(statusOf(east, 'GET', 'newer/key'));
  expect(new Set(await Promise.all(reads)).difference(new Set([503]))).toEqual(new Set([200]));
});
