import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { utf8 } from '../../../base/bytes.ts';
import { silentLog } from '../../../base/observe/log.ts';
import { seededRandom } from '../../../base/random.ts';
import { pageBytes } from '../../kv/sqlite/transactions.ts';
import { databasePath, openDatabase } from './database.ts';

const keyAt = (at: number) => utf8(`key ${1_000_000 + at}`);

async function* oldRecords() {
  for (let first = 0; first < 260_000; first += 10_000)
    yield Array.from({ length: 10_000 }, (_, at) => ({ key: keyAt(first + at), value: utf8('old'), revision: 1 }));
}

test('a start gives up a large database in which the write of a page was lost', { timeout: 120_000 }, async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-database-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const open = () => openDatabase({ folder, random: seededRandom(1), log: silentLog });
  const filled = await open();
  await filled.restore({ status: { revision: 1, trimmedTo: 1, incarnation: 'first' }, batches: oldRecords() });
  await filled.close();
  const before = await readFile(databasePath(folder));
  const changed = await open();
  await changed.commit({ put: [{ key: keyAt(1234), value: utf8('new') }] });
  await changed.close();
  const image = await readFile(databasePath(folder));
  const at = Math.floor(before.indexOf(keyAt(1234)) / pageBytes) * pageBytes;
  before.copy(image, at, at, at + pageBytes);
  await writeFile(databasePath(folder), image);

  const kv = await open();
  onTestFinished(() => kv.close());
  // A fast machine finds the damage during the start, and opens an empty database.
  await expect.poll(async () => kv.hasFailed || (await kv.status()).revision === 0, { timeout: 60_000 }).toBe(true);
});
