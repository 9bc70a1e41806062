/** Tests garbage collection in a large site: with slices, long scans, and volumes that do not answer. */
import { beforeEach, describe, expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../../test/support/bodies.ts';
import { withFailingCalls } from '../../../../test/support/failing-calls.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { listBlocks, noHeaders } from '../../../../test/support/replicated-blocks.ts';
import { SimTime } from '../../../../test/support/sim-clock.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { equalBytes, utf8 } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { JobRunner } from '../../../base/jobs/runner.ts';
import { silentLog } from '../../../base/observe/log.ts';
import { seededRandom } from '../../../base/random.ts';
import { compareBlocks } from '../../../contracts/storage/block-address.ts';
import { partitionOf } from '../../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { allKept } from '../../catalog/kept.ts';
import {
  AbandonedCursors,
  allCursors,
  cursorCodec,
  cursorKey,
  openCursor,
  trimChanges,
} from '../../catalog/positions.ts';
import { allTrash } from '../../catalog/records/trash.ts';
import { allVersions } from '../../catalog/records/version.ts';
import { enqueueRepairs, scanRepairQueue } from '../../catalog/repair-queue.ts';
import { collectRecords } from '../../catalog/stored.ts';
import { readTrash, trashBlocks } from '../../catalog/trash.ts';
import type { Kv } from '../../kv/kv.ts';
import { CatalogHistory } from '../../maintenance/catalog-history.ts';
import { type RegisteredVolume, setOffline, volumeTimeoutMs } from '../../replica/volume-registry.ts';
import { MemoryVolume } from '../../volume/memory/memory-volume.ts';
import type { Volume } from '../../volume/volume.ts';
import { wrapVolume } from '../../volume/wrap-volume.ts';
import { Collector } from './collector.ts';
import { allBlocks, cursorNameOf, sliceOf } from './slices.ts';

const hourMs = 3_600_000;
const blockBytes = 1024;
/** An object of this size has a manifest. */
const largeBytes = 20 * blockBytes;

type Call = 'read' | 'list' | 'usage' | 'deleteToken' | 'delete';

let time: SimTime;
let storage: MemoryStorage;
let volumes: Volume[];
/** Runs before these calls of every volume. */
let before: (call: Call, volume: number, options?: CallOptions) => Promise<unknown> | undefined;

function live(work: () => Promise<void>): Promise<void> {
  return time.run(work(), 72 * hourMs, 'a test of collection');
}

beforeEach(() => {
  time = new SimTime();
  const clock = time.clock();
  volumes = [];
  before = () => undefined;
  const openVolume = async (id: VolumeId, index: number) => {
    const volume = new MemoryVolume({ id, clock });
    volumes.push(volume);
    const after = async <T>(call: Call, options: CallOptions | undefined, work: () => Promise<T>) => {
      await before(call, index, options);
      return work();
    };
    return wrapVolume(volume, {
      read: (address, range, options) => after('read', options, () => volume.read(address, range)),
      list: (query, options) => after('list', options, () => volume.list(query)),
      usage: (options) => after('usage', options, () => volume.usage()),
      deleteToken: (options) => after('deleteToken', options, () => volume.deleteToken()),
      delete: (address, options) => after('delete', options, () => volume.delete(address, options)),
    });
  };
  return live(async () => {
    storage = await startMemoryStorage({ volumes: 3, clock, graceMs: 0, bucketDefaults: { blockBytes }, openVolume });
    await storage.store.createBucket('models');
  });
});

const sleep = (ms: number, options?: CallOptions) => storage.context.clock.sleep(ms, options);
const content = (number: number, bytes = 100) => seededRandom(number).bytes(bytes);
const put = (key: string, bytes: Uint8Array) =>
  storage.store.put('models', key, { body: bodyOf(bytes), headers: noHeaders });
const has = async (key: string, bytes: Uint8Array) =>
  equalBytes(await readAll(await storage.store.get('models', key)), bytes);
const collect = (slice = allBlocks) => sleep(1).then(() => storage.collector.collect({ slice }));
const trash = async () => (await readTrash(storage.kv, { from: allTrash.from, limit: 1000 })).map(({ block }) => block);
const cursors = () => collectRecords(storage.kv, cursorCodec, allCursors);
const sealed = (text: string) => storage.context.blocks.seal([utf8(text)], 3);

/** Stores blocks that nothing refers to. */
async function leaveGarbage(count: number, on = volumes) {
  const blocks = Array.from({ length: count }, (_, at) => sealed(`garbage ${at}`));
  for (const volume of on) await Promise.all(blocks.map((block) => volume.put(block)));
  return blocks.map(({ address }) => address).toSorted(compareBlocks);
}

/** The next scan of these records waits for `work` before it begins. */
function delayScan(work: () => Promise<unknown>, records = allVersions): void {
  const { kv } = storage;
  const range = kv.range.bind(kv);
  kv.range = async (query, options) => {
    if (equalBytes(query.from, records.from)) {
      kv.range = range;
      await work();
    }
    return range(query, options);
  };
}

describe('the collector of a slice', () => {
  test.each([0, 1, 3])('judges only the blocks, the trash and the repairs of slice %i', (index) =>
    live(async () => {
      await put('large', content(1, largeBytes));
      const used = await listBlocks(storage);
      const garbage = await leaveGarbage(20);
      const all = await listBlocks(storage);
      await trashBlocks(storage.kv, all, 0);
      await enqueueRepairs(
        storage.kv,
        all.map((block) => ({ ...block, volumes: [] })),
        0,
      );
      const isOutside = ({ name }: (typeof all)[number]) => partitionOf(name) >> 8 !== index;
      const namesOf = (blocks: readonly { name: string }[]) => blocks.map(({ name }) => name).toSorted();

      const { purged, rescued } = await collect(sliceOf(index, 4));
      expect(Math.min(purged, rescued)).toBeGreaterThan(0);
      const left = namesOf([...used, ...garbage.filter(isOutside)]);
      expect(namesOf(await listBlocks(storage))).toEqual(left);
      expect(namesOf(await trash())).toEqual(namesOf(all.filter(isOutside)));
      expect(namesOf((await Array.fromAsync(scanRepairQueue(storage.kv))).map(({ record }) => record))).toEqual(left);

      for (const other of [0, 1, 2, 3]) await collect(sliceOf(other, 4));
      expect(await listBlocks(storage)).toEqual(used);
      expect(await trash()).toEqual([]);
      expect(await has('large', content(1, largeBytes))).toBe(true);
    }),
  );

  test('empties its whole trash, also between the pages of the listing and where no volume has a copy', () =>
    live(async () => {
      const garbage = await leaveGarbage(1_100, volumes.slice(0, 1));
      // The first page of the listing ends with block 999. These entries follow a block directly.
      const withoutCopies = garbage.filter((_, at) => at % 100 === 99).map((block) => ({ ...block, classId: 4 }));
      await trashBlocks(storage.kv, [...garbage, ...withoutCopies].toSorted(compareBlocks), 0);
      expect(await collect()).toEqual({ trashed: 0, purged: 1_111, rescued: 0 });
      expect(await listBlocks(storage)).toEqual([]);
    }));

  test('keeps a block that is written again just before the tokens are issued', () =>
    live(async () => {
      await put('old', content(1));
      await storage.store.delete('models', 'old');
      expect((await collect()).trashed).toBe(1);
      let writing: Promise<unknown> | undefined;
      before = (call) => {
        if (call === 'deleteToken') writing ??= put('new', content(1));
        return writing;
      };
      await collect();
      expect(await has('new', content(1))).toBe(true);
    }));

  test('extrapolates the size of the data from the first slice', () =>
    live(async () => {
      await put('large', content(1, 200 * blockBytes));
      const measure = (slice = allBlocks) =>
        collect(slice).then(() => storage.collector.referenced?.byClass.get(3) ?? 0);
      expect((await measure(sliceOf(0, 2))) / (await measure())).toBeCloseTo(1, 0.4);
    }));
});

test.each(['usage', 'list', 'deleteToken', 'delete'] as const)(
  'a volume that hangs in %s delays a pass only once, and the others get their space back',
  (hanging) =>
    live(async () => {
      await leaveGarbage(250);
      await collect();
      before = (call, volume, options) => (call === hanging && volume === 0 ? sleep(hourMs, options) : undefined);
      const [startMs, leftOut] = [time.nowMs, [] as VolumeId[]];
      await storage.collector.collect({ onLeftOut: (id) => leftOut.push(id) });
      expect(time.nowMs - startMs).toBeLessThan(2 * volumeTimeoutMs);
      expect(volumes.map(({ blocks }) => blocks)).toEqual([hanging === 'usage' ? 0 : 250, 0, 0]);
      expect(leftOut).toEqual(hanging === 'usage' ? [] : [volumes[0]?.id]);

      before = () => undefined;
      await collect();
      await collect();
      expect(await listBlocks(storage)).toEqual([]);
    }),
);

test.each([
  { when: 'between two pages', failsAt: 2, reopensAt: 1, from: 0, listed: 3 },
  { when: 'after its listing has failed', failsAt: 2, reopensAt: 2, from: 2_000, listed: 2 },
  { when: 'after it has missed the start', failsAt: 1, reopensAt: 1, from: 1_000, listed: 2 },
])('a pass continues on a volume that is reopened $when', ({ failsAt, reopensAt, from, listed }) =>
  live(async () => {
    const volume = volumes[0] as Volume;
    const { entry } = storage.registry.get(volume.id) as RegisteredVolume;
    const garbage = await leaveGarbage(2_100);
    await collect();
    let page = 0;
    before = (call, index) => {
      if (call !== 'list' || index !== 0) return undefined;
      if (++page === reopensAt) storage.registry.set(entry, volume);
      if (page >= failsAt) throw new CopysetError('closed', 'the volume is closed');
      return undefined;
    };
    let leftOut = 0;
    await storage.collector.collect({ onLeftOut: () => void leftOut++ });
    expect(leftOut).toBe(volumes.length - listed);
    expect(await volume.list({ after: garbage[from - 1], limit: 1 })).toEqual([]);
    expect(storage.collector.referenced?.listed.size).toBe(listed);
  }),
);

test('a volume that keeps going offline rejoins a pass three times', () =>
  live(async () => {
    const registered = storage.registry.get((volumes[0] as Volume).id) as RegisteredVolume;
    await leaveGarbage(5_100, volumes.slice(1, 2));
    let attempts = 0;
    before = (call, index) => {
      if (call !== 'list' || index !== 0) return undefined;
      attempts++;
      setOffline(registered, true);
      setOffline(registered, false);
      throw new CopysetError('timeout', 'the volume does not answer');
    };
    await collect();
    expect(attempts).toBe(4);
  }));

describe('a full catalog whose reserve is nearly used up', () => {
  /** From now on, it accepts only this many commits that add to the trash, and only essential ones. */
  function limitTrash(commits: number): void {
    const { kv } = storage;
    const commit = kv.commit.bind(kv);
    let left = commits;
    kv.commit = async (asked, options) => {
      const addsTrash = asked.put?.some(({ key }) => key[0] === allTrash.from[0]) === true;
      if (addsTrash && (asked.isEssential !== true || left-- <= 0)) throw new CopysetError('disk.full', 'no space');
      return commit(asked, options);
    };
  }

  test('does not keep a pass from emptying the trash', () =>
    live(async () => {
      const garbage = await leaveGarbage(4_100, volumes.slice(0, 1));
      await trashBlocks(storage.kv, garbage.slice(-10), 0);
      limitTrash(0);
      await expect(collect()).rejects.toMatchObject({ code: 'disk.full' });
      expect(volumes[0]?.blocks).toBe(4_090);
    }));

  test('gets back the space of the blocks that a failed pass has put into the trash', () =>
    live(async () => {
      await collect();
      await leaveGarbage(200, volumes.slice(0, 1));
      limitTrash(1);
      await expect(collect()).rejects.toMatchObject({ code: 'disk.full' });
      const trashed = (await trash()).length;
      await expect(collect()).rejects.toMatchObject({ code: 'disk.full' });
      expect(trashed).toBeGreaterThan(0);
      expect(volumes[0]?.blocks).toBe(200 - trashed);
    }));
});

describe('a manifest that cannot be read', () => {
  const large = content(1, largeBytes);

  beforeEach(() =>
    live(async () => {
      await put('large', large);
      before = (call) => (call === 'read' ? Promise.reject(new CopysetError('disk.io', 'no answer')) : undefined);
    }),
  );

  test('is never skipped: the pass fails, names the object and removes its cursor', () =>
    live(async () => {
      const outcomes = [await collect().catch(String), await collect().catch(String)];
      before = () => undefined;
      expect(await has('large', large)).toBe(true);
      expect(outcomes).toEqual(
        Array(2).fill(expect.stringContaining('the manifest of s3://models/large cannot be read')),
      );
      expect(await cursors()).toEqual([]);
    }));

  test('does not end a long pass if it returns soon', () =>
    live(async () => {
      delayScan(() => sleep(hourMs));
      const collecting = collect();
      await sleep(1.5 * hourMs);
      expect(storage.collector.waitingFor()).toBe('the manifest of s3://models/large, which cannot be read');
      before = () => undefined;
      expect(await collecting).toEqual({ trashed: 0, purged: 0, rescued: 0 });
    }));

  test('does not end a long pass when its object gets other tags', () =>
    live(async () => {
      delayScan(() => sleep(hourMs));
      const collecting = collect().catch(String);
      await sleep(1.1 * hourMs);
      await storage.store.changeObject('models', 'large', { tags: { stage: 'final' } });
      await sleep(60_000);
      before = () => undefined;
      expect(await collecting).toEqual({ trashed: 0, purged: 0, rescued: 0 });
    }));

  test('ends a long pass after an hour', () =>
    live(async () => {
      delayScan(() => sleep(5 * hourMs));
      await expect(collect()).rejects.toThrow('models/large');
      expect(time.nowMs / hourMs).toBeCloseTo(6, 1);
    }));

  test('ends a long pass as soon as its object is deleted', () =>
    live(async () => {
      delayScan(() => sleep(hourMs));
      const collecting = collect().catch(String);
      await sleep(1.1 * hourMs);
      await storage.store.delete('models', 'large');
      expect(await collecting).toContain('models/large');
      expect(time.nowMs / hourMs).toBeCloseTo(1.1, 1);
    }));
});

describe('the change log', () => {
  test('is read and released during a long scan', () =>
    live(async () => {
      await put('large', content(1, largeBytes));
      let written = 0;
      delayScan(async () => {
        // The parts have been read, so only the log has this one.
        const id = await storage.store.createUpload('models', 'open', { headers: noHeaders });
        await storage.store.putPart({ bucket: 'models', key: 'open', id }, 1, bodyOf(content(2)));
        written = (await storage.kv.status()).revision;
        await sleep(60_000);
        delayScan(() => trimChanges(storage.kv, 0), allKept);
      });
      await collect();
      // The collector keeps the last change that it has read.
      expect((await storage.kv.status()).trimmedTo).toBeGreaterThanOrEqual(written - 1);
      const sizes = (await Array.fromAsync(storage.repair.inventory.scan(allBlocks))).map((item) => item.storedBytes);
      expect(storage.collector.referenced?.byClass.get(3)).toBe(sizes.reduce((sum, bytes) => sum + bytes));
    }));

  test('does not make a pass read a manifest again for each change of its object', () =>
    live(async () => {
      await put('large', content(1, largeBytes));
      delayScan(async () => {
        for (let count = 0; count < 300; count++)
          await storage.store.changeObject('models', 'large', { tags: { count: `${count}` } });
      });
      let reads = 0;
      before = (call) => {
        if (call === 'read') reads += 1;
        return undefined;
      };
      expect(await collect()).toEqual({ trashed: 0, purged: 0, rescued: 0 });
      expect(reads).toBeLessThan(100);
    }));

  test('is not kept for a collector that has crashed', () =>
    live(async () => {
      const { kv, clock } = storage.repair;
      const [crashed, running] = [cursorNameOf(sliceOf(1, 4)), cursorNameOf(sliceOf(0, 4))];
      const expiry = new AbandonedCursors(kv, clock);
      await openCursor(kv, crashed);
      await openCursor(kv, 'backup', { maxLag: 1000 });
      const counts: number[] = [];
      for (let hour = 0; hour < 5; hour++) {
        await openCursor(kv, running, { from: 1 });
        await expiry.round();
        counts.push((await cursors()).length);
        await sleep(hourMs + 1);
      }
      expect(counts).toEqual([3, 3, 3, 2, 2]);
      expect(await kv.get(cursorKey(crashed))).toBeUndefined();
      await sleep(48 * hourMs);
      await expiry.round();
      expect(await cursors()).toEqual([]);
    }));
});

describe('with an unreliable catalog', () => {
  const collectorOn = (kv: Kv) =>
    new Collector({ ...storage.context, inventory: storage.repair.inventory, kv, graceMs: 0 });

  test('a pass survives failed pages and a failed confirmation, and reports its progress', () =>
    live(async () => {
      await put('kept', content(1));
      await leaveGarbage(20);
      await collect();
      const { kv } = withFailingCalls(storage.kv, (method, number) => method !== 'commit' && number % 2 === 1);
      let seen = 0;
      const onProgress = (records: number) => {
        seen += records;
      };
      expect(await collectorOn(kv).collect({ onProgress })).toMatchObject({ purged: 20 });
      expect([seen, await has('kept', content(1))]).toEqual([21, true]);
    }));

  test('a pass survives failed commits, barriers and checks of the history', () =>
    live(async () => {
      await leaveGarbage(250);
      await collect();
      const { clock, writes } = storage.context;
      const { kv } = withFailingCalls(storage.kv, (method, number) => method === 'commit' && number % 2 === 1);
      let reads = 0;
      const stalling = withFailingCalls(storage.kv, () => ++reads % 2 === 1, 'timeout').kv;
      const read = async () => void (await stalling.range({ ...allTrash, limit: 1 }));
      const raiseBarrier = () => read().then(async () => ({ ...(await writes.raiseBarrier(kv)), passed: read }));
      const facts = { isCoordinator: () => true, isCatalogOld: () => false };
      const runner = new JobRunner({ clock, log: silentLog, facts });
      const history = new CatalogHistory({ runner, clock, log: silentLog, random: seededRandom(1) });
      await history.start({ kv: stalling, hasJournals: false }, {});
      await runner.stop();
      const { inventory } = storage.repair;
      const collector = new Collector({ ...storage.context, inventory, kv, graceMs: 0, raiseBarrier, history });
      expect(await collector.collect()).toMatchObject({ purged: 250 });
    }));

  test('a pass that has not waited purges nothing, even if its barrier is ahead of the catalog', () =>
    live(async () => {
      await leaveGarbage(5);
      const { writes } = storage.context;
      const raiseBarrier = async () => ({ ...(await writes.raiseBarrier(storage.kv)), revision: 1_000 });
      const { inventory } = storage.repair;
      const collector = new Collector({ ...storage.context, inventory, kv: storage.kv, graceMs: 0, raiseBarrier });
      delayScan(collect);
      expect(await collector.collect({ isSpaceNeeded: () => true })).toMatchObject({ purged: 0 });
      expect(await trash()).toHaveLength(5);
    }));

  test('a pass purges nothing if a damaged member has answered for the barrier of the previous pass', () =>
    live(async () => {
      await leaveGarbage(5);
      const { kv } = withFailingCalls(storage.kv, () => false);
      let damagedTo = -1;
      const confirmReads = async (since: number) => {
        if (since <= damagedTo) throw new CopysetError('catalog.damaged', 'a damaged member has answered');
      };
      const collector = collectorOn({ ...kv, confirmReads });
      await sleep(1);
      expect(await collector.collect()).toMatchObject({ trashed: 5 });
      damagedTo = (await kv.status()).revision;
      await put('later', content(1));
      await expect(collector.collect()).rejects.toMatchObject({ code: 'catalog.damaged' });
      expect(await trash()).toHaveLength(5);
      expect(await collector.collect()).toMatchObject({ purged: 5 });
    }));

  test('a pass deletes nothing if a failover during its scan may have lost commits', () =>
    live(async () => {
      await leaveGarbage(5);
      await collect();
      const { kv, calls } = withFailingCalls(storage.kv, () => false);
      const status = async () => ({ ...(await kv.status()), incarnation: calls.commit === 0 ? 'old' : 'new' });
      await expect(collectorOn({ ...kv, status }).collect()).rejects.toMatchObject({ code: 'kv.compacted' });
      expect(await trash()).toHaveLength(5);
    }));
});
