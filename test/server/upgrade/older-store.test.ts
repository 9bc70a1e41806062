/** Data from a development build is refused and left unchanged, and the error says what to do. */
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { concatBytes, utf8 } from '../../../src/base/bytes.ts';
import { lowestFormatLevel, supportedFormatLevel } from '../../../src/base/format-level.ts';
import { createSnapshot } from '../../../src/features/backup/create-snapshot.ts';
import { Keys } from '../../../src/features/backup/repository/seal.ts';
import { encodeLine } from '../../../src/store/volume/identity.ts';
import { Backups, folders, secret } from '../../features/backup/in-memory.ts';
import { runWithText } from '../../support/run-command.ts';

const format = lowestFormatLevel - 1;
const storeId = '0123456789abcdef';
const store = JSON.stringify({ format, storeId, initialised: true, volumes: [] });
const volume = encodeLine({ format: 'copyset-volume', version: format }, { storeId });
const advice = '`copyset import --all-buckets';

test.each([
  ['dev', 'store.json', store, advice],
  ['dev', 'nodes/node1/store.json', store, advice],
  ['dev --sites 2', 'sites/a/store.json', store, advice],
  ['catalog rebuild', 'store.json', store, advice],
  ['catalog rebuild', 'volumes/v1/identity.json', volume, advice],
  ['node invite', 'site.json', JSON.stringify({ format }), advice],
  ['edge serve', 'edge.json', '{}', 'with an empty directory'],
])('`copyset %s` refuses an older %s, and changes nothing', async (command, name, content, remedy) => {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-older-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  await mkdir(dirname(join(directory, name)), { recursive: true });
  const files = Object.entries({ [name]: content, lock: '', 'run.json': 'of a crashed server' });
  for (const [file, bytes] of files) await writeFile(join(directory, file), bytes);
  const names = await readdir(directory, { recursive: true });

  const { code, err } = await runWithText([...command.split(' '), '--dir', directory]);
  expect([code, err]).toEqual([2, expect.stringContaining(remedy)]);
  expect(await readdir(directory, { recursive: true })).toEqual(names);
  for (const [file, bytes] of files) expect(await readFile(join(directory, file))).toEqual(Buffer.from(bytes));
});

test.each([
  [format, advice],
  [supportedFormatLevel + 1, 'supports levels up to'],
])('a backup of level %d is neither read nor continued', async (level, text) => {
  const backups = await Backups.start();
  await backups.put('key');
  const keys = new Keys(secret);
  const name = `snapshots/${'0'.repeat(32)}`;
  const header = concatBytes(utf8('CSB'), Uint8Array.of(level), keys.id);
  await backups.files.put(`${name}.1`, [header, ...keys.of(name).seal(utf8('a snapshot'), 0, header)], {});

  await expect(backups.repository.snapshots()).rejects.toThrow(text);
  await expect(backups.backUp()).rejects.toThrow(text);
  const listings = [...folders, 'reserve'].map((folder) => Array.fromAsync(backups.files.list(folder, {})));
  expect((await Promise.all(listings)).flat()).toHaveLength(1);
});

test('a backup whose blocks are named by another hash is neither read nor continued', async () => {
  const backups = await Backups.start();
  const keys = { rootKeyId: 'root', rootSecret: 'secret', dataKey: new Uint8Array(32) };
  const account = { ...keys, accountId: '1', hashAlgorithm: 0x12 };
  await createSnapshot(backups.repository, { ...backups.source, account }, { scope: 'store' });

  await expect(backups.open().snapshots()).rejects.toThrow('another hash than BLAKE3');
  await expect(backups.backUp()).rejects.toThrow('another hash than BLAKE3');
});
