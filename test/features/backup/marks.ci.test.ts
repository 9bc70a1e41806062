/** What stays visible of a restore from a damaged backup. */
import { randomBytes } from 'node:crypto';
import { rename } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { followAdvice } from '../../support/advice.ts';
import { failure, startWithBackups } from './support.ts';

test('a bucket stays marked until that is accepted, and a snapshot until a full check passes', async () => {
  const { site, client, url, run, create } = await startWithBackups();
  await client.putObject({ Bucket: 'models', Key: 'weights', Body: randomBytes(100_000) });
  const snapshot = await create();
  expect(await site.admin.listSnapshotBuckets({ snapshot })).toEqual(['models']);
  await client.deleteObject({ Bucket: 'models', Key: 'weights' });
  await rename(join(url, 'packs'), join(url, '..', 'away'));
  await site.stop();
  await site.start();

  expect(await run('restore', url, 's3://models', '--into', 'copy')).toMatchObject(failure('lacks 1 object'));
  await site.stop();
  await site.start();
  const marks = async () => (await site.admin.listBuckets({})).map(({ incompleteRestore }) => incompleteRestore);
  expect(await marks()).toEqual([{ snapshot: expect.stringContaining(snapshot), missingVersions: 1 }, undefined]);
  expect((await site.admin.listBackups({})).snapshots).toMatchObject([{ isDamaged: true }]);

  await followAdvice('backup.restore_incomplete', site.directory);
  expect(await marks()).toEqual([undefined, undefined]);

  await rename(join(url, '..', 'away'), join(url, 'packs'));
  await run('verify', '--read-percent', '0');
  expect((await site.admin.listBackups({})).snapshots).toMatchObject([{ isDamaged: true }]);
  await run('verify');
  expect((await site.admin.listBackups({})).snapshots[0]?.isDamaged).toBeUndefined();
});

test('a restore that is refused has not begun its work, and names the problem apart from the advice', async () => {
  const { site, create } = await startWithBackups();
  const reports = await Array.fromAsync(site.admin.restoreBackup({ snapshot: await create(), bucket: 'models' }));
  expect(reports.every(({ isPreparing }) => isPreparing)).toBe(true);
  expect(reports.at(-1)?.errorParts).toEqual({
    problem: 'Bucket models exists, and a restore only fills a new bucket',
    advice: expect.stringContaining('--into'),
  });
});

test('a restore of a marked bucket fails too, and blames the snapshot that was damaged', async () => {
  const { site, client, url, run, create } = await startWithBackups();
  await client.putObject({ Bucket: 'models', Key: 'weights', Body: randomBytes(100_000) });
  const damaged = await create();
  await client.deleteObject({ Bucket: 'models', Key: 'weights' });
  await rename(join(url, 'packs'), join(url, '..', 'away'));
  await site.stop();
  await site.start();
  await run('restore', url, 's3://models', '--into', 'copy');
  await create();
  expect(await run('restore', url, 's3://copy', '--into', 'second')).toMatchObject(failure('with all its objects'));
  const [second] = await site.admin.listBuckets({ prefix: 'second' });
  expect(second?.incompleteRestore).toEqual({ snapshot: expect.stringContaining(damaged) });
});
