/** In a protected pair, a name is one bucket, whichever site is asked and whatever fails. */
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { followAdvice } from '../../support/advice.ts';
import { type SiteNode, type SitePlan, watchingLogs } from '../../support/machine-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';
import { backUp, ofEast, ofWest, patiently, rolesAt, startPair, statusOf } from './protected-pair.ts';

async function copyset({ dir }: SiteNode, line: string): Promise<string> {
  const { out, err } = await runWithText(line.split(' '), { COPYSET_DIR: dir });
  return (out + err).replaceAll(/\s+/g, ' ');
}

const write = ({ client }: SiteNode, bucket: string, key: string) => client.put(bucket, key, Buffer.from(key));
const keysIn = async ({ client }: SiteNode, bucket: string) => (await client.list(bucket)).map(({ key }) => key);
const issuesAt = async ({ admin }: SiteNode) => (await admin.status({})).issues.map(({ code }) => code);

/** Resolves with the status if the listing fails. */
async function namesAt({ client }: SiteNode): Promise<string[] | number> {
  const { status, body } = await client.ask({ method: 'GET', target: '/' });
  return status === 200 ? [...String(body).matchAll(/<Name>([^<]*)/g)].map(([, name = '']) => name) : status;
}

async function untilRoles(nodes: readonly SiteNode[], bucket: string, roles: string): Promise<void> {
  for (const node of nodes) await expect.poll(() => rolesAt(node, bucket), patiently).toBe(roles);
}

/** Starts a pair whose set is ready, and has the bucket `base`. */
async function startReadyPair(network: VirtualNetwork, plan: Omit<SitePlan, 'name'> = {}, westOptions: object = {}) {
  const pair = await startPair(network, plan, westOptions);
  const { east, west, arbiter } = pair;
  await pair.protect();
  await east.client.createBucket('base');
  await untilRoles([east, west], 'base', ofEast);
  const cutLink = () => network.cut([east.machine], [west.machine]);
  const cutOffEast = () => network.cut([east.machine], [west.machine, arbiter]);
  return { ...pair, both: [east, west], cutLink, cutOffEast };
}

test('a job that makes sure of its bucket in both sites of a partition has one bucket after the failback', async () => {
  await using network = new VirtualNetwork();
  const { east, west, both, sites, cutOffEast } = await startReadyPair(network);
  await watchingLogs(sites, {}, async () => {
    await cutOffEast();
    // The first request arrives while east still has its lease.
    const early = statusOf(east, 'PUT', 'runs');
    expect(await statusOf(west, 'PUT', 'runs')).toBe(200);
    await write(west, 'runs', 'first');
    expect([await early, await statusOf(east, 'PUT', 'runs'), await statusOf(east, 'PUT', 'other')]).toEqual([
      503, 503, 503,
    ]);
    expect(await Promise.all([statusOf(east, 'HEAD', 'other'), namesAt(east)])).toEqual([503, 503]);

    await network.heal();
    expect(await statusOf(east, 'PUT', 'runs')).toBe(200);
    await untilRoles(both, 'runs', ofWest);
    await write(east, 'runs', 'second');
    await copyset(east, 'failback');
    await untilRoles(both, 'base', ofEast);
    for (const node of both) {
      expect(await keysIn(node, 'runs')).toEqual(['first', 'second']);
      expect(await namesAt(node)).toEqual(['base', 'runs']);
    }
  });
});

