import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { connectAdmin } from '../../../../src/server/library/index.ts';
import { S3Client } from '../../../support/client.ts';
import { startDev } from '../../../support/dev-process.ts';
import { putVersions } from '../../../support/many-records.ts';
import { withCatalog } from '../../../support/stopped-catalog.ts';
import { describeClient, findProgram, output } from './support/presence.ts';

describeClient('s3cmd', findProgram('s3cmd'), ({ path }) => {
  test('keeps a local file whose object is behind a million delete markers', { timeout: 600_000 }, async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-markers-'));
    onTestFinished(() => rm(folder, { recursive: true }));
    const [store, local] = [join(folder, 'store'), join(folder, 'local')];
    await mkdir(local);
    await using first = await startDev(store, '--volumes', '1');
    await connectAdmin(store).createBucket({ bucket: 'bucket' });
    for (const key of ['a', 'z']) await new S3Client(first.ready).put('bucket', key, Buffer.from(key));
    for (const name of ['a', 'k0000007', 'z']) await writeFile(join(local, name), name);
    await first.end();
    const markers = Array.from({ length: 1_050_000 }, (_, at) => `-k${String(at).padStart(7, '0')}`);
    await withCatalog(store, (kv) => putVersions(kv, 'bucket', markers));

    await using dev = await startDev(store, '--volumes', '1');
    const { host } = new URL(dev.ready.endpoint);
    const key = [`--access_key=${dev.ready.accessKeyId}`, `--secret_key=${dev.ready.secretAccessKey}`];
    const server = ['--no-ssl', `--host=${host}`, `--host-bucket=${host}`];
    const sync = ['sync', '--delete-removed', 's3://bucket/', `${local}/`];
    await output(path, [...key, ...server, ...sync], { PATH: process.env.PATH, HOME: folder });
    expect(await readdir(local)).toEqual(['a', 'z']);
  });
});
