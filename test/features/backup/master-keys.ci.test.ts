/** Backups whose master key has been retired or lost, and what a restore says about keys and settings. */
import { copyFile, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { remedyByHand, untilReported } from '../../support/advice.ts';
import { issueCodesIn } from '../../support/exported-issues.ts';
import { runCommand, runHere, runWithText } from '../../support/run-command.ts';
import { failure, startWithBackups } from './support.ts';

const object = { Bucket: 'models', Key: 'secret' };

/** The snapshot `before` needs the key `old`, and the store no longer does. */
async function rotatedStore() {
  const store = await startWithBackups();
  const { site, client, dir, path } = store;
  const put = (Body: string) => client.putObject({ ...object, Body, ServerSideEncryption: 'AES256' });
  await put('saved');
  const before = await store.create();
  const keyFile = join(site.directory, 'master-key');
  await copyFile(keyFile, path('before'));
  const old = (await site.admin.status()).encryption?.currentKey ?? '';
  await runCommand(['encryption', 'rotate', ...dir]);
  await copyFile(keyFile, path('both'));
  const rewrap = await runWithText(['encryption', 'rewrap', ...dir]);
  return {
    ...store,
    before,
    old,
    rewrap,
    keyFile,
    read: async () => (await client.getObject(object)).Body?.transformToString(),
    retire: async () => writeFile(keyFile, (await readFile(keyFile, 'utf8')).replace(/^old .*\n/m, '')),
  };
}

test('commands and status name the old key for as long as a snapshot needs it', async () => {
  const { site, dir, url, from, run, create, before, old, rewrap } = await rotatedStore();
  const needs = `The backups in ${url} need master key ${old}.`;
  expect(rewrap.err).toContain(needs);
  expect((await runWithText(['encryption', 'ls', ...dir])).err).toContain(needs);
  const { currentKey } = (await site.admin.status()).encryption ?? {};
  // The second of these increments contains no record of the object.
  for (let count = 0; count < 2; count++) await create();
  expect((await run('ls')).lines.map(({ neededKeys }) => neededKeys)).toEqual([[old], [currentKey], [currentKey]]);
  await run('prune');
  expect((await runWithText(['status', ...dir])).out).toMatch(new RegExp(`they need .*master key ${old}`));
  await run('rm', ...from, before, '--force');
  await run('prune');
  expect((await site.admin.status()).backups?.neededKeys).toEqual([currentKey]);
});

test('status, the metric and verify report a retired key that a backup needs', async () => {
  const { site, from, path, run, metrics, keyFile, old, retire } = await rotatedStore();
  await retire();
  const lacking = failure(`1 object cannot be decrypted without master key ${old}`);
  expect(await run('verify')).toMatchObject(lacking);
  expect(await run('verify', ...from, '--master-key-file', keyFile)).toMatchObject(lacking);
  expect((await run('verify', ...from, '--master-key-file', path('both'))).code).toBe(0);
  expect((await run('verify', '--master-key-file', path('both'))).code).toBe(2);
  expect((await runWithText(['backup', 'verify', ...from])).out).toMatch(new RegExp(`${old}.\n.*were not tried`));
  expect(issueCodesIn(await metrics())).toContain('backup.key_missing');
  await remedyByHand('backup.key_missing', site.directory, () => copyFile(path('both'), keyFile));
  expect((await run('verify')).code).toBe(0);
});

test('the restore of a bucket fails if the server cannot decrypt its objects', async () => {
  const { url, run, old, retire } = await rotatedStore();
  await retire();
  const restored = await run('restore', url, 's3://models', '--into', 'copy');
  expect(restored).toMatchObject(failure(`cannot be read without master key ${old}`));
});

test('a restore brings back an object whose newer key is lost', async () => {
  const { site, dir, url, path, run, read, keyFile } = await rotatedStore();
  await copyFile(path('before'), keyFile);
  await untilReported('encryption.key_missing', site.directory);
  await expect(read()).rejects.toMatchObject({ name: 'ServiceUnavailable' });
  expect((await run('restore', url, 's3://models', '--into', 'copy')).code).toBe(0);
  expect((await runCommand(['sync', '--force', 's3://copy', 's3://models', ...dir])).code).toBe(0);
  expect(await read()).toBe('saved');
});

test('a whole restore names the missing key and the disabled rules', async () => {
  const { site, client, from, path, create, keyFile } = await rotatedStore();
  const Rules = [{ ID: 'old', Status: 'Enabled' as const, Filter: {}, Expiration: { Days: 30 } }];
  await client.putBucketLifecycleConfiguration({ Bucket: 'models', LifecycleConfiguration: { Rules } });
  await runHere('checkpoint', 'rule', 's3://models/*/', '--keep', '2', '--yes', '--dir', site.directory);
  await create();
  const restore = (...flags: readonly string[]) =>
    runWithText(['backup', 'restore', ...from, '--volumes', '1', ...flags]);
  const { currentKey } = (await site.admin.status()).encryption ?? {};
  const { code, out } = await restore('--dir', path('new'));
  expect(code).toBe(0);
  expect(out).toContain(`1 encrypted object cannot be read until the server has master key ${currentKey}`);
  expect(out).toContain('The lifecycle rules of bucket models are disabled');
  expect(out).toContain('The checkpoint rules of bucket models have no --keep');
  const withKey = await restore('--dir', path('other'), '--master-key-file', keyFile);
  expect(withKey.out).not.toContain('cannot be read');
  expect(withKey.out).toContain(`--master-key-file ${keyFile}`);
});
