/** Runs all commands of docs/operating/move-from-minio.md, in order, while both servers are in use. */

import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import { seededRandom } from '../../src/base/random.ts';
import { MiB } from '../../src/base/units.ts';
import type { S3Client } from '../../src/clients/s3/client.ts';
import { openS3Client } from '../../src/clients/s3/open-s3-client.ts';
import { output } from '../api/s3/stock-clients/support/presence.ts';
import { contentOf } from './bucket-content.ts';
import { S3Client as PlainClient } from './client.ts';
import { startDev } from './dev-process.ts';
import { compareRights, createKeys, fillBuckets } from './minio-keys.ts';

const page = new URL('../../docs/operating/move-from-minio.md', import.meta.url);
const launcher = fileURLToPath(new URL('../../bin/copyset.mjs', import.meta.url));
const enabled = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
const photos = (key: string) => ({ bucket: 'photos', key });
const models = (key: string) => ({ bucket: 'models', key });

/** The key of the page. */
export const minioKey = { accessKeyId: 'minio-admin', secretAccessKey: 'minio-secret' };

/** `mcFolder` has the program `mc`. */
export async function moveFromMinio(minioEndpoint: string, mcFolder: string): Promise<void> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-move-'));
  const dev = await startDev(join(folder, 'copyset-data'));
  await mkdir(join(folder, 'bin'));
  const program = `#!/bin/sh\nexec "${process.execPath}" "${launcher}" "$@"\n`;
  await writeFile(join(folder, 'bin/copyset'), program, { mode: 0o755 });
  const minio = clientOf(minioEndpoint, minioKey);
  const copyset = clientOf(dev.ready.endpoint, dev.ready);
  try {
    const commands = await commandsOf(minioEndpoint);
    const MC_HOST_minio = minioEndpoint.replace('://', `://${minioKey.accessKeyId}:${minioKey.secretAccessKey}@`);
    const environment = { PATH: `${folder}/bin:${mcFolder}:${process.env.PATH}`, HOME: folder, MC_HOST_minio };
    const shell = (script: string) => output('bash', ['-c', 'cd && exec bash -euc "$0"', script], environment);
    const run = (word: string, adapt = (script: string) => script) => {
      expect(commands[0]).toContain(word);
      return shell(adapt(commands.shift() ?? ''));
    };
    await fill(minio);
    await lock(shell);
    using owner = new PlainClient({ endpoint: minioEndpoint, ...minioKey });
    await fillBuckets(owner);
    await createKeys(shell, minioKey.accessKeyId);
    expect(await run('--dry-run')).toContain('"copied":2');
    expect(await copyset.listBuckets()).toEqual([]);
    await run('import');
    await expectEqual(minio, copyset);
    await change(minio);
    await run('--delete');
    await expectEqual(minio, copyset);
    await expectLocked(copyset);
    const expectingProblems = (script: string) => script.replace(/^copyset .*/m, '$& || [ $? = 3 ]');
    expect(await run('iam export', expectingProblems)).toContain('"imported":false');
    const { keys } = JSON.parse(await run('key import', expectingProblems)) as { keys: Record<string, string>[] };
    const stopped = keys.filter(({ result }) => result !== 'active').map(({ accessKeyId }) => String(accessKeyId));
    expect(stopped.toSorted()).toEqual(['admin', 'former', 'gone', 'off-app', 'picky']);
    // Even if the operator enables them without a look, these keys must gain nothing.
    await shell('for key in admin picky; do copyset key set $key --enable; done');
    // This command needs the disks of MinIO, so test/cli/commands/minio.nightly.test.ts runs it.
    expect(commands.shift()).toContain('xl.meta');
    await copyset.put(photos('cat'), Buffer.from('written after the switch'));
    await copyset.put(models('new'), Buffer.from('written after the switch'));
    await run('export --all-buckets');
    await expectEqual(minio, copyset);
    await run('sync s3://photos');
    expect(await readFile(join(folder, 'photos/cat'), 'utf8')).toBe('written after the switch');
    expect(commands).toEqual([]);
    await compareRights({ minio: minioEndpoint, copyset: dev.ready.endpoint });
  } finally {
    for (const client of [minio, copyset]) client.close();
    await dev.end();
    await rm(folder, { recursive: true, force: true });
  }
}

function clientOf(endpoint: string, credentials: typeof minioKey): S3Client {
  return openS3Client({ endpoint, credentials, clock: systemClock, random: seededRandom(1) });
}

async function commandsOf(minioEndpoint: string): Promise<string[]> {
  const text = (await readFile(page, 'utf8')).replaceAll('http://minio:9000', minioEndpoint);
  return [...text.matchAll(/^```sh\n(.*?)^```$/gms)].map(([, commands = '']) => commands);
}

async function fill(minio: S3Client): Promise<void> {
  await minio.createBucket('photos');
  await minio.putBucketSetting('photos', 'versioning', enabled);
  const headers = { contentType: 'image/png', cacheControl: 'no-store', metadata: { owner: 'zoe' } };
  await minio.put(photos('cat'), Buffer.from('a cat'), { headers, tags: { stage: 'raw' } });
  await minio.put(photos('cat'), Buffer.from('a better cat'));
  await minio.put(photos('dog'), Buffer.from('a dog'));
  await minio.delete(photos('dog'));
  await minio.createBucket('models');
  const upload = { ...models('large'), uploadId: await minio.createUpload(models('large')) };
  const parts = [seededRandom(1).bytes(5 * MiB), seededRandom(2).bytes(MiB)];
  const etags = await Promise.all(parts.map((part, at) => minio.uploadPart(upload, at + 1, part)));
  await minio.completeUpload(
    upload,
    etags.map((etag, at) => ({ number: at + 1, etag })),
  );
}

async function change(minio: S3Client): Promise<void> {
  await minio.put(photos('dog'), Buffer.from('another dog'));
  const [, first] = (await Array.fromAsync(minio.listVersions('photos', { prefix: 'cat' }))).flatMap(
    ({ objects }) => objects,
  );
  await minio.putTags(photos('cat'), { stage: 'final' }, { versionId: first?.versionId ?? '' });
  await minio.put(models('small'), Buffer.from('small'));
  await minio.delete(models('large'));
}

async function expectEqual(minio: S3Client, copyset: S3Client): Promise<void> {
  for (const bucket of ['photos', 'models'])
    expect(await contentOf(copyset, bucket)).toEqual(await contentOf(minio, bucket));
}

/** Creates a bucket with a locked object, and with a lifecycle rule. */
async function lock(shell: (script: string) => Promise<string>): Promise<void> {
  await shell(`mc mb --with-lock minio/records
    echo signed | mc pipe minio/records/contract
    mc retention set compliance 1d minio/records/contract
    mc ilm rule add --expire-days 30 minio/records`);
}

async function expectLocked(copyset: S3Client): Promise<void> {
  expect(await copyset.getBucketSetting('records', 'lifecycle')).toContain('<Days>30</Days>');
  const [version] = (await Array.fromAsync(copyset.listVersions('records', { prefix: 'contract' }))).flatMap(
    ({ objects }) => objects,
  );
  const deleting = copyset.delete({ bucket: 'records', key: 'contract' }, { versionId: version?.versionId ?? '' });
  await expect(deleting).rejects.toThrow(/lock|retention/i);
}
