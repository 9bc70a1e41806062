/** The costs that the contract of the catalog states, for each driver. etcd has its own test. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import pg from 'pg';
import { describe, expect, onTestFinished, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { expectStatedCosts, type Meter } from '../../../src/store/kv/conformance/costs.conformance.ts';
import { put, putOne } from '../../../src/store/kv/conformance/support.conformance.ts';
import { MemoryKv } from '../../../src/store/kv/memory/memory-kv.ts';
import { openPostgresKv } from '../../../src/store/kv/postgres/postgres-kv.ts';
import { openSqliteKv } from '../../../src/store/kv/sqlite/sqlite-kv.ts';
import { startLocalPostgres } from '../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../tools/engines/postgres.ts';

const timeout = 300_000;
const random = seededRandom(1);
const cpuMicroseconds: Meter = {
  read: async () => process.cpuUsage().user + process.cpuUsage().system,
  resolution: 2_000,
};

async function newFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-costs-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  return folder;
}

test('memory has the stated costs', { timeout }, () => expectStatedCosts(new MemoryKv({ random }), cpuMicroseconds));

test('SQLite has the stated costs', { timeout }, async () => {
  const kv = await openSqliteKv({ path: join(await newFolder(), 'catalog'), random });
  onTestFinished(() => kv.close());
  await expectStatedCosts(kv, cpuMicroseconds);
});

const noPostgres = whyNoPostgres();
if (noPostgres !== undefined) test.skip(`PostgreSQL: skipped: ${noPostgres}`);

/**
 * The server has no statistics, and vacuums only on request. Its work is the number of pages that it visits.
 */
async function openPostgres() {
  const settings = ['fsync=off', 'autovacuum=off', 'shared_preload_libraries=pg_stat_statements'];
  const server = await startLocalPostgres({ directory: await newFolder(), settings });
  onTestFinished(() => server.stop());
  const admin = new pg.Client(server.url);
  await admin.connect();
  onTestFinished(() => admin.end());
  await admin.query('CREATE EXTENSION pg_stat_statements');
  const kv = await openPostgresKv({ url: server.url });
  onTestFinished(() => kv.close());
  const sum = async (column: string, pattern = '%copyset%') => {
    const { rows } = await admin.query(`SELECT sum(${column}) FROM pg_stat_statements WHERE query LIKE $1`, [pattern]);
    return Number(rows[0].sum);
  };
  const read = () => sum('shared_blks_hit + shared_blks_read');
  const pagesOf = async (call: () => Promise<unknown>) => {
    // Each connection first plans the statement.
    for (let at = 0; at < 8; at++) await call();
    const before = await read();
    await call();
    return (await read()) - before;
  };
  return { kv, admin, sum, read, pagesOf };
}

const hundredRecords = (group: number) =>
  Array.from({ length: 100 }, (_, at) => put(`k ${group} ${at}`.padEnd(200), ''));
const gap = { from: utf8('b'), to: utf8('c') };

describe.skipIf(noPostgres !== undefined)('PostgreSQL', { timeout }, () => {
  test('has the stated costs', async () => {
    const { kv, admin, read } = await openPostgres();
    await expectStatedCosts(kv, { read, resolution: 100, cleanUp: () => admin.query('VACUUM') });
  });

  test('does not pass the deleted keys that follow a range', async () => {
    const { kv, pagesOf } = await openPostgres();
    for (let group = 0; group < 50; group++) await kv.commit({ put: hundredRecords(group) });
    for (let group = 0; group < 50; group++) await kv.commit({ delete: hundredRecords(group).map(({ key }) => key) });
    expect(await pagesOf(() => kv.range({ ...gap, limit: 1 }))).toBeLessThan(30);
    expect(await pagesOf(() => kv.commit({ expect: [{ kind: 'empty-range', ...gap }] }))).toBeLessThan(30);
  });

  test('is as fast after a long transaction as before it', async () => {
    const { kv, admin, pagesOf } = await openPostgres();
    await admin.query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
    for (let at = 0; at < 1_500; at++) await putOne(kv, 'a');
    await admin.query('COMMIT');
    await admin.query('VACUUM');
    expect(await pagesOf(() => kv.range({ ...gap, limit: 1 }))).toBeLessThan(10);
  });

  test('trims in batches, and knows the size of the rest', async () => {
    const { kv, admin, sum } = await openPostgres();
    for (let at = 0; at < 21; at++) await kv.commit({ put: [put('a', new Uint8Array(500_000))] });
    await kv.trim(20);
    expect(await sum('calls', '%DELETE FROM%log WHERE%')).toBe(3);
    const { rows } = await admin.query('SELECT length(change) FROM copyset.log');
    expect(rows).toEqual([{ length: (await kv.status()).logBytes }]);
  });

  test('continues a verification after its connections were cut', async () => {
    const { kv, admin } = await openPostgres();
    for (let group = 0; group < 20; group++) await kv.commit({ put: hundredRecords(group) });
    await admin.query('BEGIN; LOCK copyset.log');
    const verified = kv.verify();
    const cut = 'SELECT pg_terminate_backend(pid) FROM pg_locks WHERE NOT granted';
    await expect.poll(async () => (await admin.query(cut)).rowCount, { timeout }).toBe(1);
    await admin.query('COMMIT');
    expect(await verified).toMatchObject({ records: 2_000, problems: [] });
  });
});
