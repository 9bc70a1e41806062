/** Small blocks at an S3 endpoint share objects. Late requests, also of a previous owner, do no harm. */

import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test, vi } from 'vitest';
import { deleteBlock } from '../../../../test/support/delete-block.ts';
import { startTestS3Api, type TestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import { type Asked, UnrulyProxy } from '../../../../test/support/unruly-proxy.ts';
import { raceAbort } from '../../../base/async/abort.ts';
import { equalBytes } from '../../../base/bytes.ts';
import { type Clock, systemClock } from '../../../base/clock.ts';
import { seededRandom, systemRandom } from '../../../base/random.ts';
import type { S3Client } from '../../../clients/s3/client.ts';
import { openS3Client } from '../../../clients/s3/open-s3-client.ts';
import type { StoreId } from '../../../contracts/storage/ids.ts';
import { decodeLine, encodeLine } from '../identity.ts';
import { readWholeBlock } from '../read-block.ts';
import { type SealedBlock, sealBlock } from '../stored-form.ts';
import type { Volume } from '../volume.ts';
import { createS3Volume, type OpenS3Volume, openS3Volume, type S3Volume } from './open-s3-volume.ts';
import { placeVolume, type VolumePlace } from './place.ts';

const storeId = '00000000000000aa' as StoreId;
// No test waits for a timeout or for the end of a lease, so both are long enough for a busy machine.
const leaseTtlMs = 60_000;
const limits = { firstPauseMs: 1, maxPauseMs: 50, stallTimeoutMs: 600_000, maxAttempts: 2 };

let s3Api: TestS3Api;
let proxy: UnrulyProxy;
let volumes = 0;
let place: VolumePlace;
let opened: S3Volume[];
let skippedMs: number;

beforeAll(async () => {
  s3Api = await startTestS3Api();
  proxy = await UnrulyProxy.start(s3Api.server.address.port);
});
afterAll(async () => {
  proxy.close();
  await s3Api.server.abort();
});
beforeEach(async () => {
  volumes += 1;
  proxy.asked.length = 0;
  opened = [];
  skippedMs = 0;
  place = newPlace();
  await createS3Volume({ place, storeId, clock: systemClock, random: systemRandom });
});
afterEach(async () => {
  proxy.decide = () => undefined;
  for (const volume of opened) await volume.close();
  place.client.close();
});

function newPlace(): VolumePlace {
  const endpoint = { endpoint: proxy.endpoint, credentials: testKey };
  const client = openS3Client({ ...endpoint, clock: systemClock, random: seededRandom(1), limits });
  return placeVolume(client, 'bucket', `packed/${volumes}`);
}

/** All servers of a test share this clock, which `skip` sets forward. */
const running: Clock = {
  ...systemClock,
  wallMs: () => systemClock.wallMs() + skippedMs,
  monotonicMs: () => systemClock.monotonicMs() + skippedMs,
};

function skip(ms: number): void {
  skippedMs += ms;
}

/** The next owner does not wait for a lease that is older than the largest clock skew that S3 allows. */
const expireLease = () => skip(16 * 60_000);

async function open(clock = running, more: Partial<OpenS3Volume> = {}): Promise<S3Volume> {
  const options = { storeId, capacityBytes: 2 ** 40, clock, random: systemRandom, limits: { leaseTtlMs } };
  const volume = await openS3Volume({ place: newPlace(), ...options, ...more });
  opened.push(volume);
  return volume;
}

/** The clock of a server that can be paused. Its volume then neither renews its lease nor merges anything. */
function pausable(isPaused: () => boolean): Clock {
  const sleep: Clock['sleep'] = (ms, options = {}) =>
    isPaused() ? raceAbort(new Promise(() => undefined), options.signal) : systemClock.sleep(ms, options);
  return { ...running, sleep };
}
const paused = pausable(() => true);
const isLease = ({ target }: Asked) => target.endsWith('/owner.json');

function blockOf(number: number, bytes = 1000): SealedBlock {
  return sealBlock([seededRandom(number).bytes(bytes)], 3);
}

const blocks = Array.from({ length: 60 }, (_, number) => blockOf(number));
const [large, otherLarge] = [blockOf(300, 2 ** 20), blockOf(301, 2 ** 20)];

async function expectAll(volume: S3Volume, expected: readonly SealedBlock[]): Promise<void> {
  for (const block of expected)
    expect(equalBytes(await readWholeBlock(volume, block.address), block.payload[0] as Uint8Array)).toBe(true);
}

async function keysIn(folder: string): Promise<string[]> {
  const pages = await Array.fromAsync(place.client.list('bucket', { prefix: place.prefix + folder }));
  return pages.flatMap(({ objects }) => objects.map(({ key }) => key));
}

const packs = async () => (await keysIn('packs/')).filter((key) => !key.endsWith('.json'));

const isPack = ({ target }: Asked) => /\/packs\/[0-9a-f]{8}\//.test(target);

test('blocks that are written at the same time need few objects, and survive a restart', async () => {
  const volume = await open();
  await Promise.all([...blocks, large].map((block) => volume.put(block)));
  expect((await packs()).length).toBeLessThan(10);
  await deleteBlock(volume, blocks[0]?.address as never);
  await volume.close();
  const again = await open();
  expect(again.blocks).toBe(blocks.length);
  await expectAll(again, [...blocks.slice(1), large]);
  const listed = (await again.list({ limit: 1000 })).map(({ address }) => address.name);
  expect(listed).toEqual([...blocks.slice(1), large].map(({ address }) => address.name).sort());
});

test('a volume of an early release has packs if its version is 2, and its list of packs counts', async () => {
  const rewrite = async (key: string, format: string, version: number, without: string) => {
    const path = { bucket: 'bucket', key };
    const bytes = await place.client.getBytes(path, { maxBytes: 10_000 });
    const fields = Object.entries(decodeLine(bytes, { format, version: 99 }, key));
    const kept = fields.filter(([name]) => name !== 'version' && name !== without);
    await place.client.put(path, encodeLine({ format, version }, Object.fromEntries(kept)));
  };
  const [block, late] = blocks as [SealedBlock, SealedBlock];
  const first = await open();
  await first.put(block);
  await first.put(late);
  await first.close();
  // The second pack arrives only after the next owner has made its list.
  const path = { bucket: 'bucket', key: (await packs()).findLast((key) => /-\d+$/.test(key)) as string };
  const pack = await place.client.getBytes(path, { maxBytes: 10_000 });
  await place.client.delete(path);
  await (await open()).close();
  await place.client.put(path, pack);
  await rewrite(`${place.prefix}identity.json`, 'copyset-volume-s3', 2, 'hasPacks');
  await rewrite(`${place.prefix}packs/00000002.json`, 'copyset-volume-s3-packs', 1, 'token');
  const volume = await open();
  await volume.check();
  await expectAll(volume, [block]);
  expect(volume.blocks).toBe(1);
});

describe('after damage at the endpoint', () => {
  const isRecord = (key: string) => key.endsWith('.json');
  const isData = (key: string) => /-\d+$/.test(key);

  test.each([
    ['the list of packs is deleted', isRecord, undefined, 3],
    ['the list of packs is truncated', isRecord, -10, 3],
    ['the index of a pack is truncated', isData, -10, 3],
    ['a pack is emptied', isData, 0, 2],
    ['a pack is deleted', isData, undefined, 2],
  ])('the volume opens, and its fingerprint shows any loss, if %s', async (_, isVictim, end, left) => {
    const volume = await open();
    for (const block of blocks.slice(0, 3)) await volume.put(block);
    const { sequence = 0, fingerprint } = (volume as Volume).contents?.summary() ?? {};
    await volume.close();
    await (await open()).close();
    const path = { bucket: 'bucket', key: (await keysIn('packs/')).findLast(isVictim) as string };
    if (end === undefined) await place.client.delete(path);
    else await place.client.put(path, (await place.client.getBytes(path, { maxBytes: 10_000 })).subarray(0, end));
    const again = await open();
    await expectAll(again, blocks.slice(0, left));
    expect((await (again as Volume).contents?.fingerprintAt(sequence)) === fingerprint).toBe(left === 3);
  });
});

test('many small objects are merged into one, also after several restarts', async () => {
  for (let from = 0; from < 60; from += 20) {
    const volume = await open();
    for (const block of blocks.slice(from, from + 20)) await volume.put(block);
    if (from < 40) await volume.close();
  }
  await vi.waitFor(async () => expect((await packs()).length).toBeLessThan(15), 20_000);
  await expectAll(opened.at(-1) as S3Volume, blocks);
});

test('a block whose delete failed is written again, because the delete may take effect later', async () => {
  const [block] = blocks as [SealedBlock];
  const volume = await open();
  await volume.put(block);
  proxy.decide = (asked) => (isPack(asked) ? 'lose' : undefined);
  await expect(volume.delete(block.address, { token: await volume.deleteToken() })).rejects.toMatchObject({
    code: 'timeout',
  });
  proxy.decide = () => undefined;
  expect(await volume.put(block)).toBe('stored');
  await volume.close();
  await expectAll(await open(), [block]);
});

test('deletes and blocks that a previous owner sends too late do not count', async () => {
  const [block, other] = blocks as [SealedBlock, SealedBlock];
  const previous = await open(paused);
  await previous.put(block);
  proxy.decide = (asked) => (isPack(asked) && asked.method === 'PUT' ? 'cut and late' : undefined);
  const token = await previous.deleteToken();
  const late = await Promise.allSettled([previous.delete(block.address, { token }), previous.put(other)]);
  expect(late.map(({ status }) => status)).toEqual(['rejected', 'rejected']);
  expect(proxy.asked.filter(isPack).length).toBeGreaterThan(2);
  expireLease();
  const next = await open();
  proxy.decide = () => undefined;
  expect(await next.put(block)).toBe('present');
  await proxy.deliverLate();
  await next.close();
  const last = await open();
  await expectAll(last, [block]);
  expect(last.blocks).toBe(1);
});

test('an owner that cannot renew its lease acknowledges nothing, and fails its check', async () => {
  const [block, other] = blocks as [SealedBlock, SealedBlock];
  const previous = await open(paused);
  for (const stored of [block, large]) await previous.put(stored);
  expireLease();
  proxy.decide = (asked) => (isLease(asked) ? 'throttle' : undefined);
  const locked = { code: 'volume.locked' };
  await expect(previous.check()).rejects.toMatchObject(locked);
  for (const each of [block, other, large, otherLarge]) await expect(previous.put(each)).rejects.toMatchObject(locked);
  for (const { address } of [block, large])
    await expect(previous.stat(address, { keep: true })).rejects.toMatchObject(locked);
});

test('an owner that was replaced while it was paused acknowledges nothing', async () => {
  const previous = await open(paused);
  expireLease();
  await (await open()).close();
  await expect(previous.put(large)).rejects.toMatchObject({ code: 'volume.locked' });
});

test.each(['hang', 'lose'] as const)('writes succeed right after an outage (renewals: %s)', async (unruly) => {
  const clock = { ...running, sleep: (ms, call) => pausable(() => hasRenewed).sleep(ms / 100, call) } satisfies Clock;
  let hasRenewed = false;
  const endpoint = { endpoint: proxy.endpoint, credentials: testKey, clock: systemClock, random: systemRandom };
  const patient = openS3Client({ ...endpoint, limits: { maxAttempts: 1, stallTimeoutMs: 600_000 } });
  const volume = await open(clock, { place: { ...place, client: patient } });
  proxy.decide = (asked) => {
    if (hasRenewed || !isLease(asked)) return undefined;
    hasRenewed = true;
    return unruly;
  };
  await expect.poll(() => hasRenewed).toBe(true);
  skip(75_000);
  expect(await Promise.all([volume.put(large), volume.put(blockOf(1))])).toEqual(['stored', 'stored']);
});

describe('at a slow endpoint', () => {
  const short = { limits: { leaseTtlMs: 2_000 } };
  const leaseMs = async () => {
    const path = { bucket: 'bucket', key: `${place.prefix}owner.json` };
    return JSON.parse(Buffer.from(await place.client.getBytes(path, { maxBytes: 4096 })).toString()).leaseTtlMs;
  };
  const answerAfter = (ms: number) => {
    proxy.decide = () => {
      skip(ms);
      return undefined;
    };
  };

  test('the lease grows until it can be renewed, and shrinks again', async () => {
    const volume = await open(running, short);
    answerAfter(3_000);
    expect([await volume.put(large), await volume.put(blockOf(1))]).toEqual(['stored', 'stored']);
    await volume.check();
    expect(await leaseMs()).toBeGreaterThanOrEqual(18_000);
    answerAfter(0);
    await expect.poll(leaseMs, { timeout: 60_000 }).toBeLessThan(9_000);
  });

  test('a shorter lease counts even if its answer is lost', async () => {
    answerAfter(4_000);
    const wake = Promise.withResolvers<void>();
    const sleep: Clock['sleep'] = (ms, call) =>
      isAwake ? paused.sleep(ms, call) : raceAbort(wake.promise, call?.signal);
    let isAwake = false;
    const volume = await open({ ...running, sleep }, short);
    answerAfter(0);
    // The quick renewal halves the time that the owner expects for an answer, so the next lease is shorter.
    skip(30_000);
    await volume.check();
    const longMs = await leaseMs();
    proxy.decide = (asked) => (isLease(asked) && asked.method === 'PUT' ? 'lose' : undefined);
    isAwake = true;
    wake.resolve();
    await expect.poll(leaseMs).toBeLessThan(longMs);
    skip(await leaseMs());
    await expect(volume.put(large)).rejects.toMatchObject({ code: 'volume.locked' });
  });
});

test('a full endpoint passes the check, although the lease cannot be renewed', async () => {
  const volume = await open(paused);
  proxy.decide = ({ method }) => (method === 'PUT' ? 'full' : undefined);
  skip(75_000);
  await expect(volume.check()).resolves.toBeUndefined();
});

test.each([1, 2])('a process that was paused while it took over changes nothing (listing %d)', async (listing) => {
  const reached = Promise.withResolvers<void>();
  const goOn = Promise.withResolvers<void>();
  const slow = newPlace();
  let listings = 0;
  const list: S3Client['list'] = async function* (bucket, query, options) {
    if (query?.prefix?.endsWith('packs/') && ++listings === listing) {
      reached.resolve();
      await goOn.promise;
    }
    yield* slow.client.list(bucket, query, options);
  };
  const stopped = open(paused, { place: { ...slow, client: { ...slow.client, list } } });
  await reached.promise;
  expireLease();
  const next = await open();
  await next.put(blocks[0] as SealedBlock);
  goOn.resolve();
  await expect(stopped).rejects.toMatchObject({ code: 'volume.locked' });
  for (const block of blocks) await next.put(block);
  await next.close();
  await expectAll(await open(), blocks);
});

test('a volume in a full bucket can be opened, and deletes free space', async () => {
  const volume = await open();
  await Promise.all(blocks.map((block) => volume.put(block)));
  await volume.close();
  let isFull = true;
  proxy.decide = (asked) => {
    if (asked.method === 'DELETE' && asked.target.endsWith('/packs/reserve')) isFull = false;
    return isFull && asked.method === 'PUT' && !asked.target.endsWith('/owner.json') ? 'full' : undefined;
  };
  const again = await open();
  await expectAll(again, blocks);
  isFull = true;
  for (const { address } of blocks.slice(1)) await deleteBlock(again, address).catch(() => undefined);
  isFull = false;
  await again.put(blockOf(100));
  await vi.waitFor(async () => expect((await packs()).length).toBeLessThan(5), 20_000);
  await expectAll(again, [blockOf(100), ...blocks.slice(0, 1)]);
});

/** The owner has merged its packs and is paused. The removal of the first old one is still on its way. */
async function pauseWhileRemoving(): Promise<void> {
  let isPaused = false;
  const previous = await open(pausable(() => isPaused));
  for (const block of blocks) await previous.put(block);
  const isRemoval = (asked: Asked) => isPack(asked) && asked.method === 'DELETE';
  proxy.decide = (asked) => (isRemoval(asked) ? 'late' : undefined);
  await vi.waitFor(() => expect(proxy.asked.filter(isRemoval)).not.toEqual([]), 20_000);
  isPaused = true;
}

test('a merged pack can disappear while the next owner opens the volume', async () => {
  await pauseWhileRemoving();
  expireLease();
  let delivered: Promise<void> | undefined;
  proxy.decide = (asked) => {
    if (delivered !== undefined || !isPack(asked) || asked.method !== 'GET') return undefined;
    delivered = proxy.deliverLate();
    return 'throttle';
  };
  await expectAll(await open(), blocks);
  await delivered;
});

test('a previous owner that removes merged objects too late removes nothing that is needed', async () => {
  await pauseWhileRemoving();
  proxy.decide = () => undefined;
  const before = await packs();
  expireLease();
  const next = await open();
  await next.put(blockOf(200));
  await proxy.deliverLate();
  expect(await packs()).not.toEqual(expect.arrayContaining(before)); // something was removed
  await expectAll(next, blocks);
  await vi.waitFor(async () => expect((await packs()).length).toBeLessThan(10), 20_000); // it merges the others
  await expectAll(next, blocks);
});

const isLargeDelete = ({ method, target }: Asked) => method === 'DELETE' && target.includes('/blocks/');

test('no owner acknowledges a large block while a delete of it may still arrive', async () => {
  const previous = await open();
  for (const block of [large, otherLarge]) await previous.put(block);
  await deleteBlock(previous, otherLarge.address);
  proxy.decide = (asked) => (isLargeDelete(asked) ? 'cut and late' : undefined);
  await expect(previous.delete(large.address, { token: await previous.deleteToken() })).rejects.toMatchObject({
    code: 'timeout',
  });
  proxy.decide = () => undefined;
  await expect(previous.put(large)).rejects.toMatchObject({ code: 'busy' });
  await expect(previous.stat(large.address, { keep: true })).rejects.toMatchObject({ code: 'busy' });
  await previous.close();
  const next = await open();
  await expect(next.put(large)).rejects.toMatchObject({ code: 'busy' });
  expect(await next.put(otherLarge)).toBe('stored');
  await proxy.deliverLate();
  skip(30 * 60_000);
  await next.put(large);
  await expectAll(next, [large]);
});

test('the first attempt of a repeated delete may still arrive; its marker is removed after an hour', async () => {
  const volume = await open();
  await volume.put(large);
  proxy.next(1, 'cut and late', isLargeDelete);
  expect(await deleteBlock(volume, large.address)).toBe(true);
  await expect(volume.put(large)).rejects.toMatchObject({ code: 'busy' });
  await volume.close();
  expect(await keysIn('deletes/')).toHaveLength(1);
  skip(61 * 60_000);
  expect(await (await open()).put(large)).toBe('stored');
  expect(await keysIn('deletes/')).toEqual([]);
});

test('an owner that was paused does not repeat the delete of a large block', async () => {
  const volume = await open(paused);
  await volume.put(large);
  proxy.decide = (asked) => {
    if (!isLargeDelete(asked)) return undefined;
    skip(60_000);
    return 'throttle';
  };
  await expect(volume.delete(large.address, { token: await volume.deleteToken() })).rejects.toMatchObject({
    code: 'volume.locked',
  });
  expect(proxy.asked.filter(isLargeDelete)).toHaveLength(1);
});

test('a large block can be deleted from a full bucket', async () => {
  const volume = await open();
  await volume.put(large);
  proxy.decide = ({ method, target }) => (method === 'PUT' && !target.endsWith('/owner.json') ? 'full' : undefined);
  expect(await deleteBlock(volume, large.address)).toBe(true);
  expect(await keysIn('blocks/')).toEqual([]);
});
