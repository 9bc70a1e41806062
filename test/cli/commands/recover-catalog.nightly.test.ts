/** The tests of each kind of damage check its diagnosis. This file has the cases that belong to none of them. */
import { globSync, rmSync } from 'node:fs';
import { cp, glob, readFile, rm, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { describe, expect, test } from 'vitest';
import { systemRandom } from '../../../src/base/random.ts';
import { newId, type StoreId } from '../../../src/contracts/storage/ids.ts';
import { dataKeyKey } from '../../../src/store/catalog/records/data-key.ts';
import { restoreCatalog } from '../../../src/store/startup/catalog/restore-catalog.ts';
import { withFolder } from '../../store/disks/with-folder.ts';
import { expectDiagnosis, followDiagnosis } from '../../support/advice.ts';
import { startDev } from '../../support/dev-process.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runCommand } from '../../support/run-command.ts';

test('a server that cannot be reached is not called healthy', async () => {
  const result = await runCommand(['catalog', 'recover', '--admin-url', 'http://127.0.0.1:1']);
  expect(result).toMatchObject({ code: 3, last: { state: 'needs_server' } });
});

test('an interrupted restore must be repeated', () =>
  withFolder(async (directory) => {
    await expectDiagnosis('no_store', directory);
    const records = { [Symbol.asyncIterator]: () => ({ next: () => Promise.reject(new Error('interrupted')) }) };
    const copy = { storeId: newId<StoreId>(systemRandom), atMs: 0, records };
    await expect(restoreCatalog({ ...copy, directory, catalog: undefined })).rejects.toThrow('interrupted');
    await expectDiagnosis('restore_unfinished', directory);
  }));

test('the nodes of a development site share one database', () =>
  withFolder(async (folder) => {
    await using dev = await startDev(folder, '--nodes', '2');
    await expectDiagnosis('healthy', folder);
    await dev.end();
    await expectDiagnosis('stopped', folder);
    await rm(join(folder, 'site.sqlite'));
    await expectDiagnosis('lost', folder);
  }));

test('every site of a development group is examined', () =>
  withFolder(async (parent) => {
    const folder = join(parent, 'with space');
    await (await startDev(folder, '--sites', '2')).end();
    await rm(join(folder, 'sites/b/catalog'), { recursive: true });
    await followDiagnosis('database_damaged', folder);
    await expectDiagnosis('stopped', folder);
  }));

describe('a single server', { timeout: 60_000 }, () => {
  const start = () => TestSite.start('a', { volumes: 3 });
  const run = ({ directory }: TestSite, ...words: string[]) => runCommand(['catalog', ...words, '--dir', directory]);

  /** The server runs in this process, so its first scrub cannot see some files gone and the others still there. */
  function remove({ directory }: TestSite, pattern: string): void {
    for (const path of globSync(join(directory, pattern))) rmSync(path, { recursive: true });
  }

  async function damageSnapshots({ directory }: TestSite, volumes: string): Promise<void> {
    for await (const path of glob(join(directory, 'volumes', volumes, 'journal/snapshot-*')))
      await writeFile(path, (await readFile(path)).fill('X', 60, 76));
  }

  test('repairs one damaged journal with a scrub', async () => {
    await using site = await start();
    await damageSnapshots(site, 'v1');
    await followDiagnosis('journal_damaged', site.directory);
    await expect.poll(() => run(site, 'recover'), { timeout: 20_000 }).toMatchObject({ code: 0 });
  });

  test('leaves the check of its database to the command', async () => {
    await using site = await start();
    remove(site, 'catalog');
    const verify = async (journalsOnly: boolean) =>
      (await Array.fromAsync(site.admin.verifyCatalog({ journalsOnly }))).at(-1)?.state;
    expect([await verify(true), await verify(false)]).toEqual(['done', 'failed']);
    await expectDiagnosis('database_damaged', site.directory);
  });

  test('must keep running with damaged journals, and needs a start after their loss is accepted', async () => {
    await using site = await start();
    await damageSnapshots(site, '*');
    await expectDiagnosis('unsafe_to_stop', site.directory);
    await site.stop();
    const [first] = await expectDiagnosis('journals_lost', site.directory);
    expect(first?.text).toMatch(/^These disks are mounted/);
    await followDiagnosis('journals_lost', site.directory);
    await expectDiagnosis('loss_accepted', site.directory);
    await site.start();
  });

  test('is not given up by a scrub while the journals could not rebuild it', async () => {
    await using site = await start();
    await damageSnapshots(site, '*');
    using database = new DatabaseSync(join(site.directory, 'catalog/catalog.sqlite'));
    const loseRecord = () => database.prepare('DELETE FROM entries WHERE key = ?').run(dataKeyKey).changes;
    await expect.poll(loseRecord).toBe(1);
    const scrub = (await Array.fromAsync(site.admin.scrub({}))).at(-1);
    expect(scrub?.state).toBe('failed');
    expect((await site.admin.status({})).problems.join()).toContain('The catalog is damaged');
    await expectDiagnosis('unsafe_to_stop', site.directory);
  });

  test('has nothing to rebuild or restore from if its database and journals are deleted', async () => {
    await using site = await start();
    remove(site, '{catalog,volumes/*/journal/*}');
    // Verification must not give up the open database, which is the last copy.
    expect(await run(site, 'verify')).toMatchObject({ code: 3 });
    await expectDiagnosis('unsafe_to_stop', site.directory);
    await site.stop();
    const steps = await expectDiagnosis('lost', site.directory);
    expect(JSON.stringify(steps)).not.toMatch(/catalog restore|store\.json/);
    expect(await run(site, 'rebuild')).toMatchObject({ code: 3 });
    // The failed start leaves an empty database and journals without commits.
    await expect(site.start()).rejects.toMatchObject({ code: 'catalog.damaged' });
    await expectDiagnosis('lost', site.directory);
    expect(await run(site, 'rebuild')).toMatchObject({ code: 3 });
  });

  test('does not count a foreign or an empty database as intact', async () => {
    await using site = await start();
    await using other = await start();
    await Promise.all([site.stop(), other.stop()]);
    remove(site, 'catalog');
    await cp(join(other.directory, 'catalog'), join(site.directory, 'catalog'), { recursive: true });
    await expectDiagnosis('database_mismatch', site.directory);
    await truncate(join(site.directory, 'catalog/catalog.sqlite'));
    await followDiagnosis('database_damaged', site.directory);
    await expectDiagnosis('stopped', site.directory);
  });
});
