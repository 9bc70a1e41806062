/** A protected pair of the last release without failover sets is stopped in both sites, and upgraded. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFailed, test } from 'vitest';
import { connectAdmin } from '../../../../src/clients/admin/client.ts';
import type { BucketReplicationStatus } from '../../../../src/contracts/admin/replication-status.ts';
import { startEtcd, whyNoEtcd } from '../../../../tools/engines/etcd.ts';
import { type Ask, S3Client } from '../../../support/client.ts';
import { SlowLink } from '../../../support/slow-link.ts';
import { Deployment, type Key, rootKey, today } from './deployment.ts';
import { bytesOf } from './fill.ts';
import { expectContent, waiting } from './go-on.ts';
import { whyNoProgram } from './releases.ts';
import { webhookSecret } from './write.ts';

const release = '7c9bcd333';
const missing = whyNoProgram(release) ?? whyNoEtcd();
const policy = JSON.stringify({
  Version: '2012-10-17',
  Statement: [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }],
});

const members = { east: 'a', west: 'west' } as const;
type Name = keyof typeof members;
const names = Object.keys(members) as Name[];

/** Starts a protected pair of the release. Its sites reach each other only through `link`. */
async function startOldPair(stack: AsyncDisposableStack) {
  const etcd = stack.adopt(await startEtcd(), (running) => running.stop());
  const link = stack.use(new SlowLink({ bytesPerSecond: Infinity, delayMs: 0 }));
  const all = stack.use(await Deployment.reserve(release, 'two-sites'));
  onTestFailed(() => void process.stderr.write(`${all.logs}\n`));
  await all.write('root-secret', rootKey.secretAccessKey);
  await all.write('webhooks/indexer', webhookSecret);
  await all.run(undefined, 'encryption', 'create-master-key', all.path('master-key'));
  const addresses = {
    east: await link.expose('near', 19_002, { serverHost: all.host(members.east) }),
    west: await link.expose('far', 19_002, { serverHost: all.host(members.west) }),
  };
  const flags = ['--volumes', '3', '--arbiter', `etcd://${etcd.endpoint}/copyset`];
  const start = (...some: readonly Name[]) =>
    Promise.all(some.map((name) => all.start(members[name], ...flags, '--site-address', addresses[name])));
  await start(...names);
  const { invitation } = await all.run<{ invitation: string }>('a', 'site', 'invite', 'west', '--as', 'east');
  await all.run('west', 'site', 'join', invitation);
  await all.run('a', 'site', 'protect');
  return { all, link, start, east: stack.use(all.client('a')), west: stack.use(all.client('west')) };
}

/** Waits until both sites say that each of these buckets has this home, and a ready standby. */
async function untilReady(all: Deployment, homes: Readonly<Record<string, Name>>): Promise<void> {
  for (const member of Object.values(members)) {
    const readyHomes = async () => {
      const { replication = [] } = JSON.parse((await all.attempt(member, 'status')).out) as {
        readonly replication?: readonly BucketReplicationStatus[];
      };
      const ready = replication.filter((each) => each.standby?.state === 'ready' && each.failsOverAutomatically);
      return Object.fromEntries(ready.map(({ bucket, home }) => [bucket, home]));
    };
    await expect.poll(readyHomes, { ...waiting, message: `the homes according to ${member}` }).toMatchObject(homes);
  }
}

async function createKey(all: Deployment, site: Name, name: string): Promise<Key> {
  const file = await all.write('policy.json', policy);
  const { accessKeyId, secretAccessKey } = await all.run<Key>(members[site], 'key', 'create', name, '--policy', file);
  return { accessKeyId, secretAccessKey };
}

