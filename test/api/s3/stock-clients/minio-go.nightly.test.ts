/** minio-go sends checksums as trailers of chunked uploads, in a form that no other client uses. */
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'vitest';
import { startDev } from '../../../support/dev-process.ts';
import { awsEnvironment } from './python-tool.ts';
import { buildGo, findGo } from './support/minio-go.ts';
import { describeClient, output } from './support/presence.ts';

const source = await readFile(new URL('./programs/minio-go/main.go', import.meta.url), 'utf8');

describeClient('minio-go', findGo(), ({ path }) => {
  test('uploads with every checksum, lists, reads and deletes', { timeout: 600_000 }, async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-minio-go-'));
    try {
      await using dev = await startDev(join(folder, 'store'));
      await output(await buildGo(path, source, folder), [], awsEnvironment(dev.ready));
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  });
});
