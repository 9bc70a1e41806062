/** The master key reaches further nodes, other sites and a restored store, and is rotated in all of them. */
import { existsSync } from 'node:fs';
import { copyFile, readFile, rename, writeFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { startServer } from '../../../src/server/library/index.ts';
import { backup, backupFolder } from '../../features/backup/support.ts';
import { copyset, type Ready, startDev } from '../../support/dev-process.ts';
import { startDevSite } from '../../support/dev-site.ts';
import { runCommand, runWithText } from '../../support/run-command.ts';
import { customerKey, download, encryptByDefault, outcome, sdkFor } from '../../support/sdk-encryption.ts';
import { placesWith, readFiles, testFolder, withCanary } from './support.ts';

const patiently = { timeout: 60_000, interval: 250 };

async function dropOldKeys(file: string): Promise<void> {
  await writeFile(`${file}.edited`, (await readFile(file, 'utf8')).replace(/^old .*\n/gm, ''));
  await rename(`${file}.edited`, file);
}

test('rotations in a site of three nodes fail no request, and rewrite no block', async () => {
  await using site = await startDevSite();
  const Bucket = 'bucket';
  const clients = site.nodes.map(({ endpoint }) => sdkFor({ ...site.ready, endpoint }));
  const [first, second] = clients as [ReturnType<typeof sdkFor>, ReturnType<typeof sdkFor>];
  await first.createBucket({ Bucket });
  await first.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
  await site.command('encryption', 'create-key', 'models');
  await encryptByDefault(second, Bucket, 'models');
  const { Body } = withCanary(70_000);
  await first.putObject({ Bucket, Key: 'early', Body });
  const blocks = async () =>
    (await Array.fromAsync(site.nodes[0].admin.objectLocations({ bucket: Bucket, key: 'early' }))).map(
      ({ block }) => block,
    );
  const before = await blocks();

  let isRotating = true;
  const load = clients.map(async (writer, at) => {
    const reader = clients[(at + 1) % clients.length] ?? writer;
    while (isRotating) {
      await writer.putObject({ Bucket, Key: `key-${at}`, Body });
      for (const Key of ['early', `key-${at}`])
        expect((await download(reader, { Bucket, Key })).equals(Body)).toBe(true);
      await sleep(100);
    }
  });
  const rotate = async () => {
    await site.command('encryption', 'rotate');
    expect((await site.command('encryption', 'rewrap')).code).toBe(0);
    const { currentKey, neededKeys } = (await site.nodes[1].admin.status()).encryption ?? {};
    expect(neededKeys).toEqual([currentKey]);
  };
  const rotations = rotate().finally(() => {
    isRotating = false;
  });
  await Promise.all([rotations, ...load]);

  await dropOldKeys(`${site.directory}/master-key`);
  for (const { admin } of site.nodes) expect((await admin.status()).encryption?.missingKeys).toEqual([]);
  for (const { Key, VersionId } of (await first.listObjectVersions({ Bucket })).Versions ?? [])
    expect((await download(second, { Bucket, Key, VersionId })).equals(Body)).toBe(true);
  expect(await blocks()).toEqual(before);
  for (const client of clients) client.destroy();
});

test('another site gets only ciphertext, reads its ranges, and keeps encrypting after a failover', async () => {
  const path = await testFolder();
  await using group = await startDev(path('group'), '--sites', '2', '--block-bytes', '1MiB');
  const { bucket: Bucket, sites } = group.ready as Ready & {
    bucket: string;
    sites: [unknown, { endpoint: string; dir: string }];
  };
  using home = sdkFor(group.ready);
  using replica = sdkFor({ ...group.ready, endpoint: sites[1].endpoint });
  const { canary, Body } = withCanary(5 * MiB + 3);
  const ownKey = customerKey(Buffer.alloc(32, 1));
  // The replica forwards all these requests.
  await encryptByDefault(replica, Bucket);
  await replica.putObject({ Bucket, Key: 'own', Body: canary, ...ownKey });
  const upload = {
    Bucket,
    Key: 'parts',
    UploadId: (await replica.createMultipartUpload({ Bucket, Key: 'parts' })).UploadId,
  };
  const Parts = [];
  for (const PartNumber of [1, 3])
    Parts.push({ PartNumber, ETag: (await replica.uploadPart({ ...upload, PartNumber, Body })).ETag });
  await home.completeMultipartUpload({ ...upload, MultipartUpload: { Parts } });
  await expect.poll(() => outcome(replica.headObject(upload)), patiently).toBe('ok');

  await runCommand(['encryption', 'rotate', '--dir', sites[1].dir]);
  for (const dir of [path('group'), sites[1].dir])
    expect((await runCommand(['encryption', 'rewrap', '--dir', dir])).last).toMatchObject({ state: 'done', done: 1 });
  expect((await runCommand(['failover', Bucket, '--dir', sites[1].dir])).code).toBe(0);
  await dropOldKeys(path('group', 'master-key'));
  expect((await connectAdmin(sites[1].dir).status()).encryption).toMatchObject({
    missingKeys: [],
    neededKeys: [expect.any(String)],
  });
  expect(await replica.putObject({ Bucket, Key: 'later', Body: canary })).toMatchObject({
    ServerSideEncryption: 'AES256',
  });
  const across = await download(replica, { ...upload, Range: `bytes=${Body.length - 70_000}-${Body.length + 99}` });
  expect(across.equals(Buffer.concat([Body.subarray(-70_000), Body.subarray(0, 100)]))).toBe(true);
  expect(await download(replica, { Bucket, Key: 'own', ...ownKey })).toEqual(canary);
  await group.end();
  expect(placesWith(canary, await readFiles(path('group')))).toEqual([]);
});

test('a restored store says which master key it lacks, and reads everything once it has it', async () => {
  const { path, from } = await backupFolder();
  const object = { Bucket: 'bucket', Key: 'key' };
  const { Body } = withCanary(200_000);
  {
    await using original = await startServer({ directory: path('store') });
    using s3 = sdkFor({ ...original, ...original.credentials });
    await s3.createBucket(object);
    await encryptByDefault(s3, object.Bucket);
    await s3.putObject({ ...object, Body });
    await backup('create', ...from, '--dir', path('store'));
  }
  expect(await copyset('backup', 'restore', ...from, '--dir', path('new'), '--volumes', '1')).toMatchObject({
    code: 0,
  });
  const start = () => startServer({ directory: path('new') });
  {
    await using withoutKey = await start();
    using s3 = sdkFor({ ...withoutKey, ...withoutKey.credentials });
    expect(existsSync(path('new', 'master-key'))).toBe(false);
    expect(await outcome(download(s3, object))).toBe('503 ServiceUnavailable');
    expect(await outcome(s3.putObject({ ...object, Body }))).toBe('501 NotImplemented');
    expect((await runWithText(['status', '--dir', path('new')])).out).toContain('lacks master key');
  }
  const inVolume = path('new', 'volumes', 'v1', 'key');
  await copyFile(path('store', 'master-key'), inVolume);
  await expect(startServer({ directory: path('new'), masterKeyFile: inVolume })).rejects.toThrow('is in volume');
  await rename(inVolume, path('new', 'master-key'));
  await using restored = await start();
  using s3 = sdkFor({ ...restored, ...restored.credentials });
  expect((await download(s3, object)).equals(Body)).toBe(true);
  expect((await restored.admin.status()).problems).toEqual([]);
  expect(
    (
      await runCommand(['sync', 's3://bucket', path('files'), '--dir', path('new')], {
        AWS_ACCESS_KEY_ID: '',
        AWS_SECRET_ACCESS_KEY: '',
      })
    ).code,
  ).toBe(0);
  expect((await readFile(path('files', 'key'))).equals(Body)).toBe(true);
});

test('the commands never replace or print a key, and a prepared key is the next current one', async () => {
  const file = (await testFolder())('key');
  const run = (...args: string[]) => runCommand(['encryption', ...args, '--master-key-file', file]);
  const created = await runCommand(['encryption', 'create-master-key', file]);
  expect((await runCommand(['encryption', 'create-master-key', file])).code).not.toBe(0);
  const [old] = created.last.masterKeys as [{ id: string }];
  const [next] = (await run('rotate', '--prepare')).last.masterKeys as [{ id: string }];
  expect((await run('ls')).last.masterKeys).toEqual([{ id: next.id, state: 'next' }, old]);
  expect((await run('rotate')).last.masterKeys).toEqual([
    { id: next.id, state: 'current' },
    { id: old.id, state: 'old' },
  ]);
});
