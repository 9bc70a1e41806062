/** A store with a real key service and a real Redis server gives away neither plaintext nor keys. */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { readChecked } from '../../../src/base/encryption/checked-text.ts';
import { deriveKey } from '../../../src/base/encryption/cipher.ts';
import { currentKey } from '../../../src/base/encryption/master-keys.ts';
import { MiB } from '../../../src/base/units.ts';
import { startServer } from '../../../src/server/library/index.ts';
import { readMasterKeys } from '../../../src/store/startup/master-key-file.ts';
import { startRedis, whyNoRedis } from '../../../tools/engines/redis.ts';
import { backup, backupFolder, failure } from '../../features/backup/support.ts';
import { startDev } from '../../support/dev-process.ts';
import { runCommand } from '../../support/run-command.ts';
import { customerKey, download, encryptByDefault, outcome, sdkFor } from '../../support/sdk-encryption.ts';
import { placesWith, readFiles, startVault, testFolder, vaultPrograms, withCanary } from './support.ts';

const programs = await vaultPrograms();
const missing = 'missing' in programs ? programs.missing : whyNoRedis();
const bin = 'bin' in programs ? programs.bin : '';
const Bucket = 'bucket';
const kms = { ServerSideEncryption: 'aws:kms', SSEKMSKeyId: 'models' } as const;

/** The policy is that of docs/operating/encryption.md. */
async function vaultWithKey(path: (name: string) => string) {
  const vault = await startVault(bin, path('.'));
  await vault.call('transit/keys/models');
  const policy = ['datakey/plaintext', 'decrypt'].map(
    (verb) => `path "transit/${verb}/mod*" { capabilities = ["update"] }`,
  );
  await vault.call('sys/policies/acl/copyset', { policy: policy.join('\n') });
  const token = (await vault.call('auth/token/create', { policies: ['copyset'] })).auth?.client_token ?? '';
  await writeFile(path('token'), `${token}\n`);
  return { ...vault, token };
}

const skipped = missing ? `, skipped: ${missing}` : '';

test.skipIf(missing)(`files, Redis, logs and metrics have no plaintext and no key${skipped}`, async () => {
  const path = await testFolder();
  const [vault, redis] = await Promise.all([vaultWithKey(path), startRedis('--rdbcompression', 'no')]);
  onTestFinished(() => redis.stop());
  await using dev = await startDev(
    path('store'),
    ...['--kms-url', vault.url, '--kms-token-file', path('token'), '--threads', '1', '--block-bytes', '1MiB'],
    ...['--cache', `redis://127.0.0.1:${redis.port}?timeout=30s`, '--log-level', 'debug', '--audit-writes', 'on'],
  );
  using s3 = sdkFor(dev.ready);
  const [secret, control, ownKey] = [withCanary(2 * MiB + 5), withCanary(40_000), randomBytes(32)];
  await s3.createBucket({ Bucket });
  await s3.putObject({ Bucket, Key: 'control', Body: control.Body });
  await download(s3, { Bucket, Key: 'control' });
  await encryptByDefault(s3, Bucket);
  for (const [name, asked] of Object.entries({ usual: {}, kms, own: customerKey(ownKey) })) {
    const key = name === 'own' ? asked : {};
    const upload = { Bucket, Key: `${name}-parts`, ...key };
    const { UploadId } = await s3.createMultipartUpload({ ...upload, ...asked });
    const { ETag } = await s3.uploadPart({ ...upload, UploadId, PartNumber: 1, Body: secret.Body });
    await s3.completeMultipartUpload({ ...upload, UploadId, MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] } });
    await s3.putObject({ Bucket, Key: `${name}-small`, Body: secret.Body.subarray(0, 40_000), ...asked });
    // Data that has just been read would be sent directly from its file.
    for (const _ of [1, 2, 3]) expect((await download(s3, upload)).equals(secret.Body)).toBe(true);
    await download(s3, { ...upload, Key: `${name}-small` });
  }
  expect(await outcome(s3.getObject({ Bucket, Key: 'usual-small', ...customerKey(ownKey) }))).toMatch(/^400/);
  expect((await runCommand(['object', 'verify', 's3://bucket/own-parts', '--dir', path('store')])).code).toBe(0);
  expect((await runCommand(['warmup', 's3://bucket/kms-parts', '--dir', path('store')])).code).toBe(0);

  await promisify(execFile)('redis-cli', ['-p', `${redis.port}`, '--rdb', path('store', 'redis.rdb')]);
  const metrics = Buffer.from(await (await fetch(`${dev.ready.metrics}/metrics`)).arrayBuffer());
  const status = Buffer.from(JSON.stringify(await dev.status()));
  const whileRunning = await readFiles(path('store'));
  await dev.end();
  const master = currentKey(await readMasterKeys(path('store', 'master-key'))).secret;
  expect((await readFile(path('store', 'redis.rdb'))).byteLength).toBeGreaterThan(2 * MiB);
  for (const files of [whileRunning, await readFiles(path('store'))]) {
    const places = { ...files, metrics, status, log: Buffer.from(dev.out + dev.err) };
    expect(placesWith(control.canary, places)).toEqual(
      expect.arrayContaining(['redis.rdb', expect.stringMatching(/^volumes/)]),
    );
    expect(placesWith(Buffer.from(master), places)).toEqual(['master-key']);
    const ringKey = Buffer.from(deriveKey(master, 'copyset key ring v1 copyset'));
    const masterBytes = Buffer.from(readChecked('copyset-master-key-', master) ?? []);
    for (const each of [secret.canary, ownKey, masterBytes, ringKey, Buffer.from(vault.token)])
      expect(placesWith(each, places)).toEqual([]);
  }
});

