/** Kills the move of a large catalog to PostgreSQL. migrate.nightly.test.ts has the other tests of moves. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import pg from 'pg';
import { expect, test } from 'vitest';
import { startLocalPostgres } from '../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { S3Client } from '../../support/client.ts';
import { CopysetProgram, copyset, startDev } from '../../support/dev-process.ts';
import { fillStoppedCatalog } from '../../support/fill-catalog.ts';
import { sized } from '../../support/size.ts';

const missing = whyNoPostgres();
const skipped = missing === undefined ? '' : `, skipped: ${missing}`;
const objects = sized({ sample: 20_000, full: 1_000_000 });
const waiting = { timeout: sized({ sample: 60_000, full: 600_000 }), interval: sized({ sample: 20, full: 1_000 }) };
const bucket = 'large';

/** Rejects until the command has created its tables. */
async function countRecords(url: string): Promise<number> {
  const client = new pg.Client(url);
  await client.connect();
  try {
    return Number((await client.query('SELECT count(*) FROM copyset.entries')).rows[0].count);
  } finally {
    await client.end();
  }
}

test.skipIf(missing !== undefined)(`a catalog moves to PostgreSQL despite two kills${skipped}`, async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-migrate-'));
  const directory = join(folder, 'store');
  const dir = ['--dir', directory];
  const postgres = await startLocalPostgres({ directory: join(folder, 'postgres'), settings: ['fsync=off'] });
  const { url } = postgres;
  try {
    await using server = await startDev(directory, '--volumes', '1', '--replicas', '1');
    using client = new S3Client(server.ready);
    await client.createBucket(bucket);
    await client.put(bucket, 'real/0', Buffer.from('first'));
    await server.end();
    await fillStoppedCatalog(directory, { bucket, objects }, new AbortController().signal);
    for (const records of [objects / 10, objects / 2]) {
      const interrupted = new CopysetProgram(['catalog', 'migrate', url, ...dir]);
      try {
        await expect.poll(() => countRecords(url), waiting).toBeGreaterThan(records);
      } finally {
        interrupted.signal('SIGKILL');
      }
      expect(await interrupted.ended).toBeNull();
    }
    expect(await copyset('catalog', 'migrate', url, ...dir)).toMatchObject({ code: 0 });
    const verified = await copyset('catalog', 'verify', ...dir, '--catalog', url);
    expect(verified).toMatchObject({ code: 0, err: '' });
  } finally {
    await postgres.stop();
    await rm(folder, { recursive: true, force: true });
  }
});