test('a bucket that is created through the other site lives in the active one, and outlasts a cut link', async () => {
  await using network = new VirtualNetwork();
  const { east, west, both, cutLink } = await startReadyPair(network);
  await east.machine.killPrograms();
  await write(west, 'base', 'key');
  await east.start();
  await untilRoles(both, 'base', ofWest);
  await east.client.createBucket('runs');
  await east.admin.createBucket({ bucket: 'thin', copies: 2 });
  for (const node of both) expect(await rolesAt(node, 'runs')).toBe(ofWest);
  const copiesAt = async ({ admin }: SiteNode) => (await admin.listBuckets({ prefix: 'thin' }))[0]?.copies;
  expect([await copiesAt(east), await copiesAt(west)]).toEqual([2, 3]);

  await cutLink();
  await write(west, 'runs', 'key');
  expect(await statusOf(west, 'PUT', 'later')).toBe(200);
  // Only the active site decides names, although both sites reach the arbiter.
  expect(await Promise.all(['PUT', 'HEAD'].map((method) => statusOf(east, method, 'later')))).toEqual([503, 503]);
  expect(await Promise.all([statusOf(east, 'DELETE', 'thin'), statusOf(east, 'HEAD', 'thin')])).toEqual([503, 503]);
  expect(await namesAt(east)).toBe(503);
});

test.each(['killed', 'cut off'])('if the home is %s while it creates buckets, each retry works', async (fault) => {
  await using network = new VirtualNetwork();
  const { east, west, both, sites, cutOffEast } = await startReadyPair(network);
  const buckets = Array.from({ length: 16 }, (_, at) => `job-${10 + at}`);
  // The creations begin one after the other, so the fault meets each step of the protocol.
  const answers: Promise<number>[] = [];
  for (const bucket of buckets) {
    answers.push(statusOf(east, 'PUT', bucket).catch(() => 503));
    await sleep(answers.length < 3 ? 100 : 1);
  }
  await (fault === 'killed' ? east.machine.killPrograms() : cutOffEast());
  const statuses = await Promise.all(answers);
  expect(new Set(statuses)).toEqual(new Set([200, 503]));
  await watchingLogs(sites, {}, async () => {
    for (const bucket of buckets.filter((_, at) => statuses[at] === 200))
      expect(await statusOf(west, 'HEAD', bucket)).toBe(200);
    // The last bucket is not created again, and must not appear when east returns with it.
    const retried = buckets.slice(0, -1);
    await Promise.all(retried.map((bucket) => west.client.createBucket(bucket).then(() => write(west, bucket, 'key'))));
    const names = await namesAt(west);
    await (fault === 'killed' ? east.start() : network.heal());
    for (const bucket of retried) {
      await untilRoles(both, bucket, ofWest);
      expect(await keysIn(east, bucket)).toEqual(['key']);
    }
    expect((await east.admin.listBuckets({})).map(({ name }) => name)).toEqual(names);
    for (const node of both)
      await expect.poll(() => issuesAt(node), patiently).not.toContain('replication.unprotected');
  });
});

test('a standby gets ready only with the buckets that were created, deleted and replaced without it', async () => {
  await using network = new VirtualNetwork();
  const { east, west, both, sites, cutLink } = await startReadyPair(network);
  const old = Array.from({ length: 25 }, (_, at) => `old-${10 + at}`);
  for (const bucket of ['gone', 'again']) {
    await east.client.createBucket(bucket);
    for (const key of old) await write(east, bucket, key);
  }
  await watchingLogs(sites, {}, async () => {
    await cutLink();
    for (const bucket of ['gone', 'again']) {
      for (const key of old) await east.client.delete(bucket, key);
      expect(await statusOf(east, 'DELETE', bucket)).toBe(204);
    }
    for (const bucket of ['again', 'new'])
      await east.client.createBucket(bucket).then(() => write(east, bucket, 'key'));

    await network.heal();
    expect(await namesAt(west)).toEqual(['again', 'base', 'new']);
    expect(await keysIn(west, 'new')).toEqual(['key']);
    await untilRoles(both, 'base', ofEast);
    await east.machine.killPrograms();
    await write(west, 'base', 'key');
    expect(await namesAt(west)).toEqual(['again', 'base', 'new']);
    expect([await keysIn(west, 'again'), await keysIn(west, 'new')]).toEqual([['key'], ['key']]);
    expect(await copyset(west, 'undo s3://gone --since 1h')).toContain('Restored 25 versions');
    expect(await keysIn(west, 'gone')).toEqual(old);
  });
});