test('a pair with homes in both sites gets ready, and fails over in both directions', async ({ skip }) => {
  skip(missing !== undefined, missing);
  await using stack = new AsyncDisposableStack();
  const { all, start, east, west } = await startOldPair(stack);
  const objects = new Map<string, Buffer>();
  const putEverywhere = async (client: S3Client, key: string, bytes = 100) => {
    for (const bucket of ['runs', 'models']) {
      const body = bytesOf(objects.size + 1, bytes);
      await expect.poll(() => client.put(bucket, key, body), waiting).toBeDefined();
      objects.set(`/${bucket}/${key}`, body);
    }
  };
  const expectAllAt = async (site: Name, valid: readonly Key[], revoked: readonly Key[]) => {
    for (const key of valid) {
      using client = all.client(members[site], key);
      for (const [path, body] of objects) await expectContent(client, path, body);
      expect(await client.get('runs', 'deleted')).toBeUndefined();
    }
    for (const key of revoked) {
      using client = all.client(members[site], key);
      await expect(client.get('runs', 'small')).rejects.toThrow('InvalidAccessKeyId');
    }
  };

  await east.createBucket('runs');
  await expect.poll(async () => (await west.ask({ method: 'HEAD', target: '/runs' })).status, waiting).toBe(200);
  await west.createBucket('models');
  await untilReady(all, { runs: 'east', models: 'west' });
  const [kept, revokedBefore, revokedAfter] = [
    await createKey(all, 'east', 'kept'),
    await createKey(all, 'east', 'revoked-before'),
    await createKey(all, 'east', 'revoked-after'),
  ];
  await all.run('a', 'key', 'rm', revokedBefore.accessKeyId, '--yes');
  await putEverywhere(east, 'small');
  await putEverywhere(west, 'large', 3_000_000);
  await east.put('runs', 'deleted', bytesOf(99, 100));
  await east.delete('runs', 'deleted');
  await all.stop('a', 'west');

  all.program = today;
  await start(...names);
  await untilReady(all, { runs: 'east', models: 'west' });
  for (const site of names) await expectAllAt(site, [kept, revokedAfter], [revokedBefore]);
  await putEverywhere(east, 'upgraded');
  await all.run('a', 'key', 'rm', revokedAfter.accessKeyId, '--yes');
  const revoked = [revokedBefore, revokedAfter];

  await all.kill('a');
  await putEverywhere(west, 'without-east');
  await expect.poll(() => west.createBucket('later'), waiting).toBeUndefined();
  const later = await createKey(all, 'west', 'later');
  await expectAllAt('west', [kept, later], revoked);

  await start('east');
  await untilReady(all, { runs: 'west', models: 'west', later: 'west' });
  await all.kill('west');
  await putEverywhere(east, 'without-west');
  await east.put('later', 'key', bytesOf(98, 100));
  await expectAllAt('east', [kept, later], revoked);
});

/** This is several times as long as a home waits before it releases its standby. */
const cutOffMs = 25_000;

/** Sends requests of all kinds to the old home for a while, and returns those that have succeeded. */
async function successesAtEast(all: Deployment): Promise<string[]> {
  using east = new S3Client({ ...rootKey, endpoint: all.endpoint('a'), timeoutMs: cutOffMs });
  const admin = connectAdmin(all.path('a'));
  const s3 = async (ask: Ask) => (await east.ask(ask)).status < 300;
  const options = () => ({ signal: AbortSignal.timeout(cutOffMs) });
  const requests: Record<string, (id: string) => Promise<unknown>> = {
    PutObject: (id) => s3({ method: 'PUT', target: `/runs/${id}`, body: bytesOf(3, 100) }),
    DeleteObject: () => s3({ method: 'DELETE', target: '/runs/before' }),
    GetObject: () => s3({ method: 'GET', target: '/runs/latest' }),
    CreateBucket: (id) => s3({ method: 'PUT', target: `/${id}` }),
    createKey: (name) => admin.createKey({ name, policy }, options()),
    setQuota: () => admin.setQuota({ bucket: 'runs', bytes: 1e9 }, options()),
  };
  const attempts: Promise<string[]>[] = [];
  for (let second = 0; second < cutOffMs / 1_000; second++, await sleep(1_000)) {
    for (const [title, send] of Object.entries(requests)) {
      const sending = send(`stale-${second}`).catch(() => false);
      attempts.push(sending.then((result) => (result === false ? [] : [`${title} after ${second} s`])));
    }
  }
  return (await Promise.all(attempts)).flat();
}

test.for(['runs', 'is down'])(
  'a home that was replaced acknowledges nothing while its partner %s',
  async (partner, { skip }) => {
    skip(missing !== undefined, missing);
    await using stack = new AsyncDisposableStack();
    const { all, link, start, east, west } = await startOldPair(stack);
    await east.createBucket('runs');
    await untilReady(all, { runs: 'east' });
    for (const key of ['before', 'latest']) await east.put('runs', key, bytesOf(1, 100));
    await all.kill('a');
    await expect.poll(() => west.put('runs', 'latest', bytesOf(2, 100)), waiting).toBeDefined();
    await all.stop('west');

    all.program = today;
    link.cut('silent');
    if (partner === 'runs') await start('west');
    await start('east');
    expect.soft(await successesAtEast(all)).toEqual([]);
    const { arbiter } = await connectAdmin(all.path('a')).status();
    expect(arbiter, 'the arbiter must answer').toEqual({ url: expect.any(String) });

    if (partner === 'is down') await start('west');
    await expect.poll(() => west.put('runs', 'upgraded', bytesOf(4, 100)), waiting).toBeDefined();
    link.heal();
    await untilReady(all, { runs: 'west' });
    for (const client of [east, west]) {
      await expectContent(client, '/runs/before', bytesOf(1, 100));
      await expectContent(client, '/runs/latest', bytesOf(2, 100));
      expect((await client.list('runs')).map(({ key }) => key)).toEqual(['before', 'latest', 'upgraded']);
    }
  },
);
