/** The database is rolled back under a running collector. No object is lost by that, which makes it hard to notice. */
import { expect, test } from 'vitest';
import { equalBytes } from '../../../src/base/bytes.ts';
import { systemClock as clock } from '../../../src/base/clock.ts';
import { JobRunner } from '../../../src/base/jobs/runner.ts';
import { silentLog as log } from '../../../src/base/observe/log.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { openCursor } from '../../../src/store/catalog/cursors.ts';
import { allKept } from '../../../src/store/catalog/records/kept.ts';
import { allTrash } from '../../../src/store/catalog/records/trash.ts';
import { readTrash, trashBlocks } from '../../../src/store/catalog/trash.ts';
import type { Kv } from '../../../src/store/kv/kv.ts';
import { MemoryKv } from '../../../src/store/kv/memory/memory-kv.ts';
import { CatalogHistory } from '../../../src/store/maintenance/catalog-history.ts';
import { Collector } from '../../../src/store/object/collect/collector.ts';
import { bodyOf, readAll } from '../../support/bodies.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';
import { listBlocks, noHeaders } from '../../support/replicated-blocks.ts';

const content = seededRandom(1).bytes(64 * 1024);

async function startSite() {
  const database = new MemoryKv({ random: seededRandom(2) });
  const runner = new JobRunner({ clock, log });
  const history = new CatalogHistory({ runner, clock, log, random: seededRandom(3) });
  await history.start({ kv: database, hasJournals: false }, {});
  await runner.stop();
  const storage = await startMemoryStorage({ volumes: 3, kv: history.track(database), graceMs: 3_600_000 });
  const { kv, store, repair } = storage;
  const { blocks, writes } = storage.context;
  const hooks: { afterVersions?: () => Promise<unknown> } = {};
  const range: Kv['range'] = async (query, call) => {
    if (equalBytes(query.from, allKept.from)) await hooks.afterVersions?.();
    return kv.range(query, call);
  };
  const collector = new Collector({ ...repair, kv: { ...kv, range }, blocks, writes, history });
  const put = (key: string, body = bodyOf(content)) => store.put('models', key, { body, headers: noHeaders });
  /** Returns the function that rolls the database back to this moment. */
  const save = async () => {
    await history.round();
    const { revision } = await database.status();
    return () => {
      database.file.rollbackTo(revision);
      expect(database.file.status.revision).toBe(revision);
    };
  };
  await store.createBucket('models');
  return { database, history, storage, collector, hooks, put, save };
}

test.each(['the PUT', 'a purge'])('a running PUT keeps a block that %s had taken out of the trash', async (remover) => {
  const { history, storage, collector, put, save } = await startSite();
  await put('old');
  await storage.store.delete('models', 'old');
  await trashBlocks(storage.kv, await listBlocks(storage), clock.wallMs());
  await collector.collect();
  const rollBack = await save();
  const purge = () => collector.collect({ isSpaceNeeded: () => true });
  if (remover === 'a purge') await purge();
  const resume = Promise.withResolvers<void>();
  async function* slowly() {
    yield* bodyOf(content.subarray(0, 24 * 1024)).buffers;
    await resume.promise;
    yield* bodyOf(content.subarray(24 * 1024)).buffers;
  }
  const writing = put('again', { ...bodyOf(content), buffers: slowly() });
  const countProtected = async () =>
    (await listBlocks(storage)).length - (await readTrash(storage.kv, { ...allTrash, limit: 100 })).length;
  await expect.poll(countProtected).toBe(1);
  await history.round();
  rollBack();
  await expect(purge()).rejects.toThrow('no blocks are deleted');

  await history.accept();
  const purging = purge();
  await expect.poll(() => collector.waitingFor()).toMatch('running writes');
  resume.resolve();
  await Promise.all([writing, purging]);
  expect(equalBytes(await readAll(await storage.store.get('models', 'again')), content)).toBe(true);
});

test.each([0, 20])('a pass fails after a rollback during its scan and %i more commits', async (commits) => {
  const { database, collector, hooks, put, save } = await startSite();
  const rollBack = await save();
  for (let count = 0; count < 5; count++) await openCursor(database, 'heartbeat');
  hooks.afterVersions = async () => {
    rollBack();
    await put('new');
    for (let count = 0; count < commits; count++) await openCursor(database, 'heartbeat');
  };
  await expect(collector.collect()).rejects.toMatchObject({ code: 'kv.compacted' });
});
