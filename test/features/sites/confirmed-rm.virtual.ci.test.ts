import { expect, test } from 'vitest';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { runWithText } from '../../support/run-command.ts';

test('a confirmed `rm -r` works in a multi-primary bucket while its home is down', async () => {
  await using sites = await startJoinedSites(['a', 'b']);
  const { a, b } = sites;
  const Bucket = 'runs';
  const put = (Key: string) => b.client().putObject({ Bucket, Key, Body: 'data' });
  await a.client().createBucket({ Bucket });
  await a.admin.replicateBucket({ bucket: Bucket, sites: ['a', 'b'], isMultiPrimary: true });
  const writers = async () => (await b.admin.status()).replication?.[0]?.writers;
  await expect.poll(writers, { timeout: 30_000 }).toHaveLength(2);
  await a.stop();
  await put('old');
  const shell = { AWS_ACCESS_KEY_ID: undefined, AWS_SECRET_ACCESS_KEY: undefined, COPYSET_DIR: b.directory };
  const { err } = await runWithText(['rm', '-r', 's3://runs'], shell, true, () => put('new').then(() => 'y'));
  expect(err).toContain('Kept 1 object');
  expect((await b.client().listObjectsV2({ Bucket })).Contents).toMatchObject([{ Key: 'new' }]);
});
