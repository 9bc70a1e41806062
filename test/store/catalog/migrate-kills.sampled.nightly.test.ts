/** Kills the move of a large catalog to PostgreSQL. migrate.nightly.test.ts has the other tests of moves. */
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import pg from 'pg';
import { expect, test } from 'vitest';
import { bucket } from '../../../bench/load/endpoint.ts';
import { startCopyset } from '../../../bench/targets/copyset.ts';
import { whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { S3Client } from '../../support/client.ts';
import { CopysetProgram, copyset } from '../../support/dev-process.ts';
import { fillCatalog } from '../../support/fill-catalog.ts';
import { sized } from '../../support/size.ts';

const missing = whyNoPostgres();
const skipped = missing === undefined ? '' : `, skipped: ${missing}`;
const objects = sized({ sample: 20_000, full: 1_000_000 });
const waiting = { timeout: sized({ sample: 60_000, full: 600_000 }), interval: sized({ sample: 20, full: 1_000 }) };
const copies = 1;

/** Counts the records in the PostgreSQL that the command has started. Rejects until that server is ready. */
async function countRecords(directory: string): Promise<number> {
  const read = (name: string) => readFile(join(directory, 'postgres', name), 'utf8');
  const port = (await read('data/postmaster.pid')).split('\n')[3];
  const client = new pg.Client(`postgres://copyset:${await read('password')}@127.0.0.1:${port}/postgres`);
  client.on('error', () => undefined); // The server of a killed command may still be shutting down.
  await client.connect();
  try {
    return Number((await client.query('SELECT count(*) FROM copyset.entries')).rows[0].count);
  } finally {
    await client.end();
  }
}

test.skipIf(missing !== undefined)(`a catalog moves to PostgreSQL despite two kills${skipped}`, async () => {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-migrate-'));
  const dir = ['--dir', directory];
  try {
    const server = await startCopyset(directory, { copies });
    using client = new S3Client({ ...server.endpoint, endpoint: `http://127.0.0.1:${server.endpoint.port}` });
    await client.put(bucket, 'first', Buffer.from('first'));
    await server.stop();
    const signal = new AbortController().signal;
    await fillCatalog(directory, { from: 0, to: objects, copies, signal, print: () => undefined });
    for (const records of [objects / 10, objects / 2]) {
      const interrupted = new CopysetProgram(['catalog', 'migrate', 'postgres', ...dir]);
      try {
        await expect.poll(() => countRecords(directory), waiting).toBeGreaterThan(records);
      } finally {
        interrupted.signal('SIGKILL');
      }
      expect(await interrupted.ended).toBeNull();
    }
    expect(await copyset('catalog', 'migrate', 'postgres', ...dir)).toMatchObject({ code: 0 });
    const verified = await copyset('catalog', 'verify', ...dir, '--catalog', 'postgres');
    expect(verified).toMatchObject({ code: 0, err: '' });
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
});
