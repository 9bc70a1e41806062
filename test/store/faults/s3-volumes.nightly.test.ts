import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { seededRandom, systemRandom } from '../../../src/base/random.ts';
import type { S3Client } from '../../../src/clients/s3/client.ts';
import { openS3Client } from '../../../src/clients/s3/open-s3-client.ts';
import { addressKey, type BlockAddress } from '../../../src/contracts/storage/block-address.ts';
import type { StoreId } from '../../../src/contracts/storage/ids.ts';
import { MemoryCache } from '../../../src/store/cache/memory-cache.ts';
import { countQueuedRepairs } from '../../../src/store/catalog/repair-queue.ts';
import { processRepairQueue } from '../../../src/store/replica/repair-queued.ts';
import { scrubVolume } from '../../../src/store/replica/scrub.ts';
import { readWholeBlock } from '../../../src/store/volume/read-block.ts';
import { createS3Volume, openS3Volume } from '../../../src/store/volume/s3/open-s3-volume.ts';
import { placeVolume } from '../../../src/store/volume/s3/place.ts';
import type { Volume } from '../../../src/store/volume/volume.ts';
import { bodyOf, readAll } from '../../support/bodies.ts';
import { type MemoryStorage, type MemoryStorageOptions, startMemoryStorage } from '../../support/memory-storage.ts';
import { noHeaders } from '../../support/replicated-blocks.ts';
import { startTestS3Api, type TestS3Api, testKey } from '../../support/s3-api.ts';
import { UnrulyProxy } from '../../support/unruly-proxy.ts';

/** A site whose volumes are all stored in another Copyset, each with its own prefix, behind one proxy. */
const storeId = '00000000000000aa' as StoreId;
const noRest = async () => undefined;
const content = seededRandom(9).bytes(100_000);

let s3Api: TestS3Api;
let proxy: UnrulyProxy;
let client: S3Client;
let storage: MemoryStorage;
let volumes: Volume[];
let sites = 0;

function newClient(endpoint: string): S3Client {
  const limits = { firstPauseMs: 1, maxPauseMs: 20, stallTimeoutMs: 2_000, maxAttempts: 3 };
  return openS3Client({ endpoint, credentials: testKey, clock: systemClock, random: seededRandom(1), limits });
}

beforeAll(async () => {
  s3Api = await startTestS3Api();
  proxy = await UnrulyProxy.start(s3Api.server.address.port);
  client = newClient(`http://127.0.0.1:${s3Api.server.address.port}`);
});
afterAll(async () => {
  client.close();
  proxy.close();
  await s3Api.server.abort();
});

beforeEach(async () => {
  volumes = [];
  await startStorage();
});

async function startStorage(options: Partial<MemoryStorageOptions> = {}): Promise<void> {
  sites += 1;
  storage = await startMemoryStorage({
    volumes: 4,
    ...options,
    async openVolume(volumeId, index) {
      const place = placeVolume(newClient(proxy.endpoint), 'bucket', `site-${sites}/volume-${index}`);
      const surroundings = { clock: systemClock, random: systemRandom };
      await createS3Volume({ place, storeId, volumeId, ...surroundings });
      const volume = await openS3Volume({ place, storeId, volumeId, capacityBytes: 2 ** 40, ...surroundings });
      volumes.push(volume);
      return volume;
    },
  });
  await storage.store.createBucket('models');
}

afterEach(async () => {
  proxy.decide = () => undefined;
  await Promise.all(volumes.map((volume) => volume.close()));
});

async function put(key: string, bytes = content): Promise<void> {
  await storage.store.put('models', key, { body: bodyOf(bytes), headers: noHeaders });
}

async function read(key: string): Promise<Buffer> {
  return readAll(await storage.store.get('models', key));
}

