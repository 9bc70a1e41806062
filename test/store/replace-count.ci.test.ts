/** The last report of a replacement. */
import { randomBytes } from 'node:crypto';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { TestSite } from '../support/joined-sites.ts';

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
