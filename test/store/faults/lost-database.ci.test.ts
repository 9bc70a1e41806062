/**
 * The catalog's database contains nothing that is not in the journals. If it is deleted or corrupt, it is rebuilt
 * automatically.
 */
import { mkdtemp, open, readdir, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { startDev } from '../../support/dev-process.ts';
import { runHere } from '../../support/run-command.ts';
import { damageRecords, loseRecords } from '../../support/sqlite-damage.ts';
import { KnownObjects } from './known-objects.ts';

const pageBytes = 4096;

describe('the database of the catalog', () => {
  let folder: string;
  let database: string;
  let objects: KnownObjects;

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-database-'));
    database = join(folder, 'catalog', 'catalog.sqlite');
    objects = await KnownObjects.begin(await startDev(folder));
    await objects.put(100, 1000);
  });

  afterEach(async () => {
    await objects[Symbol.asyncDispose]();
    await rm(folder, { recursive: true, force: true });
  });

  test('deleted while it is open: the store recovers at the same address', async () => {
    await rm(database);
    await objects.putWithin(20_000, 1000);
    await objects.put(20, 1000);
    await objects.verify();
    await expect.poll(() => objects.dev.err).toContain('Restarting the store');
  });

  async function expectRebuilt(): Promise<void> {
    await expect.poll(() => objects.dev.err, { timeout: 60_000 }).toContain('Restarting the store');
    await objects.putWithin(60_000, 1000);
    await objects.verify();
    expect(await readdir(join(folder, 'catalog'))).toContain('catalog.sqlite.damaged');
  }

  test('with a damaged record: the read that meets it causes a rebuild', async () => {
    damageRecords(database, 'object-42');
    await Promise.allSettled([objects.read('object-42')]);
    await expectRebuilt();
  });

  test('with a lost record: `catalog verify` reports it and causes a rebuild, and so does a start', async () => {
    loseRecords(database, 'object-42');
    const { code, out, err } = await runHere('catalog', 'verify', '--dir', folder);
    expect([code, out + err]).toEqual([3, expect.stringContaining('records instead of')]);
    await expectRebuilt();
    expect(await objects.dev.end()).toBe(0);
    loseRecords(database, 'object-43');
    expect(await runHere('catalog', 'verify', '--dir', folder)).toMatchObject({ code: 3 });
    objects = objects.on(await startDev(folder));
    await objects.verify();
  });

  test('corrupt after its first page: the next start rebuilds it', async () => {
    expect(await objects.dev.end()).toBe(0);
    await overwrite(database, pageBytes);
    objects = objects.on(await startDev(folder));
    await objects.verify();
    await objects.put(20, 1000);
    expect(await readdir(join(folder, 'catalog'))).toContain('catalog.sqlite.damaged');
  });
});

/** Overwrites the file from this position to its end. */
async function overwrite(path: string, from: number): Promise<void> {
  const { size } = await stat(path);
  await using file = await open(path, 'r+');
  await file.write(Buffer.alloc(size - from, 0xa5), 0, size - from, from);
}
