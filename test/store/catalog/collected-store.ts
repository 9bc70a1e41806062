/** A store with volumes in memory, whose collector is guarded like a server's. The test decides when marks are made. */
import { expect } from 'vitest';
import { equalBytes } from '../../../src/base/bytes.ts';
import { systemClock as clock } from '../../../src/base/clock.ts';
import { JobRunner } from '../../../src/base/jobs/runner.ts';
import { silentLog as log } from '../../../src/base/observe/log.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { allKept } from '../../../src/store/catalog/kept.ts';
import { allTrash } from '../../../src/store/catalog/records/trash.ts';
import { allRepairs } from '../../../src/store/catalog/repair-queue.ts';
import { readTrash, trashBlocks } from '../../../src/store/catalog/trash.ts';
import type { Kv } from '../../../src/store/kv/kv.ts';
import { CatalogHistory } from '../../../src/store/maintenance/catalog-history.ts';
import { Collector } from '../../../src/store/object/collect/collector.ts';
import { bodyOf, readAll } from '../../support/bodies.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';
import { listBlocks, noHeaders } from '../../support/replicated-blocks.ts';

/** Every object has this content. */
const content = seededRandom(1).bytes(64 * 1024);

type Hooks = {
  /** Runs in the mark phase, after the scan of the versions. */
  afterVersions?: () => Promise<unknown>;
  /** Runs in the sweep phase, when the marks are confirmed and nothing has been deleted yet. */
  beforeDeletes?: () => Promise<unknown>;
  /** Runs in the sweep phase, after the deletes, before each read of a block's repair entry. */
  afterDeletes?: () => Promise<unknown>;
};

export async function startCollectedStore(database: Kv) {
  const runner = new JobRunner({ clock, log });
  const history = new CatalogHistory({ runner, clock, log, random: seededRandom(3) });
  await history.start({ kv: database, hasJournals: false }, {});
  await runner.stop();
  const storage = await startMemoryStorage({ volumes: 3, kv: history.track(database), graceMs: 3_600_000 });
  const { kv, store, repair } = storage;
  const { blocks, writes } = storage.context;
  const hooks: Hooks = {};
  const range: Kv['range'] = async (query, call) => {
    if (equalBytes(query.from, allKept.from)) await hooks.afterVersions?.();
    return kv.range(query, call);
  };
  const confirmReads: Kv['confirmReads'] = async (since, call) => {
    await kv.confirmReads(since, call);
    await hooks.beforeDeletes?.();
  };
  const get: Kv['get'] = async (key, call) => {
    if (key[0] === allRepairs.from[0]) await hooks.afterDeletes?.();
    return kv.get(key, call);
  };
  const collector = new Collector({ ...repair, kv: { ...kv, get, range, confirmReads }, blocks, writes, history });
  const put = (key: string, body = bodyOf(content)) => store.put('models', key, { body, headers: noHeaders });

  /** Leaves the blocks of the content in the trash. */
  const fillTrash = async () => {
    await put('old');
    await store.delete('models', 'old');
    await trashBlocks(kv, await listBlocks(storage), clock.wallMs());
  };

  /** Resolves when the PUT has stored one block, which is not in the trash. Returns the function that finishes it. */
  const beginPut = async (key: string) => {
    const resume = Promise.withResolvers<void>();
    async function* slowly() {
      yield* bodyOf(content.subarray(0, 24 * 1024)).buffers;
      await resume.promise;
      yield* bodyOf(content.subarray(24 * 1024)).buffers;
    }
    const writing = put(key, { ...bodyOf(content), buffers: slowly() });
    const countProtected = async () =>
      (await listBlocks(storage)).length - (await readTrash(kv, { ...allTrash, limit: 100 })).length;
    await expect.poll(countProtected).toBe(1);
    return async () => {
      resume.resolve();
      await writing;
    };
  };

  const purge = () => collector.collect({ isSpaceNeeded: () => true });
  const expectObject = async (key: string) =>
    expect(equalBytes(await readAll(await store.get('models', key)), content)).toBe(true);
  await store.createBucket('models');
  return { history, storage, collector, hooks, put, fillTrash, beginPut, purge, expectObject };
}
