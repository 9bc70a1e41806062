/** The last report of a replacement. */
import { randomBytes } from 'node:crypto';
import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { TestSite } from '../../support/joined-sites.ts';

test('the replacement of a volume names it, and counts the blocks that the new one gets', async () => {
  await using site = await TestSite.start('a', { volumes: 3, replicas: 3 });
  await site.admin.createBucket({ bucket: 'runs' });
  for (const Key of 'abcdef') await site.client().putObject({ Bucket: 'runs', Key, Body: randomBytes(100_000) });
  const { id = '' } = (await site.admin.status()).volumes.find(({ name }) => name === 'v2') ?? {};
  const path = join(site.directory, '..', 'new');
  await mkdir(path);
  await site.stop();
  await site.start({ allowedDirectories: [path] });
  const reports = await Array.fromAsync(site.admin.replaceVolume({ volume: id, path }));
  expect(reports.at(-1)).toMatchObject({ state: 'done', volumeName: 'v2', done: 6 });
});

test('the replacement of a lost volume ends only when the new one has the copies that were missing', async () => {
  await using site = await TestSite.start('a', { volumes: 3, replicas: 3, lostAfterMs: 0, repairRate: 2 ** 20 });
  await site.admin.createBucket({ bucket: 'runs' });
  for (const Key of 'abcdef') await site.client().putObject({ Bucket: 'runs', Key, Body: randomBytes(2 ** 20) });
  const { id = '', path = '' } = (await site.admin.status()).volumes.find(({ name }) => name === 'v2') ?? {};
  await rm(path, { recursive: true });
  const isLost = async () => (await site.admin.status()).volumes.some((each) => each.isLost);
  await expect.poll(isLost, { timeout: 60_000 }).toBe(true);
  await Array.fromAsync(site.admin.retireVolume({ volume: id, force: true }));
  const reports = await Array.fromAsync(site.admin.replaceVolume({ volume: id }));
  expect(reports.at(-1)).toMatchObject({ state: 'done', done: 6 });
  expect(await site.admin.status()).toMatchObject({ underReplicatedBlocks: 0 });
});
