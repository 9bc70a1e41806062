/** Data of a level that no release has written is refused and left unchanged, and the error says what to do. */
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { concatBytes, utf8 } from '../../../src/base/bytes.ts';
import { supportedFormatLevel } from '../../../src/contracts/storage/format-level.ts';
import { Keys } from '../../../src/features/backup/repository/seal.ts';
import { encodeLine } from '../../../src/store/volume/identity.ts';
import { Backups, folders, secret } from '../../features/backup/in-memory.ts';
import { runWithText } from '../../support/run-command.ts';

const unreleasedLevels = [7, 8, 9, 10, 12, 13];
const storeId = '0123456789abcdef';
const storeOf = (format: number) => JSON.stringify({ format, storeId, initialised: true, volumes: [] });
const volumeOf = (version: number) => encodeLine({ format: 'copyset-volume', version }, { storeId });
const advice = '`copyset import --all-buckets';

const places = [
  ['dev', 'store.json', storeOf],
  ['dev', 'nodes/node1/store.json', storeOf],
  ['dev --sites 2', 'sites/a/store.json', storeOf],
  ['catalog rebuild', 'store.json', storeOf],
  ['catalog rebuild', 'volumes/v1/identity.json', volumeOf],
  ['node invite', 'site.json', (format: number) => JSON.stringify({ format })],
  ['edge serve', 'edge.json', (format: number) => JSON.stringify({ format })],
] as const;
const cases = places.flatMap(([command, name, contentOf]) =>
  unreleasedLevels.map((level) => [command, name, level, contentOf(level)] as const),
);

test.each(cases)('`copyset %s` refuses a %s of level %d, and changes nothing', async (command, name, _, content) => {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-older-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  await mkdir(dirname(join(directory, name)), { recursive: true });
  const files = Object.entries({ [name]: content, lock: '', 'run.json': 'of a crashed server' });
  for (const [file, bytes] of files) await writeFile(join(directory, file), bytes);
  const names = await readdir(directory, { recursive: true });

  const { code, err } = await runWithText([...command.split(' '), '--dir', directory]);
  expect([code, err]).toEqual([2, expect.stringContaining(advice)]);
  expect(await readdir(directory, { recursive: true })).toEqual(names);
  for (const [file, bytes] of files) expect(await readFile(join(directory, file))).toEqual(Buffer.from(bytes));
});

test.each([
  ...unreleasedLevels.map((level) => [level, advice] as const),
  [supportedFormatLevel + 1, 'supports levels up to'] as const,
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
