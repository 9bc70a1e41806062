/** Destroys all local disks of a store whose data is in a real HDFS, and restores its catalog from there. */
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { readSiteState } from '../../../src/store/catalog/nodes.ts';
import { openCatalogAt } from '../../../src/store/startup/catalog/catalog-url.ts';
import { startHdfs, whyNoHdfs } from '../../../tools/engines/hdfs.ts';
import { startLocalPostgres } from '../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { followAdvice } from '../../support/advice.ts';
import { S3Client } from '../../support/client.ts';
import { copyset, startDev } from '../../support/dev-process.ts';
import { eagerCollection, expectObjects, put } from '../catalog/old-catalog.ts';
import { type ServedNode, ServedSite } from '../cluster/served-site.ts';

const missing = (await whyNoHdfs()) ?? whyNoPostgres();
const skipped = missing === undefined ? '' : `, skipped: ${missing}`;
const patiently = { timeout: 120_000, interval: 1_000 };

/** Waits until the copy has everything that was written before. */
async function waitForCopy(node: ServedNode): Promise<void> {
  const markedMs = Date.now() + 2_000;
  const currentAtMs = async () => {
    const askedMs = Date.now();
    const [copy] = (await node.status()).catalogCopies ?? [];
    return copy?.exists === true ? askedMs - copy.ageMs : 0;
  };
  await expect.poll(currentAtMs, patiently).toBeGreaterThan(markedMs);
}

test.skipIf(missing !== undefined)(`a store in HDFS survives the loss of all local disks${skipped}`, async () => {
  await using stack = new AsyncDisposableStack();
  const hdfs = stack.adopt(await startHdfs({ dataNodes: 1 }), (started) => started.stop());
  const site = stack.use(await ServedSite.create('postgres'));
  const url = `hdfs://${hdfs.nameNodes.join()}/volume?user=copyset&replication=1`;
  const args = ['--volumes', url, '--catalog-copy-period', '2s', ...eagerCollection];
  const restore = (name: string, secret: string, ...more: readonly string[]) => {
    const key = ['--root-access-key-id', site.key.accessKeyId, '--root-secret-key-file', join(site.folder, secret)];
    return copyset('catalog', 'restore', url, '--dir', join(site.folder, name), ...key, ...more);
  };
  const startDatabase = async (name: string) =>
    stack.adopt(await startLocalPostgres({ directory: join(site.folder, name) }), (started) => started.stop());
  const lost = await startLocalPostgres({ directory: join(site.folder, 'lost') });
  let node = await site.start('first', { args, catalog: lost.url });
  try {
    await node.client.createBucket('models');
    for (const key of ['a', 'b']) await put(node, key);
    await waitForCopy(node);
    await node.client.delete('models', 'a');
    await put(node, 'c');
    await waitForCopy(node);
    await node.stop('SIGKILL');
  } finally {
    await lost.stop();
  }
  for (const name of ['first', 'lost']) await rm(join(site.folder, name), { recursive: true });

  await writeFile(join(site.folder, 'wrong'), 'another-root-key');
  expect((await restore('second', 'wrong')).err).toContain('no copy of the catalog for this root key');
  const { url: catalog } = await startDatabase('new');
  expect(await restore('second', 'first-secret', '--catalog', catalog)).toMatchObject({ code: 0, err: '' });
  expect((await restore('second', 'first-secret', '--catalog', catalog)).err).toContain('already has the catalog');
  node = await site.start('second', { args, catalog });
  await followAdvice('volume.withheld', node.directory);
  await expect.poll(async () => (await node.status()).lost?.objects, patiently).toBe(0);
  await expectObjects(node, ['b', 'c']);
  expect((await node.status()).oldCatalog).toBeDefined();
  const kv = stack.adopt(await openCatalogAt(catalog), (opened) => opened.close());
  expect((await readSiteState(kv)).nodes[0]?.lease.token).toBeGreaterThan(2 ** 32);
  await connectAdmin(node.directory).acceptOldCatalog({});
  await put(node, 'd');
  await waitForCopy(node);
  await node.stop();

  const inSqlite = await restore('third', 'first-secret');
  expect(inSqlite).toMatchObject({ code: 0, err: '' });
  const key = [
    '--root-access-key-id',
    site.key.accessKeyId,
    '--root-secret-key-file',
    join(site.folder, 'first-secret'),
  ];
  const dev = stack.use(await startDev(join(site.folder, 'third'), ...key));
  await followAdvice('volume.withheld', join(site.folder, 'third'));
  using client = new S3Client(dev.ready);
  await client.put('models', 'e', Buffer.from('new'));
  for (const name of ['b', 'c', 'd']) expect((await client.get('models', name))?.body.toString()).toContain(name);
  await connectAdmin(join(site.folder, 'third')).addVolume({ path: JSON.parse(inSqlite.out).newDisk });
});
