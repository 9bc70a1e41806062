/** Damages the files of a stopped PostgreSQL, or its rows. Each case has its own schema. */
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import pg from 'pg';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { createWithoutChecksums } from '../../../../test/support/postgres-checksums.ts';
import { type LocalPostgres, startLocalPostgres } from '../../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../../tools/engines/postgres.ts';
import { utf8 } from '../../../base/bytes.ts';
import { everything, put, refused } from '../conformance/support.conformance.ts';
import type { Kv } from '../kv.ts';
import { openPostgresKv } from './postgres-kv.ts';

const missing = whyNoPostgres();
if (missing !== undefined) test.skip(`damage in PostgreSQL: skipped: ${missing}`);

const pageBytes = 8192;
const record = put('the key', 'the value');
const { key } = record;
let directory: string;
let server: LocalPostgres;
let stores = 0;

const start = () => startLocalPostgres({ directory, settings: ['fsync=off'] });

async function sql(text: string): Promise<Record<string, string> | undefined> {
  const client = new pg.Client({ connectionString: server.url, options: `-c search_path=store${stores}` });
  await client.connect();
  try {
    return (await client.query(text)).rows?.[0];
  } finally {
    await client.end();
  }
}

async function open(): Promise<Kv> {
  const kv = await openPostgresKv({ url: server.url, schema: `store${stores}` });
  onTestFinished(() => kv.close());
  return kv;
}

async function newStore(): Promise<Kv> {
  stores++;
  const kv = await open();
  await kv.commit({ put: [record, put('another', '1'), put('deleted', '1')] });
  await kv.commit({ delete: [utf8('deleted')] });
  return kv;
}

async function withDamagedFile(relation: string, damage: (image: Buffer) => void): Promise<Kv> {
  await (await newStore()).close();
  return reopenDamaged(relation, damage);
}

async function reopenDamaged(relation: string, damage: (image: Buffer) => void): Promise<Kv> {
  const row = await sql(
    `SELECT current_setting('data_directory') || '/' || pg_relation_filepath('${relation}') AS path`,
  );
  await server.stop();
  const image = await readFile(String(row?.path));
  damage(image);
  await writeFile(String(row?.path), image);
  server = await start();
  return open();
}

async function expectReported(kv: Kv): Promise<void> {
  expect((await kv.verify()).problems).toHaveLength(1);
  await refused(kv.confirmReads(2), 'catalog.damaged');
}

async function followAdvice(kv: Kv): Promise<void> {
  await sql(/REINDEX TABLE \S+/.exec(String((await kv.verify()).problems))?.[0] ?? '');
  expect((await kv.verify()).problems).toEqual([]);
}

