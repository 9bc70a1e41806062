import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { open, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { DatabaseSync } from 'node:sqlite';
import { expect, test } from 'vitest';
import { diskConformance } from '../../../src/store/disk/disk.conformance.ts';
import { openOsDisk } from '../../../src/store/disk/os/os-disk.ts';
import { VirtualProcess } from '../process.ts';
import { nowMs, tester } from '../scheduler.ts';
import { mountDisk, type VirtualDisk } from './disk.ts';

diskConformance('a virtual disk', async () => {
  const disk = mountDisk('/disk', 1000);
  return { disk: openOsDisk('/disk'), dispose: async () => disk.fail() };
});

/** Runs `work` in many processes whose machines then lose power. Returns the different things that `look` has seen. */
async function outcomesOf<T>(work: (disk: VirtualDisk) => unknown, look: () => T): Promise<T[]> {
  const seen = new Set<T>();
  for (let round = 0; round < 60; round++) {
    const disk = mountDisk('/disk', 10);
    const program = new VirtualProcess(tester.machine);
    await program.run(() => work(disk));
    program.exit(null);
    disk.losePower();
    seen.add(look());
  }
  return [...seen].sort((left, right) => (left < right ? -1 : 1));
}

async function sync(path: string): Promise<void> {
  await using file = await open(path);
  await file.sync();
}

const content = Buffer.alloc(5_000, 1);

function stateOfFile(): string {
  if (!existsSync('/disk/file')) return 'missing';
  return readFileSync('/disk/file').equals(content) ? 'whole' : 'torn';
}

test.each([
  [['/disk/file', '/disk'], ['whole']],
  [['/disk/file'], ['missing', 'whole']],
  [['/disk'], ['torn', 'whole']],
])('after syncs of %j and a loss of power, a new file is %j', async (paths, outcomes) => {
  const work = async () => {
    await writeFile('/disk/file', content);
    for (const path of paths) await sync(path);
  };
  expect(await outcomesOf(work, stateOfFile)).toEqual(outcomes);
});

test('a rename and an unlink that were not synced survive independently, and the rename is atomic', async () => {
  const work = async (disk: VirtualDisk) => {
    for (const name of ['old', 'unlinked']) await writeFile(`/disk/${name}`, '');
    disk.sync();
    await rename('/disk/old', '/disk/new');
    await rm('/disk/unlinked');
  };
  expect(await outcomesOf(work, () => readdirSync('/disk').join())).toEqual([
    'new',
    'new,unlinked',
    'old',
    'old,unlinked',
  ]);
});

test('repeating a failed sync does not make the data durable', async () => {
  const work = async (disk: VirtualDisk) => {
    await writeFile('/disk/file', content);
    disk.setErrors({ sync: 1 });
    await expect(sync('/disk/file')).rejects.toThrow('EIO');
    disk.setErrors({});
    for (const path of ['/disk/file', '/disk']) await sync(path);
  };
  expect(await outcomesOf(work, stateOfFile)).toContain('torn');
});

test.each([
  ['FULL', [2]],
  ['NORMAL', [1, 2]],
])('with synchronous = %s, SQLite keeps %j of two rows if the first was checkpointed', async (setting, counts) => {
  const work = () =>
    new DatabaseSync('/disk/db').exec(`
      PRAGMA journal_mode = WAL; PRAGMA synchronous = ${setting}; CREATE TABLE rows (number);
      INSERT INTO rows VALUES (1); PRAGMA wal_checkpoint; INSERT INTO rows VALUES (2)`);
  const countRows = () => {
    using database = new DatabaseSync('/disk/db');
    return database.prepare('SELECT * FROM rows').all().length;
  };
  expect(await outcomesOf(work, countRows)).toEqual(counts);
});

test('a file occupies its disk until it has no name and is closed', async () => {
  const disk = mountDisk('/disk', 1);
  const file = await open('/disk/file', 'w');
  await expect(file.writeFile(Buffer.alloc(2 ** 21))).rejects.toThrow('ENOSPC');
  await rm('/disk/file');
  expect(disk.freeBytes).toBe(0);
  await file.close();
  expect(disk.freeBytes).toBe(2 ** 20);
});

test('reading a real file takes no time, so a stray file among the sources cannot change a run', async () => {
  const beforeMs = nowMs();
  await readFile(import.meta.filename);
  expect(nowMs()).toBe(beforeMs);
});
