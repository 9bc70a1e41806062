/** An operator has configured a place that does not hold this store's current backups. */
import { mkdir, rename, writeFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { untilReported } from '../../support/advice.ts';
import { failure, startWithBackups } from './support.ts';

type Store = Awaited<ReturnType<typeof startWithBackups>>;

async function urlIn({ client, site, path }: Store): Promise<string> {
  const { accessKeyId, secretAccessKey } = await client.config.credentials();
  await writeFile(path('credentials'), `aws_access_key_id=${accessKeyId}\naws_secret_access_key=${secretAccessKey}`);
  return `s3://models/backups?endpoint=${(await site.admin.status()).endpoint}&credentials=${path('credentials')}`;
}

async function adviceOf({ site, run }: Store): Promise<string[]> {
  await run('create');
  const { commands } = await untilReported('backup.failed', site.directory);
  return commands.map(({ line }) => line.replace('copyset backup ', ''));
}

test('a store does not back up into its own bucket', async () => {
  const store = await startWithBackups();
  expect(await store.run('create', await urlIn(store))).toMatchObject(failure('bucket models of this store'));
});

test('only a store that has the newest snapshot is advised to adopt the backups', async () => {
  const [host, lost, next] = await Promise.all([startWithBackups(), startWithBackups(), startWithBackups()]);
  const backupUrl = await urlIn(host);
  for (const { site } of [lost, next]) {
    await site.stop();
    await site.start({ backupUrl, backupKeyFile: host.path('key'), backupSchedule: 'off', drillSchedule: 'off' });
  }
  await lost.create();
  expect(await adviceOf(next)).toEqual([`restore '${backupUrl}'`, 'create']);
  await next.site.client().deleteBucket({ Bucket: 'models' });
  await next.run('restore', backupUrl);
  expect(await adviceOf(next)).toEqual(['create --adopt --force']);
  await lost.create();
  expect(await adviceOf(next)).toEqual(['create', 'ls']);
  await next.run('create', '--adopt', '--force');
  expect(await adviceOf(lost)).toEqual(['create', 'ls']);
});

test('a restore does not fall back to an older snapshot if the last one is in another directory', async () => {
  const { url, path, run, create } = await startWithBackups();
  const old = await create();
  await rename(url, path('first'));
  await mkdir(url);
  await run('create', '--adopt');
  await rename(url, path('second'));
  await rename(path('first'), url);
  expect(await run('restore', url, 's3://models', '--into', 'copy')).toMatchObject(failure(`--at ${old}`));
  expect((await run('restore', url, 's3://models', '--into', 'copy', '--at', old)).code).toBe(0);
});
