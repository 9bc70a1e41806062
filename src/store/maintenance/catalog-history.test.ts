import { expect, onTestFinished, test } from 'vitest';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { SimTime } from '../../../test/support/sim-clock.ts';
import { utf8 } from '../../base/bytes.ts';
import { systemClock as clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { JobRunner } from '../../base/jobs/runner.ts';
import { silentLog as log } from '../../base/observe/log.ts';
import { systemRandom as random } from '../../base/random.ts';
import { newId, type VolumeId } from '../../contracts/storage/ids.ts';
import { keyOf } from '../catalog/codec.ts';
import { readNewestMark } from '../catalog/history.ts';
import { countQueuedRepairs, enqueueRepairs } from '../catalog/repair-queue.ts';
import { trashBlocks } from '../catalog/trash.ts';
import { type Kv, withCommit } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { Collector } from '../object/collect/collector.ts';
import { MemoryVolume } from '../volume/memory/memory-volume.ts';
import type { Volume } from '../volume/volume.ts';
import { wrapVolume } from '../volume/wrap-volume.ts';
import { CatalogHistory } from './catalog-history.ts';

const change = { put: [{ key: keyOf('bucket', utf8('name')), value: utf8('value') }] };
const heartbeat = { put: [{ key: keyOf('lease'), value: utf8('value') }] };

function newVolume(): Volume {
  let mark: Uint8Array | undefined;
  const write = async (bytes: Uint8Array) => {
    mark = bytes;
  };
  const markFile = { read: async () => mark, write };
  return wrapVolume(new MemoryVolume({ id: newId<VolumeId>(random), clock }), { markFile });
}

/** Returns the function that puts the present content back. */
async function dump(database: MemoryKv): Promise<() => Promise<void>> {
  const { status, batches } = await database.snapshot();
  const saved = await Array.fromAsync(batches);
  return () => database.restore({ status, batches: ReadableStream.from(saved) });
}

/** A process that marks only when `mark` is called, or ten seconds later. */
async function startProcess(database: Kv, volume = newVolume()) {
  const history = new CatalogHistory({ clock, random, log, runner: new JobRunner({ clock, log }) });
  const watched = history.watch(volume);
  const kv = history.track(database);
  await history.start({ kv: database, hasJournals: true }, {});
  onTestFinished(() => history.stop());
  const mark = async () => {
    await history.round();
    await clock.sleep(0);
  };
  await mark();
  const write = () => kv.commit(change).then(mark);
  return { history, kv, volume, watched, mark, write };
}

test('a volume stops deletes on all nodes, however much the old catalog is written', async () => {
  const database = new MemoryKv({ random });
  const [writer, holder] = [await startProcess(database), await startProcess(database)];
  await writer.write();
  const restoreOld = await dump(database);
  await writer.write();
  await holder.mark();
  await Promise.all([writer.history.stop(), holder.history.stop()]);
  await restoreOld();
  const withNewVolume = await startProcess(database);
  for (let count = 0; count < 5; count++) await withNewVolume.write();
  const late = withNewVolume.history.watch(holder.volume);
  await expect(late.deleteToken()).rejects.toMatchObject({ code: 'busy' });
  const other = await startProcess(database);
  await expect(other.watched.deleteToken()).rejects.toMatchObject({ code: 'busy' });
  await other.history.accept();
  await late.deleteToken();
  await other.watched.deleteToken();
});

test('writes to an old catalog leave the current one valid, until the old one is accepted', async () => {
  const database = new MemoryKv({ random });
  const { history, write, mark, watched } = await startProcess(database);
  await write();
  const restoreOld = await dump(database);
  await write();
  const restoreCurrent = await dump(database);
  await restoreOld();
  for (let count = 0; count < 5; count++) await write();
  expect(history.isOld).toBe(true);
  await restoreCurrent();
  await write();
  expect(history.isOld).toBe(false);
  await watched.deleteToken();
  await restoreOld();
  await history.accept();
  await mark();
  await restoreCurrent();
  expect(await history.check()).toHaveLength(1);
});

test.each(['check', 'commit'])('a lost commit that has no mark yet is noticed by the next %s', async (next) => {
  const database = new MemoryKv({ random });
  const { history, kv } = await startProcess(database);
  const restore = await dump(database);
  await kv.commit(change);
  await restore();
  if (next === 'commit') for (let count = 0; count < 5; count++) await kv.commit(heartbeat);
  await history.check();
  expect((await startProcess(database)).history.isOld).toBe(true);
});

test('lost heartbeats, a damaged mark and a mark with an unknown outcome raise no alarm', async () => {
  const database = new MemoryKv({ random });
  let losesReplies = false;
  const unreliable = withCommit(database, async (commit) => {
    const result = await database.commit(commit);
    return losesReplies ? Promise.reject(new CopysetError('kv.unknown_outcome', 'the reply was lost')) : result;
  });
  const { history, kv, write, mark, volume } = await startProcess(unreliable);
  await write();
  await kv.commit(change);
  losesReplies = true;
  await expect(mark()).rejects.toMatchObject({ code: 'kv.unknown_outcome' });
  losesReplies = false;
  await mark();
  const [restore, newest] = [await dump(database), await readNewestMark(database)];
  await kv.commit(heartbeat);
  await mark();
  expect(await readNewestMark(database)).toEqual(newest);
  await restore();
  expect(await history.check()).toEqual([]);
  await volume.markFile?.write(utf8('damaged'), {});
  await (await startProcess(database, volume)).watched.deleteToken();
});

test('a pass that is running while the database is replaced purges nothing', async () => {
  const database = new MemoryKv({ random });
  const { history, kv } = await startProcess(database);
  let onToken = async () => {};
  const openVolume = async (id: VolumeId) => {
    const volume = new MemoryVolume({ id, clock });
    return wrapVolume(volume, { deleteToken: () => onToken().then(() => volume.deleteToken()) });
  };
  const { store, repair, context } = await startMemoryStorage({ volumes: 3, kv, graceMs: 0, openVolume });
  const collector = new Collector({ ...repair, blocks: context.blocks, writes: context.writes, history });
  const block = context.blocks.seal([utf8('content')], 3);
  await context.blocks.write(block, { quorum: 3 });
  await trashBlocks(kv, [block.address], 0);
  const restore = await dump(database);
  await store.createBucket('later');
  onToken = restore;
  await expect(collector.collect()).rejects.toMatchObject({ code: 'busy' });
  expect(await repair.inventory.countCopies()).toBe(3);
});

test('a pass that is running while the database is replaced drops no repair', async () => {
  const database = new MemoryKv({ random });
  const { history, kv } = await startProcess(database);
  let onList = async () => {};
  const openVolume = async (id: VolumeId) => {
    const volume = new MemoryVolume({ id, clock });
    return wrapVolume(volume, { list: (query) => onList().then(() => volume.list(query)) });
  };
  const { store, repair, context } = await startMemoryStorage({ volumes: 3, kv, openVolume });
  const collector = new Collector({ ...repair, blocks: context.blocks, writes: context.writes, history });
  await enqueueRepairs(kv, [{ ...context.blocks.seal([utf8('content')], 3).address, volumes: [] }], 0);
  const restore = await dump(database);
  await store.createBucket('later');
  let restoring: Promise<void> | undefined;
  onList = () => (restoring ??= restore());
  await expect(collector.collect()).rejects.toMatchObject({ code: 'busy' });
  expect(await countQueuedRepairs(kv)).toBe(1);
});

test('a mark that cannot be read is reported, unless its whole volume fails', async () => {
  const time = new SimTime();
  const deps = { clock: time.clock(), random, log };
  const runner = new JobRunner(deps);
  const history = new CatalogHistory({ ...deps, runner });
  const error = new CopysetError('disk.io', 'bad sector');
  const fail = () => Promise.reject(error);
  const volume = new MemoryVolume({ id: newId<VolumeId>(random), clock: deps.clock });
  history.watch(wrapVolume(volume, { markFile: { read: fail, write: fail } }));
  const story = async () => {
    await history.start({ kv: new MemoryKv({ random }), hasJournals: true }, {});
    await deps.clock.sleep(90_000);
    expect(runner.failing()).toMatchObject([{ name: 'catalog marks', reason: expect.stringContaining(volume.id) }]);
    volume.fail(error);
    await deps.clock.sleep(30_000);
    expect(runner.failing()).toEqual([]);
  };
  await time.run(story(), 200_000, 'the marks');
});
