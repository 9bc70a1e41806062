/** Backups of a bucket in which two sites accept writes. */
import { expect, test } from 'vitest';
import { S3Client } from '../../support/client.ts';
import { startJoinedSites, type TestSite } from '../../support/joined-sites.ts';
import { backup, backupFolder } from './support.ts';

const patiently = { timeout: 30_000, interval: 50 };

test('a conflict returns as it was', async () => {
  const { from } = await backupFolder();
  await using sites = await startJoinedSites(['a', 'b'], { volumes: 1 });
  const { a, b } = sites;
  await using clients = new AsyncDisposableStack();
  const s3 = ({ server }: TestSite) => clients.use(new S3Client({ ...server.credentials, endpoint: server.endpoint }));
  await s3(a).createBucket('runs');
  await a.admin.replicateBucket({ bucket: 'runs', sites: ['b'], isMultiPrimary: true });
  await expect.poll(async () => (await b.admin.listReplication())[0]?.writers, patiently).toHaveLength(2);
  await b.stop();
  await s3(a).put('runs', 'key', Buffer.from('loser'));
  await a.stop();
  await b.start();
  await s3(b).put('runs', 'key', Buffer.from('winner'));
  await a.start();
  const [client, dir] = [s3(b), ['--dir', b.directory]];
  await expect.poll(() => client.listVersions('runs'), patiently).toHaveLength(2);
  await backup('create', ...from, ...dir);

  const { warnings } = await backup('restore', ...from, 's3://runs', '--into', 'copy', ...dir);
  expect(warnings).toEqual([expect.stringContaining('No other site has a replica of bucket copy')]);
  expect(await client.listVersions('copy')).toEqual(await client.listVersions('runs'));
  await client.put('copy', 'key', Buffer.from('later'));
  expect((await client.listVersions('copy')).slice(1)).toEqual((await client.listVersions('runs')).slice(1));
});
