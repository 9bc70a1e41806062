import { afterAll, beforeAll, beforeEach, describe, expect, test, vi } from 'vitest';
import { bodyOf, readAll } from '../../../../test/support/bodies.ts';
import { deleteBlock } from '../../../../test/support/delete-block.ts';
import { directReadTests } from '../../../../test/support/direct-reads.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { noHeaders } from '../../../../test/support/replicated-blocks.ts';
import { hdfsRepositoryTests } from '../../../../test/support/repository-files.ts';
import { type RunningHdfs, startHdfs, whyNoHdfs } from '../../../../tools/engines/hdfs.ts';
import { raceAbort } from '../../../base/async/abort.ts';
import { type Clock, systemClock } from '../../../base/clock.ts';
import { seededRandom, systemRandom } from '../../../base/random.ts';
import { openWebHdfs } from '../../../clients/webhdfs/open-webhdfs.ts';
import { newId, type RunId, type StoreId, type VolumeId } from '../../../contracts/storage/ids.ts';
import { countQueuedRepairs } from '../../catalog/repair-queue.ts';
import { processRepairQueue } from '../../replica/repair-queued.ts';
import { scrubVolume } from '../../replica/scrub.ts';
import { MemoryVolume } from '../memory/memory-volume.ts';
import type { PackedVolume } from '../packs/packed-volume.ts';
import { readWholeBlock } from '../read-block.ts';
import { type SealedBlock, sealBlock } from '../stored-form.ts';
import { volumeConformance } from '../volume.conformance.ts';
import type { BlockStat } from '../volume.ts';
import { createHdfsVolume, type OpenHdfsVolume, openHdfsVolume } from './open-hdfs-volume.ts';
import { type HdfsPlace, placeVolume } from './place.ts';

const storeId = '00000000000000aa' as StoreId;
const missing = await whyNoHdfs();

