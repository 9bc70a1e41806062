/** The tests of each kind of damage check its diagnosis. This file has the cases that belong to none of them. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { newId, type StoreId } from '../../../src/base/ids.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { restoreCatalog } from '../../../src/store/startup/catalog/restore-catalog.ts';
import { withFolder } from '../../store/disks/with-folder.ts';
import { expectDiagnosis, followDiagnosis } from '../../support/advice.ts';
import { startDev } from '../../support/dev-process.ts';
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
