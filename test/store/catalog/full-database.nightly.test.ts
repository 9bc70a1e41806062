/** Every kind of client hears why a real etcd or PostgreSQL refuses writes. */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { MiB } from '../../../src/base/units.ts';
import { makeToken } from '../../../src/contracts/hub/tokens.ts';
import { openEtcdKv } from '../../../src/store/kv/etcd/etcd-kv.ts';
import { startEtcd, whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { startLocalPostgres } from '../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { remedyByHand } from '../../support/advice.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { SmallDisk, whyNoMounts } from '../../support/mounts.ts';
import { runWithText } from '../../support/run-command.ts';
import { TestEdge } from '../../support/test-edge.ts';
import { ServedSite } from '../cluster/served-site.ts';

const run = promisify(execFile);
const patience = { timeout: 25_000, interval: 100 };
const rootKey = { rootAccessKeyId: 'ADMIN', rootSecretKey: 'secret-of-the-site' };
const object = { Bucket: 'runs', Key: 'step', Body: 'weights' };
const outcomeOf = (request: Promise<unknown>) => request.then(() => 'done', String);

test.skipIf(whyNoEtcd() !== undefined)('etcd at its quota', { timeout: 180_000 }, async () => {
  await using stack = new AsyncDisposableStack();
  const etcd = stack.adopt(await startEtcd(`--quota-backend-bytes=${16 * MiB}`), (each) => each.stop());
  const other = await openEtcdKv({ endpoints: [etcd.endpoint], prefix: utf8('other/') });
  stack.defer(() => other.close());
  let keys = 0;
  const add = (isEssential = false) =>
    other.commit({ put: [{ key: utf8(`${keys++}`), value: new Uint8Array(MiB / 8) }], isEssential });
  // The site measures often only if etcd is rather full already.
  while (keys < 64) await add();
  const settings = { catalog: `etcd://${etcd.endpoint}/site`, threads: 1, replicas: 1, ...rootKey };
  await using home = await TestSite.start('home', settings);
  await using replica = await TestSite.start('replica');
  await home.admit(replica);
  await home.admin.createBucket({ bucket: 'runs' });
  await home.admin.replicateBucket({ bucket: 'runs', sites: ['replica'] });
  await using edge = await TestEdge.start(home.admin, 'paris', ['runs']);
  const { credentials, endpoint } = home.server;
  const clients = [home.client(), replica.client(), edge.client(credentials)];
  for (const client of clients) await expect.poll(() => outcomeOf(client.putObject(object)), patience).toBe('done');

  // Overwriting a small object takes no space, so it is never refused.
  const write = (client = home.client()) => outcomeOf(client.putObject({ ...object, Key: `${keys++}` }));
  while ((await outcomeOf(add())) === 'done');
  await expect.poll(() => write(), patience).not.toBe('done');
  for (const client of clients) expect.soft(await write(client)).toMatch(/^InsufficientStorage.*quota of etcd/);
  const token = makeToken({ accessKeyId: credentials.accessKeyId }, credentials.secretAccessKey, 'runs');
  const hub = await fetch(`${endpoint}/_hf/runs/api/repos/create`, {
    method: 'POST',
    headers: { authorization: `Bearer ${token}` },
    body: JSON.stringify({ organization: 'lab', name: 'model' }),
  });
  expect.soft(await hub.text()).toContain('quota of etcd');
  const variables = { AWS_ACCESS_KEY_ID: credentials.accessKeyId, AWS_SECRET_ACCESS_KEY: credentials.secretAccessKey };
  const copy = await runWithText(['cp', import.meta.filename, 's3://runs/', '--endpoint', endpoint], variables);
  expect.soft(copy.err).toContain('copyset catalog migrate');
  // The console shows the hint in the details.
  const hinted = { details: { hint: expect.stringContaining('copyset catalog migrate') } };
  await expect(home.admin.createBucket({ bucket: 'more' })).rejects.toMatchObject(hinted);
  const problems = expect.arrayContaining([expect.stringContaining("etcd's quota. Writes are rejected")]);
  await expect.poll(() => home.admin.status(), patience).toMatchObject({ state: 'read-only', problems });
  expect.soft(home.log.join()).toContain("etcd's quota. Writes are rejected");

  // Another program takes the reserve too, so that the node cannot renew its lease.
  while ((await outcomeOf(add(true))) === 'done');
  await expect.poll(() => outcomeOf(home.client().getObject(object)), patience).toContain('quota of etcd');
  await expect(home.admin.status()).rejects.toMatchObject(hinted);
  const etcdctl = (...args: string[]) => run('etcdctl', ['--endpoints', etcd.endpoint, ...args]);
  const { header } = JSON.parse((await etcdctl('del', '--prefix', 'other/', '-w', 'json')).stdout);
  await etcdctl('compact', '--physical', `${header.revision}`);
  await etcdctl('defrag');
  await etcdctl('alarm', 'disarm');
  await expect.poll(() => write(), patience).toBe('done');
});

test.skipIf((whyNoMounts ?? whyNoPostgres()) !== undefined)(
  'PostgreSQL on a full disk',
  { timeout: 180_000 },
  async () => {
    await using stack = new AsyncDisposableStack();
    const folder = stack.adopt(await mkdtemp(join(tmpdir(), 'copyset-full-')), (path) => rm(path, { recursive: true }));
    const disk = stack.use(new SmallDisk(join(folder, 'disk'), { image: join(folder, 'image'), mebibytes: 128 }));
    const postgres = stack.adopt(await startLocalPostgres({ directory: join(disk.path, 'pg') }), (each) => each.stop());
    await using site = await ServedSite.create(postgres.url);
    const [a, b] = await Promise.all([site.start('a'), site.start('b')]);
    await expect.poll(() => outcomeOf(a.client.createBucket('runs')), patience).toBe('done');
    disk.fill();
    const write = () => outcomeOf(a.client.put('runs', randomBytes(100).toString('hex'), randomBytes(3_000)));
    await expect.poll(write, patience).toContain('The disk of PostgreSQL');
    const { message } = await remedyByHand('catalog.disk_full', b.directory, () => disk.empty());
    expect(message).toContain('PostgreSQL');
    expect(await write()).toBe('done');
  },
);