describe.skipIf(missing !== undefined)('damage in PostgreSQL', () => {
  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), 'copyset-postgres-'));
    await createWithoutChecksums(directory);
    server = await start();
  });

  afterAll(async () => {
    await server.stop();
    await rm(directory, { recursive: true });
  });

  test.each(['the key', 'the value'])('a flipped bit in %s fails only the calls that use the record', async (text) => {
    const kv = await withDamagedFile('entries', (image) => image.write('T', image.indexOf(text)));
    const failing = [
      kv.get(key),
      kv.range({ from: key, to: utf8('z'), limit: 1 }),
      everything(kv),
      kv.commit({ expect: [{ kind: 'absent', key }] }),
      kv.commit({ expect: [{ kind: 'empty-range', from: key, to: utf8('z') }] }),
      kv.commit({ expect: [{ kind: 'value', key, value: utf8('The value') }] }),
    ];
    await Promise.all([
      ...failing.map((call) => refused(call, 'catalog.damaged')),
      expect(kv.get(utf8('another'))).resolves.toMatchObject({ revision: 1 }),
      expect(kv.commit({ put: [put('new', '1')] })).resolves.toMatchObject({ committed: true }),
    ]);
    await expectReported(kv);
  });

  test('a damaged key that sorts beyond a page of large records is not omitted', async () => {
    const filled = await newStore();
    for (let at = 10; at < 30; at++) await filled.commit({ put: [put(`key-${at}`, new Uint8Array(500_000))] });
    await filled.close();
    const kv = await reopenDamaged('entries', (image) => image.write('o', image.indexOf('key-11')));
    await refused(kv.range({ from: utf8('k'), to: utf8('z'), limit: 1000 }), 'catalog.damaged');
  });

  test.each(['log_bytes', 'deleted_to'])('a flipped bit in %s does not affect trimming', async (column) => {
    const kv = await newStore();
    const before = await kv.status();
    await sql(`UPDATE head SET ${column} = ${column} # (1::bigint << 45)`);
    expect(await kv.status()).toEqual(before);
    await kv.trim(2);
    const left = await sql('SELECT deleted_to, log_bytes, (SELECT count(*) FROM log) FROM head');
    expect(left).toEqual({ deleted_to: '2', log_bytes: '0', count: '0' });
  });

  test('a zeroed page is noticed, although PostgreSQL takes it for an empty one', async () => {
    await expectReported(await withDamagedFile('entries', (image) => image.fill(0)));
  });

  test('a flipped bit in the index is noticed, and the advice repairs it', async () => {
    const kv = await withDamagedFile('entries_pkey', (image) => image.write('u', image.indexOf('the key')));
    await expectReported(kv);
    await followAdvice(kv);
  });

  test('the advice repairs an index that lacks a record', async () => {
    // The field `pd_lower` of the only leaf is the end of its list of items.
    const at = pageBytes + 12;
    const kv = await withDamagedFile('entries_pkey', (image) => image.writeUInt16LE(image.readUInt16LE(at) - 4, at));
    await expectReported(kv);
    await followAdvice(kv);
  });

  test('a flipped bit in the high key of a leaf does not cut ranges short', async () => {
    const filled = await newStore();
    await Promise.all(Array.from({ length: 600 }, (_, at) => filled.commit({ put: [put(`key-${1000 + at}`, '')] })));
    await filled.close();
    let lastOfLeaf = 0;
    const kv = await reopenDamaged('entries_pkey', (image) => {
      // The high key is the first item of the leaf, and a copy of the first key of the next leaf.
      const at = image.indexOf('key-', pageBytes + (image.readUInt16LE(pageBytes + 24) & 0x7fff));
      lastOfLeaf = Number(image.toString('latin1', at + 4, at + 8)) - 1;
      image.write('o', at);
    });
    const [from, to] = [utf8(`key-${lastOfLeaf}+`), utf8('l')];
    await refused(kv.range({ from: utf8('k'), to, limit: 1000 }), 'catalog.damaged');
    await refused(kv.range({ from, to, limit: 1 }), 'catalog.damaged');
    expect(await kv.commit({ expect: [{ kind: 'empty-range', from, to }] })).toMatchObject({ committed: false });
    await expectReported(kv);
    await followAdvice(kv);
  });

  const damageAndRepair = async (kv: Kv) => {
    await sql('CREATE TABLE saved AS TABLE entries; DELETE FROM entries');
    await expectReported(kv);
    await sql('INSERT INTO entries TABLE saved');
  };
  test.each([
    ['the index was rebuilt', () => sql('REINDEX TABLE entries')],
    ['rows were restored', damageAndRepair],
  ])('reads are not confirmed if %s since they began', async (_, repair) => {
    const kv = await newStore();
    const { revision } = await kv.status();
    await repair(kv);
    await refused(kv.confirmReads(revision), 'busy');
    await kv.commit({ put: [record] });
    await kv.confirmReads((await kv.status()).revision);
  });

  const readLog = (kv: Kv) => kv.changes(0, 10);
  test.each([
    ['the revision of a record', 'UPDATE entries SET revision = 3', everything],
    ['a delete in the log', 'UPDATE log SET change = set_byte(change, 6, 0) WHERE revision = 2', readLog],
    ['the end of the log', 'DELETE FROM log WHERE revision = 2', readLog],
    ['the head', 'ALTER TABLE head DROP CONSTRAINT head_check; UPDATE head SET trimmed_to = 2', readLog],
  ])('damage to %s is an error', async (_, statement, read) => {
    const kv = await newStore();
    await sql(statement);
    await refused(read(kv), 'catalog.damaged');
    await expectReported(kv);
  });
});