describe.skipIf(missing !== undefined)(
  `on HDFS${missing === undefined ? '' : ` (${missing})`}`,
  { timeout: 400_000 },
  () => {
    let hdfs: RunningHdfs;
    let volumes = 0;

    beforeAll(async () => {
      hdfs = await startHdfs();
    }, 400_000);
    afterAll(() => hdfs?.stop());

    function placeAt(root: string): HdfsPlace {
      const client = openWebHdfs({ nameNodes: hdfs.nameNodes, user: 'ann', clock: systemClock, random: systemRandom });
      return placeVolume({ client, root, replication: 2, blockBytes: 2 ** 20 });
    }

    async function create(volumeId = newId<VolumeId>(systemRandom)): Promise<string> {
      volumes += 1;
      const place = placeAt(`/volumes/${process.pid}/${volumes}`);
      await createHdfsVolume({ place, storeId, volumeId, clock: systemClock, random: systemRandom });
      place.client.close();
      return place.root;
    }

    function open(root: string, more: Partial<OpenHdfsVolume> = {}): Promise<PackedVolume> {
      return openHdfsVolume({ place: placeAt(root), storeId, capacityBytes: 2 ** 40, clock: systemClock, ...more });
    }

    volumeConformance('the HDFS volume', async () => {
      const volume = await open(await create());
      return { volume, setCapacity: (bytes) => volume.setCapacity(bytes), dispose: () => volume.close() };
    });

    hdfsRepositoryTests(() => hdfs.nameNodes);

    describe('read by another node', () => {
      directReadTests(
        () => `hdfs://${hdfs.nameNodes.join(',')}/direct/${process.pid}/${++volumes}?user=ann&replication=2`,
      );
    });

    test('can be opened again with its blocks, and ignores interrupted uploads', async () => {
      const root = await create();
      const volume = await open(root);
      for (let number = 0; number < 5; number++) await volume.put(blockOf(number));
      await deleteBlock(volume, blockOf(0).address);
      const before = await volume.list({ limit: 10 });
      const { client } = placeAt(root);
      await client.write(`${root}/uploads/00000063-1.tmp`, new Uint8Array(10));
      await volume.close();
      const again = await open(root, { volumeId: volume.id });
      expect(await again.list({ limit: 10 })).toEqual(before);
      for (let number = 1; number < 5; number++) await expectWhole(again, blockOf(number));
      expect(await client.stat(`${root}/uploads/00000063-1.tmp`)).toBeUndefined();
      client.close();
      await again.close();
    });

    test('merges small files, and removes those of deleted blocks', async () => {
      const root = await create();
      const volume = await open(root);
      const blocks = Array.from({ length: 120 }, (_, number) => blockOf(number));
      for (const block of blocks) await volume.put(block);
      const { client } = placeAt(root);
      await vi.waitFor(async () => expect((await client.summarize(root)).files).toBeLessThan(60), 60_000);
      for (const block of blocks) await expectWhole(volume, block);
      await Promise.all(blocks.slice(1).map(({ address }) => deleteBlock(volume, address)));
      await volume.close();
      const again = await open(root);
      expect((await again.list({ limit: 200 })).map(({ address }) => address)).toEqual([blockOf(0).address]);
      await expectWhole(again, blockOf(0));
      client.close();
      await again.close();
    });

    test.each(['a directory above', 'the directory'])('a space quota on %s makes the volume full', async (where) => {
      const root = await create();
      const volume = await open(root, { place: { ...placeAt(root), blockBytes: 8 * 2 ** 20 } });
      const limited = where === 'the directory' ? root : root.slice(0, root.lastIndexOf('/'));
      const setQuota = async (bytes: number) => {
        const query = `op=SETQUOTA&storagespacequota=${bytes}`;
        const answer = await fetch(`http://${hdfs.nameNodes[0]}/webhdfs/v1${limited}?${query}`, { method: 'PUT' });
        expect(answer.status).toBe(200);
      };
      const { client } = placeAt(root);
      await volume.put(blockOf(0));
      const { bytes } = await client.summarize(limited);
      await setQuota(2 * (bytes + 20 * 2 ** 20)); // there are two replicas
      if (where === 'the directory') expect((await volume.usage()).freeBytes).toBeLessThan(12 * 2 ** 20);
      const stored: SealedBlock[] = [];
      const fill = async () => {
        for (let number = 1; number < 20; number++) {
          await volume.put(blockOf(number, 2 ** 20));
          stored.push(blockOf(number, 2 ** 20));
        }
      };
      await expect(fill()).rejects.toMatchObject({ code: 'disk.full' });
      expect(stored.length).toBeGreaterThan(4);
      expect((await volume.usage()).freeBytes).toBeLessThan(2 ** 21);
      for (const { address } of stored) expect(await deleteBlock(volume, address)).toBe(true);
      await vi.waitFor(() => volume.put(blockOf(1, 2 ** 20)), 30_000);
      await vi.waitFor(async () => expect((await volume.usage()).freeBytes).toBeGreaterThan(2 ** 21), 30_000);
      await setQuota(2 ** 50);
      client.close();
      await volume.close();
    });

    test('has one owner, and a previous one can change nothing', async () => {
      const root = await create();
      const limits = { leaseTtlMs: 1000 };
      const paused: Clock = {
        ...systemClock,
        sleep: (_, options = {}) => raceAbort(new Promise(() => undefined), options.signal),
        timer: () => () => undefined,
      };
      const previous = await open(root, { clock: paused, limits });
      await previous.put(blockOf(0));
      const token = await previous.deleteToken();
      const puts = Array.from({ length: 30 }, (_, at) =>
        previous.put(blockOf(1 + at)).then(
          () => at,
          () => undefined,
        ),
      );
      const next = await open(root, { limits });
      await expect(open(root, { limits })).rejects.toMatchObject({ code: 'volume.locked' });
      const acknowledged = (await Promise.all(puts)).filter((at) => at !== undefined);
      await expect(previous.put(blockOf(0))).rejects.toMatchObject({ code: 'volume.locked' });
      await expect(previous.put(blockOf(99))).rejects.toMatchObject({ code: 'volume.locked' });
      await expect(previous.delete(blockOf(0).address, { token })).rejects.toMatchObject({ code: 'volume.locked' });
      await previous.close();
      for (const at of [-1, ...acknowledged]) await expectWhole(next, blockOf(1 + at));
      expect(await next.put(blockOf(99))).toBe('stored');
      await next.close();
    });

    test('replaces an owner at once if it certainly crashed', async () => {
      const root = await create();
      const run = 'a' as RunId;
      const previous = await open(root, { run });
      await previous.put(blockOf(0));
      const other = open(root, { run: 'b' as RunId });
      await expect(other).rejects.toMatchObject({ code: 'volume.locked' }); // it has seen a heartbeat
      const startedMs = systemClock.monotonicMs();
      const next = await open(root, { run });
      expect(systemClock.monotonicMs() - startedMs).toBeLessThan(30_000);
      await expectWhole(next, blockOf(0));
      await expect(previous.put(blockOf(1))).rejects.toMatchObject({ code: 'volume.locked' });
      await previous.close();
      await next.close();
    });

    test('tells a missing volume, a foreign one and a used directory apart', async () => {
      await expect(open('/nothing')).rejects.toMatchObject({ code: 'volume.gone' });
      const root = await create();
      await expect(open(root, { storeId: '00000000000000bb' as StoreId })).rejects.toMatchObject({
        code: 'volume.foreign',
      });
      const place = placeAt(root);
      const again = createHdfsVolume({ place, storeId, clock: systemClock, random: systemRandom });
      await expect(again).rejects.toMatchObject({ code: 'not_empty' });
      const volume = await open(root);
      await volume.put(blockOf(1));
      await place.client.rename(root, `${root}-moved`);
      const calls = [() => volume.check(), () => volume.put(blockOf(2)), () => volume.read(blockOf(1).address)];
      for (const call of calls) await expect(call()).rejects.toMatchObject({ code: 'volume.gone' });
      place.client.close();
      await volume.close();
    });

    describe('as one of three volumes', () => {
      const content = seededRandom(9).bytes(50_000);
      let volume: PackedVolume;
      let inMemory: MemoryVolume;
      let site: MemoryStorage;

      beforeEach(async () => {
        const openVolume = async (volumeId: VolumeId, index: number) => {
          if (index > 0) {
            inMemory = new MemoryVolume({ id: volumeId, clock: systemClock });
            return inMemory;
          }
          volume = await open(await create(volumeId));
          return volume;
        };
        site = await startMemoryStorage({ volumes: 3, openVolume });
        await site.store.createBucket('models');
        return () => volume.close();
      });

      async function put(key: string): Promise<void> {
        await site.store.put('models', key, { body: bodyOf(content), headers: noHeaders });
      }

      /** Every block can be read from HDFS alone. */
      async function expectComplete(): Promise<void> {
        await site.settle();
        const repaired = async () => {
          await processRepairQueue(site.repair, async () => undefined);
          expect(await countQueuedRepairs(site.kv)).toBe(0);
        };
        await vi.waitFor(repaired, 100_000);
        const blocks = (await inMemory.list({ limit: 1000 })).map(({ address }) => address);
        expect((await volume.list({ limit: 1000 })).map(({ address }) => address)).toEqual(blocks);
        for (const address of blocks) await readWholeBlock(volume, address);
      }

      test('a block that is corrupt in HDFS is found by a scrub and replaced', async () => {
        await put('weights');
        await expectComplete();
        const [block] = await volume.list({ limit: 1 });
        const stored = await volume.read((block as BlockStat).address);
        const corrupt = () => hdfs.corrupt(stored.subarray(0, 400));
        expect(await corrupt()).toBeGreaterThan(0);
        expect((await readAll(await site.store.get('models', 'weights'))).equals(content)).toBe(true);
        const isFound = async () => {
          await corrupt(); // HDFS may have made another copy meanwhile
          const { findings } = await scrubVolume(site.repair, volume, async () => undefined);
          expect(findings).not.toEqual([]);
        };
        await vi.waitFor(isFound, 60_000);
        await expectComplete();
      });

      test('clients notice nothing when a data node and the active name node are killed', async () => {
        const keys = Array.from({ length: 60 }, (_, at) => `key-${at}`);
        const faults = hdfs.killDataNode(0).then(() => hdfs.failOver());
        for (const key of keys) await put(key);
        await faults;
        await put('after');
        for (const key of [...keys, 'after']) {
          expect((await readAll(await site.store.get('models', key))).equals(content)).toBe(true);
        }
        await expectComplete();
      });
    });
  },
);

function blockOf(number: number, bytes = 1000): SealedBlock {
  return sealBlock([seededRandom(number).bytes(bytes)], 3);
}

async function expectWhole(volume: PackedVolume, block: SealedBlock): Promise<void> {
  expect(await readWholeBlock(volume, block.address)).toEqual(block.payload[0]);
}
