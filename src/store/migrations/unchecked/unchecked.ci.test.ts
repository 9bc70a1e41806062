/** The layouts are written here as their releases did. test/server/upgrade has the databases of the real programs. */
import { randomUUID } from 'node:crypto';
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import pg from 'pg';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { earlierRecords, keptLines, linesIn, linesOf } from '../../../../test/support/earlier-catalog.ts';
import { startEtcd, whyNoEtcd } from '../../../../tools/engines/etcd.ts';
import { startLocalPostgres } from '../../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../../tools/engines/postgres.ts';
import { concatBytes, utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { silentLog } from '../../../base/observe/log.ts';
import { systemRandom } from '../../../base/random.ts';
import { MiB } from '../../../base/units.ts';
import { newId, type ProcessId } from '../../../contracts/storage/ids.ts';
import { heartbeatCodec, leaseCodec, nodeKeys } from '../../catalog/records/lease.ts';
import { isUncheckedError } from '../../kv/checksum.ts';
import { Endpoint } from '../../kv/etcd/endpoint.ts';
import { openEtcdKv } from '../../kv/etcd/etcd-kv.ts';
import { transactionCall } from '../../kv/etcd/member.ts';
import type { Kv, Put } from '../../kv/kv.ts';
import { MemoryKv } from '../../kv/memory/memory-kv.ts';
import { openPostgresKv } from '../../kv/postgres/postgres-kv.ts';
import { openSqliteKv } from '../../kv/sqlite/sqlite-kv.ts';
import { migrateCopy, migrateFormat } from '../catalog.ts';
import { convertArbiter, convertCatalog, type UncheckedDatabase } from './database.ts';
import { openUncheckedEtcd } from './etcd.ts';
import { openUncheckedPostgres } from './postgres.ts';
import { findUncheckedSqlite } from './sqlite.ts';

/** `commit` does what the earlier release did. */
type Database = {
  commit(put: readonly Put[]): Promise<unknown>;
  openUnchecked(): Promise<UncheckedDatabase>;
  open(): Promise<Kv>;
};

const records = earlierRecords(6_000);

async function newMigration() {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-unchecked-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  return { directory, clock: systemClock, log: silentLog, process: newId<ProcessId>(systemRandom), storeId: undefined };
}

async function startEtcdEngine(stack: AsyncDisposableStack, ...flags: string[]) {
  const { endpoint } = stack.adopt(await startEtcd(...flags), (etcd) => etcd.stop());
  const raw = stack.adopt(new Endpoint(endpoint, { clock: systemClock, callTimeoutMs: 30_000 }), (each) =>
    each.close(),
  );
  return async (): Promise<Database> => {
    const options = { endpoints: [endpoint], prefix: utf8(`${randomUUID()}/`) };
    const putOf = (key: Uint8Array, value = utf8('')) =>
      ({ request: { case: 'requestPut', value: { key: concatBytes(options.prefix, key), value } } }) as const;
    await raw.call(transactionCall, { success: [putOf(utf8('m'), utf8(endpoint)), putOf(utf8('t'), utf8('1'))] });
    return {
      commit: (put) => {
        const success = [...put.map(({ key, value }) => putOf(concatBytes(utf8('d'), key), value)), putOf(utf8('c'))];
        return raw.call(transactionCall, { success });
      },
      openUnchecked: () => openUncheckedEtcd(options),
      open: () => openEtcdKv(options),
    };
  };
}

async function startPostgresEngine(stack: AsyncDisposableStack) {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-postgres-'));
  stack.defer(() => rm(directory, { recursive: true }));
  const { url } = stack.adopt(await startLocalPostgres({ directory, settings: ['fsync=off'] }), (each) => each.stop());
  const raw = stack.adopt(new pg.Client(url), (client) => client.end());
  await raw.connect();
  return async (): Promise<Database> => {
    const schema = `store_${newId(systemRandom)}`;
    await raw.query(`CREATE SCHEMA ${schema}; SET search_path = ${schema};
      CREATE TABLE entries (key bytea PRIMARY KEY, value bytea NOT NULL, revision bigint NOT NULL);
      CREATE TABLE log (revision bigint PRIMARY KEY, change bytea NOT NULL);
      CREATE TABLE head AS SELECT 1 id, 1 format, 0::bigint revision, 0 trimmed_to, 'first' incarnation, 0 connects`);
    const commit = `WITH next AS (UPDATE head SET revision = revision + 1 RETURNING revision)
      INSERT INTO entries SELECT unnest($1::bytea[]), unnest($2::bytea[]), revision FROM next
      ON CONFLICT (key) DO UPDATE SET value = excluded.value, revision = excluded.revision`;
    return {
      commit: (put) => raw.query(commit, [put.map(({ key }) => key), put.map(({ value }) => value)]),
      openUnchecked: () => openUncheckedPostgres(url, schema),
      open: () => openPostgresKv({ url, schema }),
    };
  };
}

async function fill(database: Pick<Database, 'commit'>, put = records): Promise<void> {
  for (let at = 0; at < put.length; at += 100) await database.commit(put.slice(at, at + 100));
}

async function expectMigrated(database: Pick<Database, 'open'>, { directory }: { directory: string }): Promise<void> {
  const model = new MemoryKv({ random: systemRandom });
  await fill({ commit: (put) => model.commit({ put }) });
  await migrateCopy(model, { clock: systemClock });
  const kv = await database.open();
  onTestFinished(() => kv.close());
  expect((await kv.verify()).problems).toEqual([]);
  await migrateFormat(kv, { directory, clock: systemClock, log: silentLog });
  expect(await linesIn(kv)).toEqual(await linesIn(model));
  expect((await kv.verify()).problems).toEqual([]);
  expect(keptLines(directory)).toEqual(linesOf(records));
}

describe.for([
  ['etcd', whyNoEtcd(), startEtcdEngine],
  ['PostgreSQL', whyNoPostgres(), startPostgresEngine],
] as const)('%s', ([name, missing, startEngine]) => {
  if (missing !== undefined) return test.skip(`${name}: skipped: ${missing}`);
  const stack = new AsyncDisposableStack();
  let create: () => Promise<Database>;
  beforeAll(async () => {
    create = await startEngine(stack);
  });
  afterAll(() => stack.disposeAsync());

  test('the driver refuses the layout until an interrupted conversion has been completed', async () => {
    const [database, migration] = [await create(), await newMigration()];
    await fill(database);
    await expect(database.open()).rejects.toSatisfy(isUncheckedError);
    {
      await using first = await database.openUnchecked();
      const onProgress = ({ step }: { step: string }) => {
        if (step === 'adding checksums') throw new Error('crash');
      };
      await expect(convertCatalog(first, { ...migration, onProgress })).rejects.toThrow('crash');
    }
    await expect(database.open()).rejects.toSatisfy(isUncheckedError);
    await using second = await database.openUnchecked();
    await convertCatalog(second, migration);
    await expectMigrated(database, migration);
  });

  test('of several nodes that convert at once, the late ones are told to look again', async () => {
    const database = await create();
    await fill(database);
    const nodes = await Promise.all([newMigration(), newMigration(), newMigration()]);
    const convert = async (node: (typeof nodes)[0]) => {
      await using unchecked = await database.openUnchecked();
      await convertCatalog(unchecked, node);
      return node;
    };
    const results = await Promise.allSettled(nodes.map(convert));
    const outcomes = results.map((result) => (result.status === 'fulfilled' ? 'done' : String(result.reason.code)));
    expect(outcomes.toSorted()).toEqual(['conflict', 'conflict', 'done']);
    await expectMigrated(database, nodes[outcomes.indexOf('done')] ?? nodes[0]);
  });

  test('a running node prevents the conversion, and so does one that starts while the copy is kept', async () => {
    const [database, migration] = [await create(), await newMigration()];
    const keys = nodeKeys('gpu-1');
    const lease = leaseCodec.encode({ token: 1, process: migration.process, endpoint: 'http://gpu-1:9000' });
    await fill(database, [...records, { key: keys.lease, value: lease }]);
    const renew = () => database.commit([{ key: keys.heartbeat, value: heartbeatCodec.encode({ count: 1 }) }]);
    await using unchecked = await database.openUnchecked();

    const renewing = { ...systemClock, sleep: async () => void (await renew()) };
    await expect(convertCatalog(unchecked, { ...migration, clock: renewing })).rejects.toThrow('Stop node gpu-1 at');
    expect(await readdir(migration.directory)).toEqual([]);

    const { revision } = await unchecked.range({ from: utf8('B'), limit: 1 });
    await renew();
    await expect(unchecked.addChecksums({ revision })).rejects.toMatchObject({ code: 'conflict' });
    expect(await linesIn(unchecked)).toEqual(linesOf(records));
  });

  test('an arbiter keeps its records, and is converted only when no site writes to it', async () => {
    const database = await create();
    const put = [{ key: utf8('home/bucket/0'), value: utf8('east') }];
    await database.commit(put);
    await using unchecked = await database.openUnchecked();
    const writing = { ...systemClock, sleep: async () => void (await database.commit(put)) };
    await expect(convertArbiter(unchecked, writing, {})).rejects.toThrow('upgrade that site');

    await convertArbiter(unchecked, { ...systemClock, sleep: async () => undefined }, {});
    const kv = await database.open();
    onTestFinished(() => kv.close());
    expect(await linesIn(kv)).toEqual(linesOf(put));
  });
});

test('an etcd that is nearly full is left to its release', async ({ skip }) => {
  const missing = whyNoEtcd();
  skip(missing !== undefined, missing);
  await using stack = new AsyncDisposableStack();
  const create = await startEtcdEngine(stack, `--quota-backend-bytes=${8 * MiB}`);
  const [database, migration] = [await create(), await newMigration()];
  await fill(database, earlierRecords(10));
  await using unchecked = await database.openUnchecked();
  const filled = async () => {
    await database.commit([{ key: utf8('G'), value: new Uint8Array(100_000) }]);
    return (await unchecked.space?.({}))?.usedBytes;
  };
  await expect.poll(filled, { interval: 50, timeout: 60_000 }).toBeGreaterThan(0.82 * 8 * MiB);

  const before = await linesIn(unchecked);
  await expect(convertCatalog(unchecked, migration)).rejects.toThrow('etcd is too full');
  expect(await linesIn(unchecked)).toEqual(before);
});

test('the SQLite file of a development site is replaced', async () => {
  const migration = await newMigration();
  const path = join(migration.directory, 'site.sqlite');
  {
    using raw = new DatabaseSync(path);
    raw.exec(`PRAGMA journal_mode = WAL; CREATE TABLE meta (name TEXT PRIMARY KEY, value ANY);
      CREATE TABLE entries (key BLOB PRIMARY KEY, value BLOB, revision INTEGER) WITHOUT ROWID; BEGIN`);
    for (const { key, value } of records) raw.prepare('INSERT INTO entries VALUES (?, ?, 1)').run(key, value);
    raw.exec('COMMIT');
  }
  {
    await using unchecked = findUncheckedSqlite(path) as UncheckedDatabase;
    await convertCatalog(unchecked, migration);
  }
  expect(findUncheckedSqlite(path)).toBeUndefined();
  await expectMigrated({ open: () => openSqliteKv({ path, random: systemRandom }) }, migration);
});
