/**
 * A site whose three nodes are separate processes joins a site on one machine. The later tests use the group that the
 * first one forms.
 */
import { randomBytes } from 'node:crypto';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import type { AdminClient } from '../../../src/clients/admin/client.ts';
import { S3Client } from '../../support/client.ts';
import { type DevSite, patiently, startDevSite } from '../../support/dev-site.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { ask } from './raw-site.ts';

const running = new AsyncDisposableStack();
let a: TestSite;
let b: DevSite;

beforeAll(async () => {
  a = running.use(await TestSite.start('a', { volumes: 1, keepDeletedMs: 0, collectPeriodMs: 1_000 }));
  b = running.use(await startDevSite('--keep-deleted', '0ms', '--collect-period', '1s'));
}, 180_000);
afterAll(() => running.disposeAsync());

test("all nodes switch to the group's root key, even one that was down", async () => {
  const [first, second, third] = b.nodes;
  await third.kill('SIGTERM');
  await second.admin.joinSite({ invitation: (await a.admin.inviteSite({ name: 'b', as: 'a' })).invitation });
  for (const node of [first, second]) await node.clientWith(a.server.credentials).createBucket(`at-${node.name}`);
  await expect(first.s3.createBucket('with-old-key')).rejects.toThrow();

  await b.restartNodes();
  await third.clientWith(a.server.credentials).createBucket('after-restart');
  await expect.poll(async () => (await a.admin.listSites()).sites[1]?.addresses, patiently).toHaveLength(3);
  await b.untilSafe();
});

test('any node undoes deletes, and kept versions are no differences', async () => {
  const bucket = 'runs';
  const [first, second, third] = b.nodes;
  const atA = running.use(new S3Client({ ...a.server.credentials, endpoint: a.server.endpoint }));
  const inB = b.nodes.map((node) => node.clientWith(a.server.credentials));
  const verify = async (admin: Pick<AdminClient, 'verifySites'>) =>
    (await Array.fromAsync(admin.verifySites({}))).at(-1);
  const parts = [randomBytes(5 * MiB), randomBytes(100)];
  const undo = async (admin: Pick<AdminClient, 'undoDeletes'>) => {
    const last = (await Array.fromAsync(admin.undoDeletes({ bucket, prefix: '', sinceMs: 0 }))).at(-1);
    expect(last).toMatchObject({ restored: 1, failed: 0 });
    for (const client of [atA, ...inB])
      expect((await client.get(bucket, 'model'))?.body.equals(Buffer.concat(parts))).toBe(true);
  };

  await atA.createBucket(bucket);
  await a.admin.replicateBucket({ bucket, sites: ['b'] });
  await atA.putParts(bucket, 'model', parts);
  expect(await verify(first.admin)).toMatchObject({ state: 'equal', versions: 1 });
  await atA.delete(bucket, 'model');
  expect(await verify(second.admin)).toMatchObject({ state: 'equal', versions: 0 });
  await expect.poll(async () => (await a.admin.status()).volumes[0]?.blocks, patiently).toBe(0);
  await undo(third.admin);

  await second.admin.takeOverBucket({ bucket });
  await inB[2]?.delete(bucket, 'model');
  await undo(a.admin);
  expect(await verify(a.admin)).toMatchObject({ state: 'equal', versions: 1 });
});

test('every node forwards, and every node answers forwarded requests', async () => {
  const clients = b.nodes.map((node) => node.clientWith(a.server.credentials));
  const [first] = clients as [S3Client];
  await ask(a, 'PUT /from-a');
  await a.admin.replicateBucket({ bucket: 'from-a', sites: ['b'] });
  await first.createBucket('from-b');
  await b.nodes[0].admin.replicateBucket({ bucket: 'from-b', sites: ['a'] });
  const states = async () =>
    (await a.admin.status()).replication
      ?.filter(({ bucket }) => bucket.startsWith('from-'))
      .flatMap(({ links }) => links.map(({ state }) => state));
  await expect.poll(states, patiently).toEqual(['in-sync', 'in-sync']);

  for (const [at, writer] of clients.entries()) {
    await writer.put('from-a', 'key', Buffer.from(`through node ${at}`));
    for (const reader of clients)
      expect(Buffer.from((await reader.get('from-a', 'key'))?.body ?? []).toString()).toBe(`through node ${at}`);
  }

  // Whichever node the replica is connected to, it is killed in one of these rounds.
  for (const node of b.nodes) {
    await node.kill();
    const write = async () => (await ask(a, 'PUT /from-b/key', { body: node.name })).status;
    await expect.poll(write, patiently).toBe(200);
    await expect.poll(async () => (await ask(a, 'GET /from-b/key')).text, patiently).toBe(node.name);
    await b.restartNodes();
    await b.untilSafe();
  }
});