test.skipIf(missing)(`a key in Vault is rotated under load, retired and missed${skipped}`, async () => {
  const path = await testFolder();
  const vault = await vaultWithKey(path);
  const start = () => startServer({ directory: path('store'), kmsUrl: vault.url, kmsTokenFile: path('token') });
  const [early, late] = [
    { Bucket, Key: 'early' },
    { Bucket, Key: 'late' },
  ];
  const { Body } = withCanary(100_000);
  {
    await using server = await start();
    using s3 = sdkFor({ ...server, ...server.credentials });
    await s3.createBucket({ Bucket });
    const put = (SSEKMSKeyId: string) => outcome(s3.putObject({ ...early, Body, ...kms, SSEKMSKeyId }));
    expect([await put('modles'), await put('payroll'), await put('alias/models')]).toEqual([
      '400 KMS.NotFoundException',
      '403 AccessDenied',
      'ok',
    ]);
    await encryptByDefault(s3, Bucket, 'models');
    let isRotating = true;
    const load = (async () => {
      while (isRotating) {
        await s3.putObject({ ...late, Body });
        for (const object of [early, late]) expect((await download(s3, object)).equals(Body)).toBe(true);
      }
    })();
    await vault.call('transit/keys/models/rotate');
    const rewrapped = await Array.fromAsync(server.admin.rewrapKeys({}));
    isRotating = false;
    await load;
    expect(rewrapped.at(-1)).toMatchObject({ state: 'done' });
    await vault.call('transit/keys/models/rotate');
    await s3.putObject({ ...late, Body });
  }
  // The new server remembers no key.
  await using server = await start();
  using s3 = sdkFor({ ...server, ...server.credentials });
  await vault.call('transit/keys/models/config', { min_decryption_version: 3 });
  expect(await outcome(download(s3, early))).toBe('400 KMS.DisabledException');
  await vault.call('transit/keys/models/config', { min_decryption_version: 2 });
  expect((await download(s3, early)).equals(Body)).toBe(true);

  await writeFile(path('token'), 'expired');
  expect(await outcome(download(s3, late))).toBe('503 ServiceUnavailable');
  await writeFile(path('token'), vault.token);
  expect((await download(s3, late)).equals(Body)).toBe(true);
  expect((await server.admin.status()).problems).toEqual([]);
  await vault.stop();
  expect(await outcome(s3.putObject({ Bucket, Key: 'never', Body }))).toBe('503 ServiceUnavailable');
  expect((await s3.listObjectsV2({ Bucket })).KeyCount).toBe(2);
  expect((await server.admin.status()).problems).toEqual([expect.stringContaining(vault.url)]);
});

test.skipIf(missing)(`a backup that needs a retired version of a key in Vault is not trusted${skipped}`, async () => {
  const { path, from } = await backupFolder();
  const vault = await vaultWithKey(path);
  await using server = await startServer({ directory: path('store'), kmsUrl: vault.url, kmsTokenFile: path('token') });
  using s3 = sdkFor({ ...server, ...server.credentials });
  const dir = ['--dir', path('store')];
  await s3.createBucket({ Bucket });
  await s3.putObject({ Bucket, Key: 'key', Body: 'saved', ...kms });
  await vault.call('transit/keys/models/rotate');
  await s3.putObject({ Bucket, Key: 'later', Body: 'saved', ...kms });
  expect((await backup('create', ...from, ...dir)).snapshot?.neededKeys).toEqual(['models:v1']);
  const verify = () =>
    runCommand(['backup', 'verify', ...from, '--kms-url', vault.url, '--kms-token-file', path('token')]);
  expect((await verify()).code).toBe(0);
  await vault.call('transit/keys/models/config', { min_decryption_version: 2 });
  expect(await verify()).toMatchObject(failure('1 object cannot be decrypted without key models:v1'));
});
