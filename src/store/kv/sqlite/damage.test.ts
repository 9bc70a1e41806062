/** Damages the bytes of the database's file. Nothing may be believed that differs from what was written. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { sized } from '../../../../test/support/size.ts';
import { hex, successor, utf8 } from '../../../base/bytes.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { seededRandom } from '../../../base/random.ts';
import { everything, put, refused } from '../conformance/support.conformance.ts';
import type { Kv } from '../kv.ts';
import { openSqliteKv, type SqliteKv } from './sqlite-kv.ts';
import { pageBytes } from './transactions.ts';

const directory = mkdtempSync(join(tmpdir(), 'copyset-damage-'));
const path = join(directory, 'catalog.db');
const random = seededRandom(1);
const names = Array.from({ length: 60 }, (_, at) => `key ${100 + at}`);
const putAll = (kv: Kv, text: string) => kv.commit({ put: names.map((name) => put(name, text.repeat(40))) });
let older: Buffer;
let intact: Buffer;
let content: string;

afterAll(() => rmSync(directory, { recursive: true }));
beforeAll(async () => {
  await withFile(Buffer.alloc(0), (kv) => putAll(kv, 'old'));
  older = readFileSync(path);
  content = await withFile(older, async (kv) => {
    await putAll(kv, 'new');
    await kv.commit({ delete: [utf8('key 159')] });
    await kv.trim(2);
    return contentOf(kv);
  });
  intact = readFileSync(path);
});

async function withFile<T>(image: Buffer, work: (kv: SqliteKv) => Promise<T>): Promise<T> {
  for (const suffix of ['', '-wal', '-shm']) rmSync(path + suffix, { force: true });
  writeFileSync(path, image);
  const kv = await openSqliteKv({ path, random });
  try {
    return await work(kv);
  } finally {
    await kv.close();
  }
}

async function contentOf(kv: Kv): Promise<string> {
  const found = await Promise.all(names.map((name) => kv.get(utf8(name))));
  const all = [await kv.status(), await everything(kv), found, await kv.changes(2, 10)];
  return JSON.stringify(all, (_, value) => (value instanceof Uint8Array ? hex(value) : value));
}

function flipped(positions: readonly number[], mask: number): Buffer {
  const image = Buffer.from(intact);
  for (const at of positions) image.writeUInt8(image.readUInt8(at) ^ mask, at);
  return image;
}

/** Free space may contain earlier copies of the text, so all of them are changed. */
function flippedIn(text: string, offset: number, mask: number): Buffer {
  const found = [...intact.toString('latin1').matchAll(new RegExp(text, 'g'))];
  return flipped(
    found.map(({ index }) => index + offset),
    mask,
  );
}

function changedBy(sql: string): Buffer {
  const copy = join(directory, 'changed.db');
  writeFileSync(copy, intact);
  const database = new DatabaseSync(copy);
  database.exec(sql);
  database.close();
  return readFileSync(copy);
}

/** Returns whether the damage was reported. If it was not, the store must work as if there were none. */
async function isReported(image: Buffer, what: string): Promise<boolean> {
  try {
    await withFile(image, async (kv) => {
      await kv.confirmReads(0);
      expect((await contentOf(kv)) === content, what).toBe(true);
      await (await kv.stage([{ put: [put('another', '')] }])).discard();
    });
    return false;
  } catch (cause) {
    if (isCopysetError(cause, 'catalog.damaged')) return true;
    throw new Error(what, { cause });
  }
}

const key = utf8('key 110');
const bounds = { from: key, to: successor(key) };
const uses: readonly ((kv: SqliteKv) => Promise<unknown>)[] = [
  (kv) => kv.get(key),
  (kv) => kv.range({ ...bounds, limit: 1 }),
  (kv) => kv.range({ ...bounds, limit: 10 }),
  (kv) => kv.range({ from: utf8('key 105'), to: utf8('key 115'), limit: 100 }),
  (kv) => kv.commit({ expect: [{ kind: 'absent', key }] }),
  (kv) => kv.commit({ expect: [{ kind: 'empty-range', ...bounds }] }),
  (kv) => kv.commit({ expect: [{ kind: 'value', key, value: utf8('new'.repeat(40)) }] }),
  (kv) => kv.commit({ delete: [key] }),
  async (kv) => Array.fromAsync((await kv.snapshot()).batches),
];

test.each([
  ['a key that sorts later', () => flippedIn('key 110', 0, 0x10)],
  ['a key that sorts earlier', () => flippedIn('key 110', 0, 0x40)],
  ['a value', () => flippedIn('key 110', 20, 1)],
  ['a revision', () => changedBy("UPDATE entries SET revision = 3 WHERE key = CAST('key 110' AS BLOB)")],
])('a flipped bit in %s is an error for every use of the record, and the store fails', async (_, damage) => {
  const image = damage();
  for (const use of uses) {
    await withFile(image, async (kv) => {
      await refused(use(kv), 'catalog.damaged');
      expect(kv.hasFailed).toBe(true);
    });
  }
});

test.each([
  ['a damaged delete', () => flippedIn('key 159', 6, 1)],
  ['a missing change', () => changedBy('DELETE FROM log')],
])('%s in the log is an error', async (what, damage) => {
  await refused(
    withFile(damage(), (kv) => kv.changes(2, 10)),
    'catalog.damaged',
  );
  expect(await isReported(damage(), what)).toBe(true);
});

test('a lost record stops snapshots, and is still noticed after its key was written again', async () => {
  const image = changedBy("DELETE FROM entries WHERE key = CAST('key 110' AS BLOB)");
  await withFile(image, async (kv) => refused(Array.fromAsync((await kv.snapshot()).batches), 'catalog.damaged'));
  await withFile(image, async (kv) => {
    await kv.commit({ put: [put('key 110', 'again')] });
    await refused(kv.confirmReads(3), 'catalog.damaged');
  });
});

test('verification notices that the open file was overwritten with an older version', () =>
  withFile(intact, async (kv) => {
    writeFileSync(path, older);
    expect((await kv.verify()).problems).toHaveLength(1);
  }));

test('every page that is zeroed, cut off or put back is reported, unless it does not matter', async () => {
  let outdated = 0;
  for (let at = 0; at < intact.length; at += pageBytes) {
    const image = Buffer.from(intact).fill(0, at, at + pageBytes);
    await isReported(image, `zeros at ${at}`);
    await isReported(intact.subarray(0, at + 100), `the end after ${at}`);
    if (at >= older.length) continue;
    older.copy(image, at, at, at + pageBytes);
    if (await isReported(image, `an old page at ${at}`)) outdated++;
  }
  expect(outdated).toBeGreaterThan(3);
});

test("a flipped bit in SQLite's own structures is reported, unless it does not matter", async () => {
  const [writeVersionAt, applicationIdAt] = [18, 68];
  for (const at of [
    writeVersionAt,
    applicationIdAt,
    intact.indexOf('revision INTEGER'),
    intact.indexOf('"format"') + 9,
  ])
    expect(await isReported(flipped([at], 4), `byte ${at}`)).toBe(true);
  for (let round = 0; round < sized({ sample: 100, full: 3_000 }); round++) {
    // A page has its header at its start, and is filled from its end.
    const offset = round % 2 === 0 ? random.integer(120) : pageBytes - 1 - random.integer(400);
    const [at, bit] = [random.integer(intact.length / pageBytes) * pageBytes + offset, random.integer(8)];
    await isReported(flipped([at], 1 << bit), `bit ${bit} of byte ${at}`);
  }
}, 300_000);