test('an old active site that returns never serves a bucket that was deleted without it', async () => {
  await using network = new VirtualNetwork();
  const { east, west, both, sites } = await startReadyPair(network);
  await east.client.createBucket('runs');
  await write(east, 'runs', 'old');
  await watchingLogs(sites, {}, async () => {
    await east.machine.killPrograms();
    await west.client.delete('runs', 'old');
    expect(await statusOf(west, 'DELETE', 'runs')).toBe(204);
    await east.start();
    const seen = new Set<number>();
    for (let round = 0; round < 40; round++, await sleep(100)) {
      seen.add(await statusOf(east, 'GET', 'runs/old'));
      seen.add((await east.client.ask({ method: 'PUT', target: '/runs/new', body: Buffer.from('new') })).status);
    }
    expect(seen.difference(new Set([503]))).toEqual(new Set([404]));
    await untilRoles(both, 'base', ofWest);
    expect(await east.admin.listBuckets({})).toMatchObject([{ name: 'base' }]);
  });
});

test('of clients that create and delete a bucket through both sites at once, one deletes it', async () => {
  await using network = new VirtualNetwork();
  const { both, sites } = await startReadyPair(network);
  const all = (method: string) => Promise.all([...both, ...both].map((node) => statusOf(node, method, 'shared')));
  await watchingLogs(sites, {}, async () => {
    for (let round = 0; round < 5; round++) {
      expect([await all('PUT'), await all('HEAD')].flat()).toEqual(Array(8).fill(200));
      expect(await Promise.all(both.map(namesAt))).toEqual(Array(2).fill(['base', 'shared']));
      expect((await all('DELETE')).filter((status) => status === 204)).toHaveLength(1);
      expect(await all('HEAD')).toEqual(Array(4).fill(404));
      expect(await Promise.all(both.map(namesAt))).toEqual([['base'], ['base']]);
    }
  });
});

test('the name of a bucket that stays in one site is taken in the other, also after a failover', async () => {
  await using network = new VirtualNetwork();
  const { east, west, protect } = await startPair(network);
  for (const [node, bucket] of [
    [east, 'scratch'],
    [west, 'cache'],
  ] as const) {
    await node.client.createBucket(bucket);
    await copyset(node, `bucket replicate ${bucket} --stop`);
  }
  await protect();
  const answers = () => Promise.all([statusOf(east, 'PUT', 'cache'), statusOf(west, 'PUT', 'scratch')]);
  expect(await answers()).toEqual([409, 409]);
  await east.client.createBucket('base');
  await untilRoles([east, west], 'base', ofEast);
  expect(await statusOf(west, 'DELETE', 'cache')).toBe(204);
  expect(await answers()).toEqual([200, 409]);

  await east.machine.killPrograms();
  await write(west, 'base', 'key');
  expect(await copyset(west, 'bucket create scratch')).toContain('Site east has a bucket named scratch');
});

test('a server that starts with the option `buckets` while it is cut off creates no second bucket', async () => {
  await using network = new VirtualNetwork();
  const { east, west, both, cutLink } = await startReadyPair(network, {}, { buckets: 'runs' });
  await untilRoles(both, 'runs', ofWest);
  expect(await statusOf(west, 'DELETE', 'runs')).toBe(204);
  await cutLink();
  await west.stop();
  await east.client.createBucket('runs');
  await write(east, 'runs', 'key');
  await west.start();
  expect(await west.admin.listBuckets({})).toMatchObject([{ name: 'base' }]);
  await network.heal();
  await untilRoles(both, 'runs', ofEast);
  expect(await keysIn(west, 'runs')).toEqual(['key']);
});