/** The objects that contain the copies of this volume. */
async function objectsOf(index: number): Promise<{ readonly key: string; readonly bytes: number }[]> {
  const prefix = `site-${sites}/volume-${index}/`;
  const pages = await Array.fromAsync(client.list('bucket', { prefix }));
  return pages.flatMap(({ objects }) => objects).filter(({ key }) => !/\.json$|reserve$/.test(key));
}

async function scrubAndPay(): Promise<number> {
  const reports = await Promise.all(volumes.map((volume) => scrubVolume(storage.repair, volume, noRest)));
  await processRepairQueue(storage.repair, noRest);
  return reports.flatMap(({ findings }) => findings).length;
}

/** The number of good copies of each block. */
async function copiesOfEach(): Promise<number[]> {
  const good = new Map<string, number>();
  const count = async (volume: Volume, address: BlockAddress) => {
    await readWholeBlock(volume, address);
    good.set(addressKey(address), (good.get(addressKey(address)) ?? 0) + 1);
  };
  for (const volume of volumes) {
    for (const { address } of await volume.list({ limit: 1000 })) await count(volume, address);
  }
  return [...good.values()];
}

test('corrupt copies are never served; a scrub finds and replaces them', async () => {
  await put('weights');
  const blocks = (await copiesOfEach()).length;
  expect(await copiesOfEach()).toEqual(Array(blocks).fill(3));
  const corrupted = await objectsOf(0);
  expect(corrupted).not.toEqual([]);
  for (const [at, { key, bytes: length }] of corrupted.entries()) {
    await client.put({ bucket: 'bucket', key }, seededRandom(4).bytes(at % 2 === 0 ? length : 500));
  }
  expect((await read('weights')).equals(content)).toBe(true);
  expect(await scrubAndPay()).toBeGreaterThanOrEqual(corrupted.length);
  expect(await copiesOfEach()).toEqual(Array(blocks).fill(3));
  expect(await countQueuedRepairs(storage.kv)).toBe(0);
  expect((await read('weights')).equals(content)).toBe(true);
});

test('small objects that were written recently are read from memory', async () => {
  await startStorage({ cache: new MemoryCache({ capacityBytes: 2 ** 24 }), bucketDefaults: { blockBytes: 2 ** 23 } });
  for (const [size, isKept] of [
    [50_000, true],
    [100_000, false],
  ] as const) {
    const bytes = seededRandom(size).bytes(size);
    await put(`${size}`, bytes);
    proxy.asked.length = 0;
    expect((await read(`${size}`)).equals(bytes)).toBe(true);
    const reads = proxy.asked.filter(({ method, target }) => method === 'GET' && /blocks|packs/.test(target));
    expect(reads.length === 0).toBe(isKept);
  }
});

test('a hanging endpoint of one volume delays no request, and the missing copies are written later', async () => {
  proxy.decide = ({ target }) => (target.includes(`/site-${sites}/volume-1/`) ? 'hang' : undefined);
  await put('weights');
  expect((await read('weights')).equals(content)).toBe(true);
  expect(await objectsOf(1)).toEqual([]);
  expect(await countQueuedRepairs(storage.kv)).toBeGreaterThan(0);
  proxy.decide = () => undefined;
  await storage.settle();
  await processRepairQueue(storage.repair, noRest);
  const copies = await copiesOfEach();
  expect(copies).toEqual(copies.map(() => 3));
  expect(await countQueuedRepairs(storage.kv)).toBe(0);
});

test('if the endpoints accept no data, no write is acknowledged and nothing is lost', async () => {
  await put('before');
  proxy.decide = ({ method }) => (method === 'PUT' ? 'full' : undefined);
  await expect(put('meanwhile', seededRandom(5).bytes(50_000))).rejects.toMatchObject({
    code: expect.stringMatching(/^(write.not_durable|disk.full)$/),
  });
  expect((await read('before')).equals(content)).toBe(true);
  proxy.decide = () => undefined;
  await expect(storage.store.head('models', 'meanwhile')).rejects.toMatchObject({ code: 'not_found' });
  await put('after');
  expect((await read('after')).equals(content)).toBe(true);
});
