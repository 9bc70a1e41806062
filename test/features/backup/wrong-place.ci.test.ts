/** An operator has configured a place that does not hold this store's current backups. */

import { mkdir, rename, symlink, writeFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import type { Repository } from '../../../src/features/backup/repository.ts';
import { checkRepository } from '../../../src/features/backup/service/check-repository.ts';
import { MemoryDisk } from '../../../src/store/disk/memory/memory-disk.ts';
import { Backups } from './in-memory.ts';
import { failure, startWithBackups } from './support.ts';

type Store = Awaited<ReturnType<typeof startWithBackups>>;

async function urlIn({ client, site, path }: Store): Promise<string> {
  const { accessKeyId, secretAccessKey } = await client.config.credentials();
  await writeFile(path('credentials'), `aws_access_key_id=${accessKeyId}\naws_secret_access_key=${secretAccessKey}`);
  return `s3://models/backups?endpoint=${(await site.admin.status()).endpoint}&credentials=${path('credentials')}`;
}

test('a store does not back up into its own bucket', async () => {
  const store = await startWithBackups();
  expect(await store.run('create', await urlIn(store))).toMatchObject(failure('bucket models of this store'));
});

test('a node finds out that it lacks the repository, or has another key', async () => {
  const backups = await Backups.start();
  const { id } = await backups.backUp();
  const check = (repository: Repository) => checkRepository(repository, backups.source.kv, {});
  expect(await check(backups.open())).toBe(id);
  await expect(check(backups.open({ key: 'x'.repeat(40) }))).rejects.toThrow('another key');
  backups.disk = new MemoryDisk();
  await expect(check(backups.open())).rejects.toThrow('does not have the repository');
});

test('a restore does not fall back to an older snapshot if the last one is in another directory', async () => {
  const { url, path, run, create } = await startWithBackups();
  const old = await create();
  await rename(url, path('first'));
  await mkdir(url);
  expect(await run('create')).toMatchObject(failure('--new-repository'));
  await run('create', '--new-repository');
  await rename(url, path('second'));
  await rename(path('first'), url);
  expect(await run('restore', url, 's3://models', '--into', 'copy')).toMatchObject(failure("not this store's"));
  expect((await run('restore', url, 's3://models', '--into', 'copy', '--at', old)).code).toBe(0);
});

test("the root key cannot turn the backups' credentials or key against them", async () => {
  const [host, store] = await Promise.all([startWithBackups(), startWithBackups()]);
  const backupUrl = await urlIn(host);
  await store.site.stop();
  await store.site.start({ backupUrl, backupKeyFile: store.path('key'), backupSchedule: 'off', drillSchedule: 'off' });
  const { admin: url = '' } = await store.site.admin.status({});
  const admin = connectAdmin({ url, credentials: store.site.server.credentials });
  const relay = `s3://other/place?endpoint=http://127.0.0.1:9&credentials=${host.path('credentials')}`;
  const refusal = 'is not in the allowed-directories';
  await expect(admin.addTarget({ name: 'thief', bucket: 'models', url: relay })).rejects.toThrow(refusal);
  await expect(admin.addVolume({ path: relay, force: true })).rejects.toThrow(refusal);
  await expect(admin.listBackups({ url: relay })).rejects.toThrow(refusal);
  expect(await admin.listBackups({ url: backupUrl })).toMatchObject({ snapshots: [] });
  expect((await store.run('prune', store.url)).err).toContain('give --backup-key-file');
});

test('a target cannot reach the backups through a link and its parent', async () => {
  const { site, path } = await startWithBackups();
  await symlink('/usr/bin', path('link'));
  await symlink(path('backups'), path('alias'));
  const target = { name: 'thief', bucket: 'models', url: `${path('link')}/../alias`, overwrites: true };
  await expect(site.admin.addTarget(target)).rejects.toThrow('keeps its own files');
});