test('only the active site restores a bucket from a backup', async () => {
  await using network = new VirtualNetwork();
  const { east, west, both } = await startReadyPair(network);
  await write(east, 'base', 'key');
  const restoreAt = async (node: SiteNode) => {
    const [url, keyFile] = [join(node.machine.files, 'backup'), join(node.machine.files, 'backup-key')];
    await mkdir(url);
    await copyset(node, `backup create-key ${keyFile}`);
    expect(await copyset(node, `backup create ${url} --backup-key-file ${keyFile}`)).toContain('napshot');
    return await copyset(node, `backup restore ${url} s3://base --into copy --backup-key-file ${keyFile}`);
  };
  expect(await restoreAt(west)).toContain('Run the command in site east');
  expect(await restoreAt(east)).toContain('Restored 1 version');
  await untilRoles(both, 'copy', ofEast);
  expect(await keysIn(west, 'copy')).toEqual(['key']);
});

test('two buckets of one name from before the pair stay outside the set, until an operator chooses', async () => {
  await using network = new VirtualNetwork();
  const { east, west, protect } = await startPair(network);
  for (const [node, key] of [
    [east, 'eastern'],
    [west, 'western'],
  ] as const)
    for (const bucket of ['twin', 'twin-2'])
      await node.client.createBucket(bucket).then(() => write(node, bucket, key));
  await protect();
  await east.client.createBucket('base');
  await untilRoles([east, west], 'base', ofEast);
  expect(await copyset(east, 'status')).toContain(
    'The name of s3://twin, s3://twin-2 means another bucket in site west',
  );
  expect([await keysIn(east, 'twin'), await keysIn(west, 'twin')]).toEqual([['eastern'], ['western']]);

  await west.client.delete('twin', 'western');
  expect(await statusOf(west, 'DELETE', 'twin')).toBe(204);
  await untilRoles([east, west], 'twin', ofEast);
  for (const node of [east, west]) await followAdvice('replication.unprotected', node.dir);
  expect([await issuesAt(east), await issuesAt(west)]).toEqual([[], []]);
  expect([await keysIn(east, 'twin-2'), await keysIn(west, 'twin-2')]).toEqual([['eastern'], ['western']]);
});

test('a bucket whose home is not the active site is deleted only with that site', async () => {
  await using network = new VirtualNetwork();
  const { east, west } = await startReadyPair(network);
  await east.client.createBucket('western');
  await west.admin.takeOverBucket({ bucket: 'western' });
  await untilRoles([east, west], 'western', ofWest);
  await network.cut([east.machine], [west.machine]);
  await sleep(10_000);
  expect(await Promise.all([east, west].map((node) => statusOf(node, 'DELETE', 'western')))).toEqual([503, 503]);
  await write(west, 'western', 'key');
  await west.client.delete('western', 'key');

  await network.heal();
  await untilRoles([east, west], 'western', ofWest);
  expect(await statusOf(east, 'DELETE', 'western')).toBe(204);
  await west.client.createBucket('western');
  await untilRoles([east, west], 'western', ofEast);
});

test('two buckets of one name that a forced failover has made keep no other bucket unprotected', async () => {
  await using network = new VirtualNetwork();
  const { east, west, both, arbiter } = await startReadyPair(network);
  await network.cut([west.machine], [east.machine, arbiter]);
  await east.client.createBucket('twin');
  await write(east, 'twin', 'eastern');
  await copyset(west, 'failover --from east --force');
  await west.client.createBucket('twin');
  await write(west, 'twin', 'western');

  await network.heal();
  await untilRoles(both, 'base', ofWest);
  for (const node of both)
    await expect.poll(() => copyset(node, 'status'), patiently).toContain('means another bucket');
  expect([await keysIn(east, 'twin'), await keysIn(west, 'twin')]).toEqual([['eastern'], ['western']]);
});

