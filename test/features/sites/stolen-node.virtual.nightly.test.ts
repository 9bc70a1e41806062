/** The guide for a theft, followed in a site of nodes and a site on one machine, which form a group. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { findRoute } from '../../../src/features/sites/group/pair-keys.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { readDataKey } from '../../../src/store/access/data-key.ts';
import { readSiteState } from '../../../src/store/catalog/nodes.ts';
import { nodeSecretOf } from '../../../src/store/cluster/cluster-secret.ts';
import type { Kv } from '../../../src/store/kv/kv.ts';
import { tlsClient } from '../../../src/store/rpc/handshake.ts';
import { openCatalogAt } from '../../../src/store/startup/catalog/catalog-url.ts';
import { startEtcd } from '../../../tools/engines/etcd.ts';
import { type ServedNode, ServedSite } from '../../store/cluster/served-site.ts';
import { remedyByHand } from '../../support/advice.ts';
import { refusal, S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { runCommand, runHere } from '../../support/run-command.ts';
import { connectsAs, stealSecrets } from '../../support/stolen-secrets.ts';

const waiting = { timeout: 60_000, interval: 200 };
const allow = (Action: string) => JSON.stringify({ Statement: { Effect: 'Allow', Action, Resource: '*' } });

/** Whether the node port accepts this secret. */
async function opensNodePort(kv: Kv, node: string, secret: Uint8Array): Promise<boolean> {
  const { heartbeat } = (await readSiteState(kv)).nodes.find(({ name }) => name === node) ?? {};
  const [host = '', port] = heartbeat?.address?.split(':') ?? [];
  const socket = connect(Number(port), host);
  await once(socket, 'connect');
  return new Promise<boolean>((resolve) => {
    tlsClient(secret)(socket, resolve).on('error', () => resolve(false));
  }).finally(() => socket.destroy());
}

async function accepts({ endpoint }: { readonly endpoint: string }, key: AccessKey): Promise<boolean> {
  using client = new S3Client({ ...key, endpoint });
  return await client.get('models', 'weights').then(
    () => true,
    (error: unknown) => refusal(error).status !== 403,
  );
}

/** East has three nodes, and is the home of the group and of a bucket. West is a single server. */
async function startGroup(stack: AsyncDisposableStack) {
  const catalog = `etcd://${stack.adopt(await startEtcd(), (etcd) => etcd.stop()).endpoint}/east`;
  const site = stack.use(await ServedSite.create(catalog));
  const kv = stack.adopt(await openCatalogAt(catalog), (each) => each.close());
  const westDirectory = join(site.folder, 'west');
  const start = (name: string, choices = {}) =>
    site.start(name, { args: ['--volumes', name === 'stolen' ? '0' : '1', '--replicas', '2'], ...choices });
  const [a, b] = await Promise.all([start('a'), start('b')]);
  const lost = await start('stolen');
  const west = stack.use(await startDev(westDirectory));
  const admin = connectAdmin(a.directory);
  const { invitation } = await admin.inviteSite({ name: 'west', as: 'east' });
  await connectAdmin(westDirectory).joinSite({ invitation });
  const ann = await admin.createKey({ name: 'ann', policy: allow('s3:*') });
  const boss = await admin.createKey({ name: 'boss', policy: allow('admin:*') });
  await a.client.createBucket('models');
  await a.client.put('models', 'weights', randomBytes(100_000));
  await admin.replicateBucket({ bucket: 'models', sites: ['east', 'west'] });
  return { site, kv, start, a, b, lost, west, westDirectory, admin, ann, boss };
}

test("a removed node's secrets open nothing after the root key is replaced", async () => {
  await using stack = new AsyncDisposableStack();
  const group = await startGroup(stack);
  const { site, kv, start, lost, westDirectory, admin, ann, boss } = group;
  let { a, b, west } = group;
  const [oldRoot, secret] = [site.key, randomBytes(20).toString('hex')];
  const newRoot = { ...oldRoot, secretAccessKey: secret };

  const stolen = await stealSecrets(kv, oldRoot.secretAccessKey);
  const toWest = stolen.group && findRoute(stolen.group, 'west');
  const opensNode = (node: ServedNode) => opensNodePort(kv, node.name, nodeSecretOf(stolen.dataKey));
  await lost.stop();

  const file = join(site.folder, 'new-secret');
  await writeFile(file, secret);
  const replace = async (directory: string) =>
    (await runCommand(['key', 'replace-root', '--root-secret-key-file', file, '--dir', directory])).last;
  const announced = { needsRestart: true, isSaved: false, adminKeys: [{ name: 'boss' }], otherSites: ['west'] };
  for (const node of [a, b]) expect(await replace(node.directory)).toMatchObject(announced);
  expect(JSON.stringify((await a.status()).problems)).toContain('still accepts the old one');
  await expect
    .poll(async () => (await runHere('node', 'forget', 'stolen', '--dir', a.directory)).err, waiting)
    .toBe('');
  expect([await opensNode(a), await connectsAs(toWest)], 'removal alone stops no thief').toEqual([true, true]);

  // A node with the new root key would give it to the stolen administrator key, for example in a backup.
  await a.stop();
  const early = await site.launch('a', { args: ['--volumes', '1', '--replicas', '2'], secret });
  await expect.poll(() => early.err, waiting).toContain('while these nodes run with the old one: b.');
  expect(await early.ended).not.toBe(0);
  a = await start('a');
  await remedyByHand('root_key.not_replaced', a.directory, async () => {
    await Promise.all([a.stop(), b.stop('SIGKILL')]);
    [a, b] = await Promise.all([start('a', { secret }), start('b', { secret })]);
  });

  expect(await replace(westDirectory)).toMatchObject({ needsRestart: true, isSaved: true });
  await west.end();
  west = stack.use(await startDev(westDirectory));
  for (const directory of [a.directory, westDirectory])
    expect(await replace(directory)).toMatchObject({ needsRestart: false });

  expect([await opensNode(a), await opensNode(b), await connectsAs(toWest)]).toEqual([false, false, false]);
  expect(await readDataKey(kv, oldRoot.secretAccessKey)).toBeUndefined();
  const again = await site.launch('stolen', { args: ['--volumes', '0'] });
  expect(await again.ended).not.toBe(0);
  expect(again.err).toContain('runs with another root key');

  // This write is forwarded to east, is copied between its nodes, and is replicated back.
  const body = randomBytes(100_000);
  using client = new S3Client({ ...newRoot, endpoint: west.ready.endpoint });
  await expect.poll(() => client.put('models', 'later', body), waiting).toBeDefined();
  for (const reader of [client, a.client, b.client])
    await expect.poll(async () => (await reader.get('models', 'later'))?.body.equals(body), waiting).toBe(true);
  for (const server of [a, b, west.ready]) {
    const answers = await Promise.all([newRoot, ann, oldRoot, boss].map((key) => accepts(server, key)));
    expect(answers).toEqual([true, true, false, false]);
  }
  expect((await admin.listKeys({})).find(({ name }) => name === 'boss')).toMatchObject({ state: 'disabled' });
  for (const server of [a, west]) await expect.poll(async () => (await server.status()).problems, waiting).toEqual([]);
});
