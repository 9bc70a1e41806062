/** What can go wrong before a migration must leave the store to the release that wrote it. */
import { execFileSync } from 'node:child_process';
import { globSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { expect, onTestFinished, test } from 'vitest';
import { CopysetError } from '../../../src/base/errors.ts';
import { readFormatLevel } from '../../../src/store/catalog/format-level.ts';
import { openCatalogAt } from '../../../src/store/startup/catalog/catalog-url.ts';
import { restoreCatalog } from '../../../src/store/startup/catalog/restore-catalog.ts';
import { startEtcd, whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { type CopysetProgram, copyset, launchDev, whenReady } from '../../support/dev-process.ts';
import { earlierRecords, earlierStoreId } from '../../support/earlier-catalog.ts';
import { openExample, scratchFolder } from './baseline/examples.ts';

const filesOf = (directory: string) =>
  ['store.json', 'catalog/catalog.sqlite'].map((name) => readFileSync(join(directory, name), 'hex'));

async function refusalOf(program: CopysetProgram): Promise<string> {
  await expect(whenReady(program).then((server) => server.end())).rejects.toThrow(/ended with [1-3]/);
  return program.err;
}

test.each(['f6a5159', '6abb0f50'])('the database of %s stays if the journals are empty', async (release) => {
  await using example = await openExample(release, 'server');
  const directory = join(example.path, 'a');
  for (const file of globSync(`${directory}/volumes/*/journal/*`)) rmSync(file);
  const before = filesOf(directory);
  expect(await refusalOf(launchDev(directory, []))).toContain('No journal has the last commits');
  expect(filesOf(directory)).toEqual(before);
  expect(globSync(`${directory}/volumes/*/journal/*`)).toEqual([]);
});

test('the database stays if the journals are older than it', async () => {
  await using example = await openExample('6abb0f50', 'server');
  const directory = join(example.path, 'a');
  {
    using database = new DatabaseSync(join(directory, 'catalog/catalog.sqlite'));
    database.exec("INSERT INTO log SELECT 1000000, 0, x'4f', NULL");
  }
  const before = filesOf(directory);
  expect(await refusalOf(launchDev(directory, []))).toContain('No journal has the last commits');
  expect(filesOf(directory)).toEqual(before);
});

test('the database without checksums stays if its copy cannot be kept', async () => {
  await using example = await openExample('f6a5159', 'server');
  const directory = join(example.path, 'a');
  const before = filesOf(directory);
  symlinkSync('/dev/full', join(directory, 'catalog-level-1.gz.new'));
  expect(await refusalOf(launchDev(directory, []))).toContain('its copy cannot be written');
  expect(filesOf(directory)).toEqual(before);
  expect(globSync(`${directory}/catalog/new`)).toEqual([]);
});

test.each(['recover', 'verify', 'rebuild'])('`catalog %s` does not take an earlier store for damaged', async (verb) => {
  await using example = await openExample('6abb0f50', 'server');
  const directory = join(example.path, 'a');
  const before = filesOf(directory);
  const { code, out, err } = await copyset('catalog', verb, '--dir', directory);
  expect([code, out + err]).toEqual([2, expect.stringContaining('start its server once')]);
  expect(filesOf(directory)).toEqual(before);
});

test('`catalog recover` names the disks for which the start of a store with checksums waits', async () => {
  await using example = await openExample('dfbf5e47', 'server');
  const directory = join(example.path, 'a');
  const [, ...lost] = globSync(`${directory}/volumes/*/journal/snapshot-*`).map((file) => join(file, '../..'));
  for (const volume of lost) rmSync(volume, { recursive: true, force: true });
  const { out, err } = await copyset('catalog', 'recover', '--dir', directory);
  expect(out + err).toMatch(/mount these disks/);
});

test('one journal that hangs does not hold up the migration', async () => {
  await using example = await openExample('f6a5159', 'server');
  const directory = join(example.path, 'a');
  for (const file of globSync(`${directory}/volumes/v1/journal/*snap*`)) {
    rmSync(file);
    execFileSync('mkfifo', [file]);
  }
  await using server = await whenReady(launchDev(directory, []));
  await expect.poll(() => server.err).toContain('has been migrated');
});

test('an interrupted restore of an earlier catalog can be repeated', async ({ skip }) => {
  const missing = whyNoEtcd();
  skip(missing !== undefined, missing);
  const etcd = await startEtcd();
  onTestFinished(() => etcd.stop());
  await using folder = await scratchFolder();
  const catalog = `etcd://${etcd.endpoint}/copyset`;
  const restore = { directory: folder.path, catalog, storeId: earlierStoreId, atMs: 1 };
  async function* records(...more: { key: Uint8Array; value: Uint8Array }[]) {
    yield* [...earlierRecords(10), ...more];
  }
  const unreadable = { key: Buffer.from('Ulast'), value: Uint8Array.of(1, 1, 9) };
  await expect(restoreCatalog({ ...restore, records: records(unreadable) })).rejects.toBeInstanceOf(CopysetError);

  await restoreCatalog({ ...restore, records: records() });
  const kv = await openCatalogAt(catalog);
  onTestFinished(() => kv.close());
  expect(await readFormatLevel(kv)).toBe(14);
});
