import { expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { JobRunner } from '../../../src/base/jobs/runner.ts';
import { silentLog } from '../../../src/base/observe/log.ts';
import { dayMs } from '../../../src/base/units.ts';
import { CatalogCopies } from '../../../src/features/backup/catalog-copy/copies.ts';
import {
  type CatalogCopyRecord,
  catalogCopyCodec,
  catalogCopyKey,
} from '../../../src/features/backup/catalog-copy/copy-record.ts';
import { Backups, secret } from './in-memory.ts';

async function copiesWith(record: CatalogCopyRecord, clock = systemClock): Promise<CatalogCopies> {
  const { source, storage } = await Backups.start();
  const { registry } = storage;
  const value = catalogCopyCodec.encode(record);
  await source.kv.commit({ put: registry.all().map(({ entry }) => ({ key: catalogCopyKey(entry.id), value })) });
  const copies = new CatalogCopies({
    source,
    registry,
    history: { isOld: false, guardPass: () => expect.unreachable('the writer has stopped') },
    isCoordinator: () => false,
    rootSecret: () => secret,
    usesDisks: true,
    periodMs: 60_000,
    workDir: '',
    clock,
    log: silentLog,
    runner: new JobRunner({ clock, log: silentLog, facts: { isCoordinator: () => false, isCatalogOld: () => false } }),
  });
  await copies.stop();
  return copies;
}

test('a copy that was dated by a clock a year ahead does not count as fresh while its updates fail', async () => {
  const record = { triedAtMs: Date.now(), currentAtMs: Date.now() + 365 * dayMs, failure: 'the volume is full' };
  const copies = await copiesWith(record);
  expect(await copies.status()).toMatchObject([{ isOverdue: true }]);
});

test('a copy whose writer is silent becomes overdue, but not right after a start', async () => {
  let uptimeMs = 0;
  const clock = Object.create(systemClock, { monotonicMs: { value: () => uptimeMs } });
  const copies = await copiesWith({ triedAtMs: Date.now(), currentAtMs: Date.now() - dayMs }, clock);
  expect(await copies.status()).toMatchObject([{ isOverdue: false }]);
  uptimeMs = 3 * 60_000;
  expect(await copies.status()).toMatchObject([{ isOverdue: true }]);
});

test('an outdated copy that is being written anew is overdue even right after a start', async () => {
  const record = { triedAtMs: Date.now(), currentAtMs: Date.now() - dayMs, scannedRecords: 7 };
  const writing = await copiesWith({ ...record, progressAtMs: Date.now() });
  expect(await writing.status()).toMatchObject([{ isOverdue: true, scannedRecords: 7 }]);
  const abandoned = await copiesWith({ ...record, progressAtMs: Date.now() - dayMs });
  expect((await abandoned.status())[0]).not.toHaveProperty('scannedRecords');
});