test.each(['east', 'west'] as const)(
  'if site %s starts from an old copy, the names stay as they were',
  async (lost) => {
    await using network = new VirtualNetwork();
    const pair = await startReadyPair(network);
    const { east, both } = pair;
    await east.client.createBucket('gone');
    await write(east, 'gone', 'key');
    const restore = await backUp(pair[lost]);
    await sleep(15_000);
    await east.client.createBucket('empty');
    await east.client.delete('gone', 'key');
    expect(await statusOf(east, 'DELETE', 'gone')).toBe(204);
    await sleep(3_000);
    await restore();
    await sleep(20_000);
    await untilRoles(both, 'empty', lost === 'east' ? ofWest : ofEast);
    for (const node of both) expect(await namesAt(node)).toEqual(['base', 'empty']);
  },
);

test('a deletion that waits for its standby does not stop listings', async () => {
  await using network = new VirtualNetwork();
  const { east, cutLink } = await startReadyPair(network);
  const names = Array.from({ length: 12 }, (_, at) => `strict-${at}`);
  for (const name of names) {
    await east.client.createBucket(name);
    await east.admin.replicateBucket({ bucket: name, keepsLostStandby: true });
  }
  await sleep(5_000);
  const deleting: Promise<number>[] = [];
  // The deletions begin one after the other, so the cut meets each step of the protocol.
  for (const name of names) {
    deleting.push(statusOf(east, 'DELETE', name));
    await sleep(1);
  }
  await cutLink();
  expect(await Promise.all(deleting)).toContain(503);
  await sleep(30_000);
  expect(await namesAt(east)).toContain('base');
});

test('a bucket that was only in the lost site does not count as missing', async () => {
  await using network = new VirtualNetwork();
  const { east, west, protect } = await startPair(network);
  for (const bucket of ['base', 'scratch']) await east.client.createBucket(bucket);
  await copyset(east, 'bucket replicate scratch --stop');
  await protect();
  await untilRoles([east, west], 'base', ofEast);
  await east.machine.killPrograms();
  await untilRoles([west], 'base', 'home west, standby east behind, automatic');
  expect(await statusOf(west, 'GET', 'scratch/key')).toBe(409);
});

test('a burst of new buckets leaves the pair protected', async () => {
  await using network = new VirtualNetwork();
  const { east, sites } = await startReadyPair(network, { catalog: 'etcd', nodes: 3 });
  await Promise.all(Array.from({ length: 48 }, (_, at) => east.client.createBucket(`run-${at}`)));
  expect(new Set((await east.replication()).map(({ standby }) => standby?.state))).toEqual(new Set(['ready']));
  for (const { log } of sites[0].nodes) expect(log).not.toContain('is unprotected');
});

test('the set gets ready after more deletions than one commit can hold', async () => {
  await using network = new VirtualNetwork();
  const { east, west, both } = await startReadyPair(network);
  await west.machine.killPrograms();
  await write(east, 'base', 'key');
  for (let at = 0; at < 110; at++) {
    await east.client.createBucket('temporary');
    expect(await statusOf(east, 'DELETE', 'temporary')).toBe(204);
  }
  await west.start();
  await untilRoles(both, 'base', ofEast);
});

test('a restored site keeps what it has acknowledged alone in a bucket that was deleted', async () => {
  await using network = new VirtualNetwork();
  const { east, west, both } = await startReadyPair(network);
  await east.client.createBucket('gone');
  const restore = await backUp(east);
  await untilRoles(both, 'gone', ofEast);
  for (const readsLatest of [true, false, true, false])
    await east.admin.replicateBucket({ bucket: 'gone', readsLatest, force: true });
  expect(await statusOf(east, 'DELETE', 'gone')).toBe(204);
  await sleep(3_000);
  await west.machine.killPrograms();
  await restore();
  await copyset(east, 'bucket replicate gone --standby none --force');
  await write(east, 'gone', 'precious');
  await west.start();
  await sleep(30_000);
  expect(await keysIn(east, 'gone')).toEqual(['precious']);
});
