import { afterAll, beforeAll, beforeEach, describe, expect, test, vi } from 'vitest';
import { deleteBlock } from '../../../../test/support/delete-block.ts';
import { withoutConditions } from '../../../../test/support/heedless-s3.ts';
import { startTestS3Api, type TestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import { UnrulyProxy } from '../../../../test/support/unruly-proxy.ts';
import { equalBytes, utf8 } from '../../../base/bytes.ts';
import { type Clock, systemClock } from '../../../base/clock.ts';
import { seededRandom, systemRandom } from '../../../base/random.ts';
import type { S3Client, S3ClientOptions } from '../../../clients/s3/client.ts';
import { openS3Client } from '../../../clients/s3/open-s3-client.ts';
import type { StoreId, VolumeId } from '../../../contracts/storage/ids.ts';
import type { MemoryVolume } from '../memory/memory-volume.ts';
import { readWholeBlock } from '../read-block.ts';
import { type SealedBlock, sealBlock, storedBytesOf } from '../stored-form.ts';
import { volumeConformance } from '../volume.conformance.ts';
import { createS3Volume, type OpenS3Volume, openS3Volume, type S3Volume } from './open-s3-volume.ts';
import { blockObject, placeVolume, type VolumePlace } from './place.ts';

const storeId = '00000000000000aa' as StoreId;
const capacityBytes = 2 ** 40;
const quick = { firstPauseMs: 1, maxPauseMs: 50, stallTimeoutMs: 500, maxAttempts: 4 };
/** Only requests through the proxy can hang. For all others, a short timeout would only fail on a busy machine. */
const patient = { ...quick, stallTimeoutMs: 60_000 };

let s3Api: TestS3Api;
let proxy: UnrulyProxy;
let volumes = 0;

beforeAll(async () => {
  s3Api = await startTestS3Api();
  proxy = await UnrulyProxy.start(s3Api.server.address.port);
});
afterAll(async () => {
  proxy.close();
  await s3Api.server.abort();
});

function newClient(more: Partial<S3ClientOptions> = {}): S3Client {
  const endpoint = `http://127.0.0.1:${s3Api.server.address.port}`;
  return openS3Client({
    endpoint,
    credentials: testKey,
    clock: systemClock,
    random: seededRandom(1),
    limits: patient,
    ...more,
  });
}

function unruly(more: Partial<S3ClientOptions> = {}): S3Client {
  return newClient({ endpoint: proxy.endpoint, limits: quick, ...more });
}

function placeOf(client: S3Client, folder: string): VolumePlace {
  return placeVolume(client, 'bucket', folder);
}

function open(place: VolumePlace, more: Partial<OpenS3Volume> = {}): Promise<S3Volume> {
  return openS3Volume({ place, storeId, capacityBytes, clock: systemClock, random: systemRandom, ...more });
}

/** All blocks are objects of their own, however small. */
const unpacked = { packedBelowBytes: 0 };

/** A volume under a prefix of its own. */
async function newVolume(client = newClient(), limits = {}): Promise<{ volume: S3Volume; place: VolumePlace }> {
  volumes += 1;
  const place = placeOf(client, `volumes/${volumes}`);
  await createS3Volume({ place, storeId, clock: systemClock, random: systemRandom });
  return { volume: await open(place, { limits }), place };
}

function blockOf(number: number, bytes = 1000): SealedBlock {
  return sealBlock([seededRandom(number).bytes(bytes)], 3);
}

volumeConformance('the S3 volume over an endpoint without conditional writes', async () => {
  const { volume } = await newVolume(withoutConditions(newClient()));
  return { volume, setCapacity: (bytes) => volume.setCapacity(bytes), dispose: () => volume.close() };
});

describe('an S3 volume with an object for each block', () => {
  const block = blockOf(1);
  let volume: S3Volume;
  let place: VolumePlace;

  beforeEach(async () => {
    ({ volume, place } = await newVolume(newClient(), unpacked));
    return () => volume.close();
  });

  const objectOf = ({ address }: SealedBlock) => ({ bucket: 'bucket', key: place.prefix + blockObject(address) });

  test('can be opened again with its blocks, whose count continues after an error', async () => {
    for (let number = 0; number < 1100; number++) await volume.put(blockOf(number, 10));
    await volume.close();
    const listings = (folder: string) => new RegExp(`blocks%2F${folder}(&|$)`);
    proxy.next(patient.maxAttempts, 'throttle', ({ target }) => listings('3f').test(target));
    const clock: Clock = { ...systemClock, sleep: (ms, call) => systemClock.sleep(Math.min(ms, 200), call) };
    const client = unruly({ limits: patient });
    const again = await open(placeOf(client, place.prefix), { volumeId: volume.id, limits: unpacked, clock });
    const all = { blocks: 1100, liveBytes: 1100 * storedBytesOf(10) };
    await vi.waitFor(async () => expect(await again.usage()).toMatchObject(all), 20_000); // it counts while it is used
    const asked = ['00', '3f'].map(
      (folder) => proxy.asked.filter(({ target }) => listings(folder).test(target)).length,
    );
    expect(asked).toEqual([1, patient.maxAttempts + 1]);
    expect(again.identity).toEqual(volume.identity);
    await again.close();
  });

  test('ignores foreign objects', async () => {
    await place.client.put({ bucket: 'bucket', key: `${place.prefix}blocks/000/readme.txt` }, utf8('hello'));
    await volume.put(block);
    expect((await volume.list({ limit: 10 })).map(({ address }) => address)).toEqual([block.address]);
  });

  test('reports damaged blocks, which can be replaced', async () => {
    await volume.put(block);
    const stored = await volume.read(block.address);
    for (const harm of [stored.subarray(0, 100), stored.toReversed(), new Uint8Array(0)]) {
      await place.client.put(objectOf(block), harm);
      await expect(readWholeBlock(volume, block.address)).rejects.toMatchObject({ code: 'block.damaged' });
    }
    expect(await volume.put(block)).toBe('present');
    expect(await volume.put(block, { replace: true })).toBe('stored');
    expect(equalBytes(await readWholeBlock(volume, block.address), block.payload[0] as Uint8Array)).toBe(true);
  });

  test('is gone if its identity is missing or was replaced', async () => {
    await volume.put(block);
    const identity = { bucket: 'bucket', key: `${place.prefix}identity.json` };
    const bytes = await place.client.getBytes(identity, { maxBytes: 1000 });
    await place.client.delete(identity);
    const { address } = blockOf(2);
    const token = await volume.deleteToken();
    const calls = [
      () => volume.check(),
      () => volume.read(address),
      () => volume.stat(address),
      () => volume.delete(address, { token }),
      () => volume.list({ limit: 1, after: block.address }),
    ];
    for (const call of calls) await expect(call()).rejects.toMatchObject({ code: 'volume.gone' });
    await place.client.put(identity, utf8('{"format":"something"}'));
    for (const call of calls) await expect(call()).rejects.toMatchObject({ code: 'volume.gone' });
    await place.client.put(identity, bytes);
    await volume.check();
    expect(equalBytes(await readWholeBlock(volume, block.address), block.payload[0] as Uint8Array)).toBe(true);
  });

  test('is gone if its bucket is missing', async () => {
    await place.client.createBucket('short-lived');
    const other = placeVolume(newClient(), 'short-lived', '');
    await createS3Volume({ place: other, storeId, clock: systemClock, random: systemRandom });
    const doomed = await open(other);
    for await (const { objects } of place.client.list('short-lived'))
      await place.client.deleteObjects('short-lived', objects);
    await place.client.deleteBucket('short-lived');
    const calls = [
      () => doomed.put(block),
      () => doomed.read(block.address),
      () => doomed.check(),
      () => doomed.list({ limit: 1 }),
    ];
    for (const call of calls) await expect(call()).rejects.toMatchObject({ code: 'volume.gone' });
    await doomed.close();
  });

  test('rejects calls above its limit with `busy`', async () => {
    await volume.close();
    const narrow = await open(placeOf(newClient(), place.prefix), { limits: { ...unpacked, maxCalls: 2 } });
    const calls = [narrow.put(block), narrow.put(blockOf(2)), narrow.put(blockOf(3))];
    await expect(calls[2]).rejects.toMatchObject({ code: 'busy' });
    await Promise.allSettled(calls);
    await narrow.close();
  });
});

describe('an open', () => {
  const client = () => newClient();

  test('rejects a prefix without a volume, and foreign volumes', async () => {
    await expect(open(placeOf(client(), 'nothing'))).rejects.toMatchObject({ code: 'volume.gone' });
    await expect(open(placeVolume(client(), 'no-such-bucket', ''))).rejects.toMatchObject({ code: 'volume.gone' });
    const { volume, place } = await newVolume();
    await volume.close();
    const foreign = { storeId: '00000000000000bb' as StoreId };
    await expect(open(placeOf(client(), place.prefix), foreign)).rejects.toMatchObject({ code: 'volume.foreign' });
    const other = { volumeId: '00000000000000cc' as VolumeId };
    await expect(open(placeOf(client(), place.prefix), other)).rejects.toMatchObject({ code: 'volume.foreign' });
  });

  test.each([
    ['damaged', '{"format":"copyset-volume-s3","version":1}\n', 'format.damaged'],
    ['no text', '\u0000\u0001', 'format.damaged'],
    ['too long', 'x'.repeat(5000), 'format.damaged'],
    ['of no release', '{"format":"copyset-volume-s3","version":13,"crc32c":"54e8fafd"}\n', 'format.unknown_version'],
  ])('refuses an identity that is %s', async (_, text, code) => {
    volumes += 1;
    const place = placeOf(client(), `volumes/${volumes}`);
    await place.client.put({ bucket: 'bucket', key: `${place.prefix}identity.json` }, utf8(text));
    await expect(open(place)).rejects.toMatchObject({ code });
  });

  test('a volume can be created only once and in an empty prefix', async () => {
    const create = (place: VolumePlace) => createS3Volume({ place, storeId, clock: systemClock, random: systemRandom });
    await client().put({ bucket: 'bucket', key: 'used/file' }, utf8('x'));
    await expect(create(placeOf(client(), 'used'))).rejects.toMatchObject({ code: 'not_empty' });
    const { volume, place } = await newVolume();
    await volume.close();
    await expect(create(placeOf(client(), place.prefix))).rejects.toMatchObject({ code: 'not_empty' });
    expect(() => placeOf(client(), 'a/../b')).toThrow('must not contain');
  });

  test('a wrong key is reported without the secret', async () => {
    const { volume, place } = await newVolume();
    await volume.close();
    const wrong = newClient({ credentials: { ...testKey, secretAccessKey: 'hush-hush' } });
    const failure = await open(placeOf(wrong, place.prefix)).catch((error: unknown) => error);
    expect(failure).toMatchObject({ code: 'volume.gone', message: expect.stringContaining('SignatureDoesNotMatch') });
    expect(JSON.stringify([failure, String(failure)])).not.toContain('hush-hush');
  });

  test('removes the objects of its probe', async () => {
    const { volume, place } = await newVolume();
    const pages = await Array.fromAsync(client().list('bucket', { prefix: `${place.prefix}probe/` }));
    expect(pages.flatMap(({ objects }) => objects)).toEqual([]);
    await volume.close();
  });
});

describe('with an unreliable endpoint', () => {
  const block = blockOf(1, 200_000);
  let volume: S3Volume;

  beforeEach(async () => {
    ({ volume } = await newVolume(unruly(), unpacked));
    return async () => {
      proxy.decide = () => undefined;
      await volume.close();
    };
  });
  const isBlock = ({ target }: { readonly target: string }) => target.includes('/blocks/');

  test.each(['throttle', 'cut', 'lose', 'hang'] as const)('short failures are tolerated (%s)', async (kind) => {
    proxy.next(2, kind, isBlock);
    expect(await volume.put(block)).toBe('stored');
    proxy.next(2, kind, isBlock);
    expect(equalBytes(await readWholeBlock(volume, block.address), block.payload[0] as Uint8Array)).toBe(true);
    proxy.next(2, kind, isBlock);
    expect(await volume.stat(block.address)).toMatchObject({ address: block.address });
    proxy.next(2, kind, isBlock);
    expect(await deleteBlock(volume, block.address)).toBe(true);
    expect(await volume.usage()).toMatchObject({ blocks: 0, liveBytes: 0 });
  });

  test.each([
    ['throttle', 'busy'],
    ['lose', 'timeout'],
    ['hang', 'timeout'],
  ] as const)('a put fails when the endpoint keeps failing (%s)', async (kind, code) => {
    proxy.decide = (asked) => (isBlock(asked) && asked.method === 'PUT' ? kind : undefined);
    await expect(volume.put(block)).rejects.toMatchObject({ code });
    // a put whose answers were all lost has happened nevertheless, and is counted
    const blocks = kind === 'lose' ? 1 : 0;
    expect(await volume.usage()).toMatchObject({ blocks, liveBytes: blocks * storedBytesOf(200_000) });
    proxy.decide = () => undefined;
    expect(await volume.put(block)).toBe(kind === 'lose' ? 'present' : 'stored');
  });

  test('a new block needs one request, and a known one is not sent again', async () => {
    const methods = async (put: () => Promise<unknown>) => {
      const before = proxy.asked.length;
      await put();
      return proxy.asked.slice(before).flatMap((asked) => (isBlock(asked) ? asked.method : []));
    };
    expect(await methods(() => volume.put(block))).toEqual(['PUT']);
    expect(await methods(() => volume.put(block))).toEqual(['HEAD']);
  });

  test('a full endpoint rejects puts, still reads and deletes, and recovers', async () => {
    await volume.put(block);
    proxy.decide = ({ method, target }) => (method === 'PUT' && isBlock({ target }) ? 'full' : undefined);
    await expect(volume.put(blockOf(2))).rejects.toMatchObject({ code: 'disk.full' });
    expect(await volume.usage()).toMatchObject({ blocks: 1, freeBytes: 0 });
    expect(equalBytes(await readWholeBlock(volume, block.address), block.payload[0] as Uint8Array)).toBe(true);
    expect(await deleteBlock(volume, block.address)).toBe(true);
    proxy.decide = () => undefined;
    expect(await volume.put(blockOf(2))).toBe('stored');
    expect((await volume.usage()).freeBytes).toBeGreaterThan(0);
  });

  test('a Copyset endpoint with full volumes counts as full', async () => {
    const memories = s3Api.storage.registry.all().map(({ volume: each }) => each as MemoryVolume);
    for (const memory of memories) memory.setCapacity(0);
    try {
      await expect(volume.put(blockOf(77, 50_000))).rejects.toMatchObject({ code: 'disk.full' });
    } finally {
      for (const memory of memories) memory.setCapacity(2 ** 40);
    }
    expect(await volume.put(blockOf(77, 50_000))).toBe('stored');
  });

  test('an unreachable endpoint means that the volume is gone', async () => {
    const { port } = new URL(proxy.endpoint);
    expect(port).not.toBe('');
    const nobody = newClient({ endpoint: 'http://127.0.0.1:9' });
    await expect(open(placeOf(nobody, 'x'))).rejects.toMatchObject({ code: 'volume.gone' });
  });

  test('the owner survives a time without renewals', async () => {
    const { volume: made, place } = await newVolume();
    await made.close();
    const short = await open(placeOf(unruly(), place.prefix), { limits: { ...unpacked, leaseTtlMs: 150 } });
    proxy.decide = ({ target }) => (target.endsWith('/owner.json') ? 'throttle' : undefined);
    await systemClock.sleep(400);
    await expect(short.put(block)).rejects.toMatchObject({ code: 'volume.locked' });
    proxy.decide = () => undefined;
    await vi.waitFor(() => short.put(block), 10_000);
    await short.check();
    await short.close();
  });

  test('the volume can be closed while the endpoint hangs', async () => {
    const { volume: made, place } = await newVolume();
    await made.close();
    const short = await open(placeOf(unruly({ limits: patient }), place.prefix), { limits: { leaseTtlMs: 300 } });
    proxy.decide = () => 'hang';
    const startedMs = systemClock.monotonicMs();
    await short.close();
    expect(systemClock.monotonicMs() - startedMs).toBeLessThan(30_000);
  });

  test('a hung endpoint blocks only its own callers, until they abort', async () => {
    proxy.decide = ({ target }) => (target.includes(blockObject(block.address)) ? 'hang' : undefined);
    const signal = AbortSignal.timeout(50);
    await Promise.all([
      expect(volume.put(block, { signal })).rejects.toMatchObject({ code: 'request.aborted' }),
      expect(volume.put(blockOf(2))).resolves.toBe('stored'),
    ]);
    proxy.decide = () => undefined;
    expect(await volume.put(block)).toMatch(/stored|present/);
  });
});
