/** A site of three nodes works with a site on one machine, and with an edge. */
import { randomBytes } from 'node:crypto';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import type { AdminClient } from '../../../src/clients/admin/client.ts';
import { patiently } from '../../store/cluster/machines/site.ts';
import { S3Client } from '../../support/client.ts';
import { joinGroup } from '../../support/linked-sites.ts';
import { type Site, type SiteNode, startEdge, startSite } from '../../support/machine-sites.ts';
import { untilSafe } from '../../support/until-safe.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';

const network = new VirtualNetwork();
let a: SiteNode;
let b: Site;

beforeAll(async () => {
  const single = await startSite(network, { name: 'a' });
  [a] = single.nodes;
  b = await startSite(network, { name: 'b', catalog: 'etcd', nodes: 3 });
  await joinGroup(single, b);
  await untilSafe(b);
});
afterAll(() => network[Symbol.asyncDispose]());

test('any node undoes deletes, and kept versions are no differences', async () => {
  const bucket = 'runs';
  const [first, second, third] = b.nodes as [SiteNode, SiteNode, SiteNode];
  const atA = a.client;
  const inB = b.nodes.map(({ client }) => client);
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
  const clients = b.nodes.map(({ client }) => client);
  await a.client.createBucket('from-a');
  await a.admin.replicateBucket({ bucket: 'from-a', sites: ['b'] });
  await b.nodes[0].client.createBucket('from-b');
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
    await node.machine.killPrograms();
    const write = () => a.client.put('from-b', 'key', Buffer.from(node.machine.name));
    await expect.poll(write, patiently).toBeDefined();
    await expect
      .poll(async () => String((await a.client.get('from-b', 'key'))?.body), patiently)
      .toBe(node.machine.name);
    await node.start();
    await untilSafe(b);
  }
});

test('an edge follows the site while each of its nodes is killed', async () => {
  const [{ client, admin }] = b.nodes;
  await client.createBucket('models');
  const grant = await admin.addEdge({ name: 'far', buckets: ['models'] });
  expect(grant.addresses).toHaveLength(3);
  const edge = await startEdge(await network.add('far'), grant.token);
  using reader = new S3Client({ ...edge.target, ...grant });
  for (const node of b.nodes) {
    await node.machine.killPrograms();
    const body = randomBytes(100_000);
    await expect.poll(() => edge.client.put('models', 'key', body), patiently).toBeDefined();
    await expect.poll(async () => (await reader.get('models', 'key'))?.body.equals(body), patiently).toBe(true);
    await node.start();
    await untilSafe(b);
  }
  expect((await b.nodes[2]?.admin.status({}))?.edges).toMatchObject([{ name: 'far', state: 'connected' }]);
});
