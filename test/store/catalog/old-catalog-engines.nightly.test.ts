import { join } from 'node:path';
import { expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { installIfPossible } from '../../../tools/engines/debian.ts';
import { startEtcd, whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { startLocalPostgres } from '../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { type ServedNode, ServedSite } from '../cluster/served-site.ts';
import { countCopies, dumpPostgres, eagerCollection, expectObjects, put, run } from './old-catalog.ts';

const missing = whyNoPostgres() ?? whyNoEtcd() ?? installIfPossible('etcdctl', 'etcd-client');
const skipped = missing === undefined ? '' : `, skipped: ${missing}`;
const databaseTest = test.skipIf(missing !== undefined);

const isOld = async (node: ServedNode) => (await node.status()).oldCatalog !== undefined;

databaseTest(`three nodes notice that PostgreSQL is restored while they run${skipped}`, async () => {
  await using stack = new AsyncDisposableStack();
  const site = stack.use(await ServedSite.create(''));
  const postgres = await startLocalPostgres({ directory: join(site.folder, 'postgres'), settings: ['fsync=off'] });
  stack.defer(() => postgres.stop());
  const start = (name: string) => site.start(name, { catalog: postgres.url, args: eagerCollection });
  const nodes = [await start('a'), await start('b'), await start('c')] as const;
  const [a, b, c] = nodes;
  await a.client.createBucket('models');
  await expect.poll(async () => (await a.status()).isRebalancing, { timeout: 60_000 }).toBe(false);
  await put(a, 'early');
  const restoreOld = await dumpPostgres(postgres.url, join(site.folder, 'a'));
  await put(b, 'later');
  const restoreCurrent = await dumpPostgres(postgres.url, join(site.folder, 'b'));
  await restoreOld(postgres.url);
  for (const node of nodes) await expect.poll(() => isOld(node)).toBe(true);
  await put(c, 'between');
  await Array.fromAsync(connectAdmin(a.directory).scrub({}));
  await restoreCurrent(postgres.url);
  await expectObjects(c, ['early', 'later']);
});

databaseTest(`a node notices a snapshot of etcd that was taken just before its last write${skipped}`, async () => {
  await using stack = new AsyncDisposableStack();
  const site = stack.use(await ServedSite.create(''));
  const etcd = await startEtcd();
  stack.defer(() => etcd.stop());
  const start = () => site.start('node', { catalog: `etcd://${etcd.endpoint}/copyset`, args: eagerCollection });
  const [snapshot, restored] = [join(site.folder, 'snapshot'), join(site.folder, 'restored')];
  let node = await start();
  await node.client.createBucket('models');
  await put(node, 'early');
  await run('etcdctl', ['--endpoints', etcd.endpoint, 'snapshot', 'save', snapshot]);
  await put(node, 'later');
  await expectObjects(node, ['early', 'later']);
  await node.status();
  await node.stop('SIGKILL');

  await run('etcdutl', ['snapshot', 'restore', snapshot, '--data-dir', restored]);
  await etcd.restart(`--data-dir=${restored}`);
  node = await start();
  expect(await isOld(node)).toBe(true);
  await put(node, 'between');
  expect(await countCopies(node)).toBe(9);
  await node.stop('SIGKILL');

  await etcd.restart('--log-level=info');
  node = await start();
  expect(await isOld(node)).toBe(false);
  await expect.poll(() => countCopies(node)).toBe(6);
  await expectObjects(node, ['early', 'later']);
});
