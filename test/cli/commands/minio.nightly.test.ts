/** The commands with a real MinIO, which hides some objects from its listings and has its own checksums. */
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { seededRandom } from '../../../src/base/random.ts';
import type { S3Client } from '../../../src/clients/s3/client.ts';
import { openS3Client } from '../../../src/clients/s3/open-s3-client.ts';
import { checksumOf } from '../../../src/clients/transfer/checksums.ts';
import {
  minio as minioService,
  type RunningS3Service,
  serviceKey,
  startS3Service,
} from '../../../tools/engines/s3-services.ts';
import { describeClient, output } from '../../api/s3/stock-clients/support/presence.ts';
import { programsOf } from '../../project/deploy/conda.ts';
import { CommandSandbox } from '../../support/command-sandbox.ts';
import { putInParts } from '../../support/put-in-parts.ts';
import { runCommand } from '../../support/run-command.ts';

const large = seededRandom(1).bytes(11 * 2 ** 20 + 1);

describeClient('MinIO', await programsOf('minio', [minioService.condaPackage]), ({ bin }) => {
  let folder: string;
  let server: RunningS3Service;
  let endpoint: string;
  let minio: S3Client;
  let box: CommandSandbox;

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-minio-'));
    server = await startS3Service(minioService, bin);
    endpoint = server.endpoint;
    minio = openS3Client({ endpoint, credentials: serviceKey, clock: systemClock, random: seededRandom(1) });
    const { accessKeyId, secretAccessKey } = serviceKey;
    const lines = `aws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secretAccessKey}\n`;
    await writeFile(join(folder, 'key'), lines);
  });

  afterAll(async () => {
    minio.close();
    await server.stop();
    await rm(folder, { recursive: true });
  });

  beforeEach(async () => {
    box = await CommandSandbox.start();
  });

  afterEach(() => box[Symbol.asyncDispose]());

  const ends = (side: string) => [`--${side}-endpoint`, endpoint, `--${side}-credentials`, join(folder, 'key')];
  const runAtMinio = (...args: readonly string[]) =>
    runCommand(args, {
      ...box.environment,
      AWS_ENDPOINT_URL: endpoint,
      AWS_ACCESS_KEY_ID: serviceKey.accessKeyId,
      AWS_SECRET_ACCESS_KEY: serviceKey.secretAccessKey,
    });

  test('an object that MinIO hides is not deleted, and the command of the migration page finds it', async () => {
    const bucket = 'hiding';
    await minio.createBucket(bucket);
    await minio.put({ bucket, key: 'run/1' }, Buffer.from('weights'));
    const runImport = () => box.run('import', `s3://${bucket}`, box.url(), '--delete', ...ends('from'));
    const sync = () => runAtMinio('sync', `s3://${bucket}`, 's3://mirror', '--delete');
    await minio.createBucket('mirror');
    await runImport();
    await sync();
    await minio.put({ bucket, key: 'run' }, Buffer.from('log'));
    expect(await runImport()).toMatchObject({ code: 0, last: { unlisted: 1, deleted: 0 } });
    expect(await box.objects()).toEqual({ run: 'log', 'run/1': 'weights' });
    expect(await sync()).toMatchObject({ code: 0, last: { deleted: 0 } });

    const page = await readFile(new URL('../../../docs/operating/move-from-minio.md', import.meta.url), 'utf8');
    const search = /^find .*$/m.exec(page)?.[0].replace('/mnt/minio-disk', join(server.folder, 'data')) ?? '';
    expect(await output('sh', ['-c', search], { PATH: '/usr/bin:/bin' })).toContain(`/data/${bucket}/run/1/xl.meta\n`);
    expect(page.indexOf('does not list `run/1`')).toBeLessThan(page.indexOf('stop MinIO'));
    expect((await runAtMinio('cp', `s3://${bucket}/run/1`, box.path('found'))).code).toBe(0);
  });

  const textAt = async (bucket: string, key: string) =>
    Buffer.from(await minio.getBytes({ bucket, key }, { maxBytes: 100 })).toString();

  test('mv refuses a target with a leading slash, which MinIO drops', async () => {
    const objects = { 'a/v1/weights': 'one', 'a/v1/v1/weights': 'two' };
    await minio.createBucket('slash');
    for (const [key, text] of Object.entries(objects)) await minio.put({ bucket: 'slash', key }, Buffer.from(text));
    const { code, lines } = await runAtMinio('mv', '-r', '--parallel', '1', 's3://slash/a/v1', 's3://slash//a');
    expect([code, JSON.stringify(lines)]).toEqual([3, expect.stringContaining('this service takes')]);
    for (const [key, text] of Object.entries(objects)) expect(await textAt('slash', key)).toBe(text);
    expect((await Array.fromAsync(minio.listUploads('slash'))).flat()).toEqual([]);
  });

  test('export does not store /x as x', async () => {
    await box.putObjects({ x: 'plain', '/x': 'with a slash' });
    const result = await box.run('export', box.url(), 's3://slashes', '--parallel', '1', ...ends('to'));
    expect(await textAt('slashes', 'x')).toBe('plain');
    expect(result).toMatchObject({ code: 3, last: { copied: 1, failed: 1 } });
  });

  test('export gives a MinIO without a KMS no encrypted object unasked', async () => {
    await box.client.put(box.object('secret'), Buffer.from('secret'), { encryption: 'AES256' });
    await box.putObjects({ plain: 'plain' });
    const run = (...flags: readonly string[]) => box.run('export', box.url(), 's3://secrets', ...ends('to'), ...flags);
    const refused = await run();
    expect(refused).toMatchObject({ code: 3, last: { copied: 1, failed: 1 } });
    expect(JSON.stringify(refused.lines)).toContain('--plain-text');
    expect(await run('--plain-text')).toMatchObject({ code: 0, last: { copied: 1 } });
    expect(await textAt('secrets', 'secret')).toBe('secret');
  });

  test('checksums survive an import and an export', async () => {
    const bucket = 'checked';
    await minio.createBucket(bucket);
    const small = Buffer.from('small');
    await minio.put({ bucket, key: 'whole' }, small, { checksum: await checksumOf('sha256', [small]) });
    const announced = { kind: 'crc32', isComposite: true } as const;
    await putInParts(minio, { bucket, key: 'parts' }, { content: large, announced });
    expect((await box.run('import', `s3://${bucket}`, box.url(), ...ends('from'))).code).toBe(0);
    expect((await box.run('export', box.url(), 's3://returned', ...ends('to'))).code).toBe(0);
    for (const key of ['whole', 'parts']) {
      const options = { withChecksum: true };
      const { checksum } = await minio.head({ bucket, key }, options);
      expect(checksum).toBeDefined();
      expect((await box.client.head(box.object(key), options)).checksum).toEqual(checksum);
      expect((await minio.head({ bucket: 'returned', key }, options)).checksum).toEqual(checksum);
    }
  });

  test('sync uploads a file in parts only once', async () => {
    await minio.createBucket('synced');
    await box.writeFiles({ 'from/large': large });
    const sync = () => runAtMinio('sync', box.path('from'), 's3://synced', '--part-bytes', '5MiB');
    expect(await sync()).toMatchObject({ code: 0, last: { objects: 1 } });
    expect(await sync()).toMatchObject({ code: 0, last: { objects: 0 } });
  });

  test('export keeps an edit in MinIO that has the size and the metadata of the exported object', async () => {
    const runExport = () => box.run('export', box.url(), 's3://edited', '--delete', ...ends('to'));
    const path = { bucket: 'edited', key: 'a' };
    await box.putObjects({ a: 'old', b: 'stays' });
    await runExport();
    await minio.put(path, Buffer.from('new'), { headers: (await minio.head(path)).headers });
    await box.client.delete(box.object('a'));
    expect(await runExport()).toMatchObject({ last: { deleted: 0 } });
    expect(await minio.head(path)).toMatchObject({ bytes: 3 });
  });
});
