/** The sweep tries one place in each file. These files are small enough to try all. */

import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { withChecksumLine } from '../../../src/base/config/checksum-line.ts';
import { readConfigFile } from '../../../src/base/config/file.ts';
import { systemRandom as random } from '../../../src/base/random.ts';
import { readBackupKey } from '../../../src/contracts/options/secret-files.ts';
import { newId } from '../../../src/contracts/storage/ids.ts';
import { serverTable } from '../../../src/server/options/table.ts';
import { openOsDisk } from '../../../src/store/disk/os/os-disk.ts';
import { newAccessKey, readRootKey, writeRootKey } from '../../../src/store/startup/directory/root-key.ts';
import { readStoreFile, writeStoreFile } from '../../../src/store/startup/directory/store-file.ts';
import { createMasterKeys, readMasterKeys } from '../../../src/store/startup/master-key-file.ts';
import { runHere } from '../../support/run-command.ts';

type Use = (path: string) => Promise<unknown>;

const diskOf = (path: string) => openOsDisk(dirname(path));
const configuration = withChecksumLine('# A comment\nzone: a\nrack: r123456\n');
const readValues: Use = async (path) =>
  [...(await readConfigFile(serverTable, path, ['zone', 'rack', 'tls'])).entries.values()].map(({ value }) => value);

async function pathOf(name: string): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-small-file-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  return join(directory, name);
}

test.each<[string, Use, Use]>([
  ['master-key', createMasterKeys, readMasterKeys],
  ['backup-key', (path) => runHere('backup', 'create-key', path), readBackupKey],
  ['root-key.json', (path) => writeRootKey(diskOf(path), newAccessKey(random)), (path) => readRootKey(diskOf(path))],
  [
    'store.json',
    (path) => writeStoreFile(diskOf(path), { storeId: newId(random), initialised: true, volumes: [], node: 'a' }),
    (path) => readStoreFile(diskOf(path)),
  ],
  ['node.yaml', (path) => writeFile(path, configuration), readValues],
])('a damaged %s is refused by name, unless it still says the same', async (name, write, read) => {
  const path = await pathOf(name);
  await write(path);
  const [bytes, content] = [readFileSync(path), await read(path)];
  const flipped = [...bytes].map((byte, at) => bytes.with(at, byte ^ 1));
  for (const damaged of [...flipped, new Uint8Array(bytes.length), bytes.subarray(0, -5)]) {
    // Truncating the file instead would make some file systems sync it.
    rmSync(path);
    writeFileSync(path, damaged);
    const found = await read(path).catch((error: Error) => error);
    if (found instanceof Error) expect(found.message).toContain(path);
    else expect({ found }).toMatchObject({ found: content });
  }
});

test('an operator can append to node.yaml, and change it after deleting its first line', async () => {
  const path = await pathOf('node.yaml');
  await writeFile(path, `${configuration}tls: site\n`);
  expect(await readValues(path)).toEqual(['a', 'r123456', 'site']);
  await writeFile(path, configuration.replace(/.*\n/, '').replace('zone: a', 'zone: b'));
  expect(await readValues(path)).toEqual(['b', 'r123456']);
});
