/**
 * Tokens that are granted after a restore are higher than all earlier ones, also those that the copy has not seen.
 * test/store/catalog/old-catalog.ci.test.ts covers a catalog that its database has restored.
 */

import { expect, test, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { lowestFormatLevel } from '../../../src/contracts/storage/format-level.ts';
import type { BucketId, StoreId } from '../../../src/contracts/storage/ids.ts';
import { startServer } from '../../../src/server/library/start-server.ts';
import { acquireLock } from '../../../src/store/catalog/app-locks.ts';
import { addBucket } from '../../../src/store/catalog/buckets.ts';
import { acceptMissingMarks } from '../../../src/store/catalog/history.ts';
import { tokenJumps } from '../../../src/store/catalog/lock-tokens.ts';
import { storeCodec, storeKey } from '../../../src/store/catalog/records/store-entry.ts';
import type { Kv } from '../../../src/store/kv/kv.ts';
import { MemoryKv } from '../../../src/store/kv/memory/memory-kv.ts';
import { LockExpiry } from '../../../src/store/object/app-locks.ts';
import { openCatalogAt } from '../../../src/store/startup/catalog/catalog-url.ts';
import { restoreCatalog } from '../../../src/store/startup/catalog/restore-catalog.ts';
import { startEtcd } from '../../../tools/engines/etcd.ts';
import { backup, backupFolder } from '../../features/backup/support.ts';
import { copyset } from '../../support/dev-process.ts';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { locksAt, placeOf, putFenced } from './support.ts';

test('a store from a backup outranks the original, which has moved since', async () => {
  const { path, url, from } = await backupFolder();
  const settings = { backupUrl: url, backupKeyFile: path('key'), backupSchedule: 'off', drillSchedule: 'off' };
  await using sites = await startJoinedSites(['a', 'b'], settings);
  const { a, b } = sites;
  await a.admin.createBucket({ bucket: 'models' });
  const saved = await locksAt(placeOf(a.server)).acquire('models', 'job', { ttlMs: 2_000 });
  await backup('create', '--dir', a.directory);
  await a.admin.replicateBucket({ bucket: 'models', sites: ['b'] });
  await expect.poll(async () => (await b.admin.listReplication())[0]?.links[0]?.state).toBe('in-sync');
  await b.admin.takeOverBucket({ bucket: 'models' });
  const later = await locksAt(placeOf(b.server)).acquire('models', 'job');

  expect(await copyset('backup', 'restore', ...from, '--dir', path('new'), '--volumes', '1')).toMatchObject({
    code: 0,
  });
  await using restored = await startServer({ directory: path('new') });
  const place = placeOf(restored);
  expect([await putFenced(place, saved), await putFenced(place, later)]).toEqual([412, 412]);
  expect((await locksAt(place).acquire('models', 'job')).token).toBeGreaterThan(later.token);
});

test('a restored catalog outranks the lost one', async () => {
  await using stack = new AsyncDisposableStack();
  const lost = new MemoryKv({ random: seededRandom(1) });
  const store = {
    id: '01'.repeat(8) as StoreId,
    createdAtMs: 0,
    hashAlgorithm: 0x1e,
    copies: 1,
    formatLevel: lowestFormatLevel,
  };
  await lost.commit({ put: [{ key: storeKey, value: storeCodec.encode(store) }] });
  const settings = { createdAtMs: 0, copies: 1, writeQuorum: 1, blockBytes: 2 ** 20, md5Etags: true };
  await addBucket(lost, { id: '02'.repeat(8) as BucketId, name: 'models', ...settings });
  const acquire = (kv: Kv, name: string, aheadMs = 0) => {
    const request = { bucket: 'models', name, ttlMs: 1_000, accessKey: '', maxLocks: 10 };
    return acquireLock({ kv, wallMs: () => Date.now() + aheadMs }, request, {});
  };
  await acquire(lost, 'other');
  const { entries } = await lost.range({ from: new Uint8Array(0), limit: 100 });
  const forgotten = await acquire(lost, 'job', (3 * tokenJumps.newHome) / 1024);

  const catalog = `etcd://${stack.adopt(await startEtcd(), (etcd) => etcd.stop()).endpoint}/copyset`;
  const records = ReadableStream.from(entries);
  const directory = (await backupFolder()).path('new');
  await restoreCatalog({
    storeId: store.id,
    atMs: Date.now(),
    records,
    directory,
    catalog,
    onProgress: () => undefined,
  });
  const kv = stack.adopt(await openCatalogAt(catalog), (opened) => opened.close());
  await expect(acquire(kv, 'job')).rejects.toMatchObject({ code: 'read_only' });
  await acceptMissingMarks(kv);
  await expect(acquire(kv, 'job')).rejects.toThrow('was restored');
  const expiry = new LockExpiry(kv, systemClock);
  const granted = await vi.waitFor(() => expiry.round().then(() => acquire(kv, 'job')), { timeout: 20_000 });
  expect(granted.token).toBeGreaterThan(forgotten.token);
});
