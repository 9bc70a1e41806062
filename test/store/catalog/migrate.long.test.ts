/** Moves a large catalog to PostgreSQL. migrate.test.ts replaces this test if only a share of the long tests runs. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { fillCatalog } from '../../../bench/catalog/fill.ts';
import { bucket } from '../../../bench/load/endpoint.ts';
import { startCopyset } from '../../../bench/targets/copyset.ts';
import { isFullRun } from '../../../tools/long-share.ts';
import { S3Client } from '../../support/client.ts';
import { CopysetProgram, copyset } from '../../support/dev-process.ts';

const objects = 1_000_000;
const copies = 1;

test.skipIf(!isFullRun)('a million objects move to PostgreSQL, although the move is killed twice', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-migrate-'));
  const dir = ['--dir', directory];
  try {
    const server = await startCopyset(directory, { copies });
    using client = new S3Client({ ...server.endpoint, endpoint: `http://127.0.0.1:${server.endpoint.port}` });
    await client.put(bucket, 'first', Buffer.from('first'));
    await server.stop();
    const signal = new AbortController().signal;
    await fillCatalog(directory, { from: 0, to: objects, copies, signal, print: () => undefined });
    for (const runMs of [15_000, 25_000]) {
      const interrupted = new CopysetProgram(['catalog', 'migrate', 'postgres', ...dir]);
      await sleep(runMs);
      interrupted.signal('SIGKILL');
      expect(await interrupted.ended).toBeNull();
    }
    const startedMs = performance.now();
    expect(await copyset('catalog', 'migrate', 'postgres', ...dir)).toMatchObject({ code: 0 });
    console.log(`the rest took ${Math.round((performance.now() - startedMs) / 1000)} s`);
    const verified = await copyset('catalog', 'verify', ...dir, '--catalog', 'postgres');
    console.log(verified.out);
    expect(verified).toMatchObject({ code: 0, err: '' });
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
});
