/**
 * A database restarts without its last commits, and other clients commit before the collector's process notices. No
 * mark is missing then and no revision has gone back, so the restart is the only sign of the loss.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { utf8 } from '../../../src/base/bytes.ts';
import { systemClock as clock } from '../../../src/base/clock.ts';
import { once } from '../../../src/base/collections/memoize.ts';
import { openCursor } from '../../../src/store/catalog/positions.ts';
import { countQueuedRepairs, enqueueRepairs } from '../../../src/store/catalog/repair-queue.ts';
import { openEtcdKv } from '../../../src/store/kv/etcd/etcd-kv.ts';
import type { Kv } from '../../../src/store/kv/kv.ts';
import { openPostgresKv } from '../../../src/store/kv/postgres/postgres-kv.ts';
import { untilAnswered } from '../../../src/store/kv/retried-reads.ts';
import { startEtcdCluster, whyNoEtcdCluster } from '../../../tools/engines/etcd-cluster.ts';
import { startLocalPostgres } from '../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { listBlocks } from '../../support/replicated-blocks.ts';
import { startCollectedStore } from './collected-store.ts';
import { run } from './old-catalog.ts';

type Database = {
  /** The folders with all data of the database. */
  readonly folders: readonly string[];
  connect(): Promise<Kv>;
  /** Runs the action while nothing writes to the folders. */
  whileStill(action: () => Promise<void>): Promise<void>;
  stop(): Promise<unknown>;
  start(): Promise<unknown>;
};

async function startPostgres(stack: AsyncDisposableStack): Promise<Database> {
  const options = { directory: await temporaryFolder(stack), settings: ['fsync=off'] };
  let server = await startLocalPostgres(options);
  stack.defer(() => server.stop());
  const start = async () => {
    server = await startLocalPostgres({ ...options, port: server.port });
  };
  return {
    folders: [join(options.directory, 'data')],
    connect: () => openPostgresKv({ url: server.url }),
    whileStill: (action) => server.stop().then(action).then(start),
    stop: () => server.stop(),
    start,
  };
}

async function startEtcd(stack: AsyncDisposableStack): Promise<Database> {
  const { members } = stack.use(await startEtcdCluster());
  return {
    folders: members.map(({ folder }) => folder),
    connect: () => openEtcdKv({ endpoints: members.map(({ endpoint }) => endpoint), prefix: utf8('store/') }),
    whileStill: async (action) => {
      for (const member of members) member.signal('SIGSTOP');
      await action();
      for (const member of members) member.signal('SIGCONT');
    },
    stop: () => Promise.all(members.map((member) => member.kill())),
    start: () => Promise.all(members.map((member) => member.start())),
  };
}

async function temporaryFolder(stack: AsyncDisposableStack): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-restart-'));
  stack.defer(() => rm(folder, { recursive: true }));
  return folder;
}

/** Copies the database, and returns the function that restarts it from that copy. */
async function save(database: Database, stack: AsyncDisposableStack): Promise<() => Promise<void>> {
  const copies = await temporaryFolder(stack);
  await database.whileStill(async () => {
    for (const [at, folder] of database.folders.entries()) await run('cp', ['-a', folder, join(copies, `${at}`)]);
  });
  return async () => {
    await database.stop();
    for (const [at, folder] of database.folders.entries()) {
      await rm(folder, { recursive: true });
      await run('cp', ['-a', join(copies, `${at}`), folder]);
    }
    await database.start();
    const other = await untilAnswered(() => database.connect(), clock);
    for (let count = 0; count < 50; count++) await untilAnswered(() => openCursor(other, 'another client'), clock);
    await other.close();
  };
}

async function startStore(database: Database, stack: AsyncDisposableStack) {
  return startCollectedStore(stack.adopt(await database.connect(), (kv) => kv.close()));
}

/** Starts a store whose only blocks are in the trash. `rollBack` returns the database to that state. */
async function startWithTrash(database: Database, stack: AsyncDisposableStack) {
  const store = await startStore(database, stack);
  await store.fillTrash();
  const rollBack = await save(database, stack);
  // This pass deletes nothing because of the grace period. It leaves the barrier for the next pass.
  await expect.poll(() => store.collector.collect()).toMatchObject({ purged: 0 });
  return { ...store, rollBack };
}

describe.each([
  { engine: 'PostgreSQL', missing: whyNoPostgres(), start: startPostgres },
  { engine: 'etcd', missing: whyNoEtcdCluster(), start: startEtcd },
])('$engine restarts without its last commits', ({ missing, start }) => {
  const engineTest = test.skipIf(missing !== undefined);
  const skipped = missing === undefined ? '' : `, skipped: ${missing}`;

  engineTest(`the next pass waits for a PUT whose block has returned to the trash${skipped}`, async () => {
    await using stack = new AsyncDisposableStack();
    const { collector, purge, beginPut, expectObject, rollBack } = await startWithTrash(await start(stack), stack);
    const finishPut = await beginPut('again');
    await rollBack();
    const purging = purge();
    await expect.poll(() => collector.waitingFor()).toMatch('running writes');
    await Promise.all([finishPut(), purging]);
    await expectObject('again');
  });

  engineTest(`a running pass fails before it deletes that block${skipped}`, async () => {
    await using stack = new AsyncDisposableStack();
    const { hooks, purge, beginPut, expectObject, rollBack } = await startWithTrash(await start(stack), stack);
    let finishPut: (() => Promise<void>) | undefined;
    hooks.beforeDeletes = async () => {
      finishPut = await beginPut('again');
      await rollBack();
    };
    await expect(purge()).rejects.toThrow('may have restarted');
    await present(finishPut, 'the PUT')();
    await expectObject('again');
  });

  engineTest(`a repair that is queued during the deletes stays in the queue${skipped}`, async () => {
    await using stack = new AsyncDisposableStack();
    const { storage, hooks, purge, rollBack } = await startWithTrash(await start(stack), stack);
    const repairs = (await listBlocks(storage)).map((block) => ({ ...block, volumes: [] }));
    hooks.afterDeletes = once(async () => {
      await rollBack();
      await untilAnswered(() => enqueueRepairs(storage.kv, repairs, 0), clock);
    });
    await expect(purge()).rejects.toThrow('may have restarted');
    expect(await countQueuedRepairs(storage.kv)).toBe(repairs.length);
  });

  engineTest(`the marks of an earlier pass no longer say which blocks are garbage${skipped}`, async () => {
    await using stack = new AsyncDisposableStack();
    const database = await start(stack);
    const { storage, collector, fillTrash, purge } = await startStore(database, stack);
    await fillTrash();
    const blocks = await listBlocks(storage);
    await purge();
    expect(await collector.findGarbage(blocks, {})).toEqual(blocks);
    // The log still has the last change that was marked, as it does if another client has repeated that change.
    await database.stop();
    await database.start();
    await expect.poll(() => collector.findGarbage(blocks, {})).toEqual([]);
  });
});
