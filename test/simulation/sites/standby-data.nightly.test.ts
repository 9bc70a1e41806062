/** Large writes to a bucket with a standby, over a link that needs half a minute for each of them. */
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import type { PooledBuffer } from '../../../src/base/streams/byte-source.ts';
import { KiB } from '../../../src/base/units.ts';
import { keyPrefixes } from '../../../src/store/catalog/codec.ts';
import { deleteRange } from '../../../src/store/catalog/stored.ts';
import { allParts, partCodec } from '../../../src/store/catalog/uploads.ts';
import type { CompletedPart, UploadPath } from '../../../src/store/object/store.ts';
import { bodyOf, readAll } from '../../support/bodies.ts';
import { safetensorsOf } from '../../support/safetensors.ts';
import { countBlocks, countRecords, earlyBytes } from './checks.ts';
import { type RolesStory, tellRoles } from './roles-story.ts';
import { contentOf } from './story.ts';
import { bucket, type WorldOptions } from './world.ts';

const headers = { metadata: {} };
const large = contentOf('large', 120 * KiB);
const model = safetensorsOf(['x', 'y', 'z'].map((name) => ({ name, data: contentOf(name, 400 * KiB) })));
const target = { bucket, key: 'large' };
const source = { bucket: 'local', key: 'source' };

function tell(story: (sites: RolesStory) => Promise<void>, options: Omit<WorldOptions, 'seed'> = {}) {
  return tellRoles({ replicas: ['b'], roles: { standby: 'b', readsLatest: true }, ...options }, async (sites) => {
    sites.network.slowRate = 0;
    sites.network.bytesPerSecond = KiB;
    await story(sites);
  });
}

async function createUpload(sites: RolesStory): Promise<UploadPath> {
  return { ...target, id: await sites.client('a').createUpload(bucket, target.key, { headers }) };
}

/** Uploads the content in two parts, and returns the function that completes the upload. */
async function putParts(sites: RolesStory, content: Uint8Array, firstBytes = content.byteLength / 2) {
  const upload = await createUpload(sites);
  const parts: CompletedPart[] = [];
  for (const body of [content.subarray(0, firstBytes), content.subarray(firstBytes)]) {
    const { number, etag } = await sites.client('a').putPart(upload, parts.length + 1, bodyOf(body));
    parts.push({ number, etag });
  }
  return Object.assign(() => sites.client('a').completeUpload(upload, { parts }), { upload });
}

async function putSource(sites: RolesStory): Promise<void> {
  await sites.store().createBucket(source.bucket);
  await sites.store().put(source.bucket, source.key, { headers, body: bodyOf(large) });
}

function putLarge(sites: RolesStory, content = large) {
  return sites.client('a').put(bucket, target.key, { headers, body: bodyOf(content) });
}

/** The standby is cut off first, so that nothing can arrive after the acknowledgement. */
async function expectInStandby(sites: RolesStory, content: Uint8Array = large): Promise<void> {
  sites.cutOff('b');
  expect((await readAll(await sites.store('b').get(bucket, target.key))).equals(content)).toBe(true);
  sites.heal();
}

/** Sends small requests of every kind until the write ends. Fails if one is slow, or if the write is not. */
async function expectNoWaits(sites: RolesStory, write: () => Promise<unknown>): Promise<void> {
  const client = sites.client('a');
  const lock = { bucket, name: 'job', ttlMs: 15_000, holder: 'test' };
  const { token } = await client.acquireLock(lock, { accessKey: '' });
  const requests = [
    () => sites.write('a', 'small', `at ${sites.time.nowMs}`),
    () => sites.text('a', 'small'),
    () => sites.text('b', 'small'),
    () => client.delete(bucket, 'small'),
    () => client.renewLock({ ...lock, token }),
  ];
  const beganMs = sites.time.nowMs;
  let [hasEnded, longestMs] = [false, 0];
  const sendRequests = async () => {
    while (!hasEnded) {
      for (const request of requests) {
        const sentMs = sites.time.nowMs;
        await request();
        longestMs = Math.max(longestMs, sites.time.nowMs - sentMs);
      }
      await sites.clock.sleep(4_000);
    }
  };
  await Promise.all([write().finally(() => (hasEnded = true)), sendRequests()]);
  expect(longestMs).toBeLessThan(2_000);
  expect(sites.time.nowMs - beganMs).toBeGreaterThan(20_000);
}

function untilNoParts(sites: RolesStory): Promise<void> {
  return sites.until('the standby has no early parts', () => countRecords(sites.site('b'), 'part') === 0);
}

function untilArrived(sites: RolesStory, content: Uint8Array = large): Promise<void> {
  return sites.until('the standby has both parts', () => earlyBytes(sites.site('b')) >= content.byteLength, 300_000);
}

/** Does what the collector does with early parts after an hour if it needs space. */
async function giveUpEarlyParts(sites: RolesStory): Promise<void> {
  await deleteRange(present(sites.site('b').running, 'a site').storage.kv, allParts, [], {});
  await collectForSpace(sites);
}

async function collectForSpace(sites: RolesStory, site = 'b'): Promise<void> {
  const { collector } = present(sites.site(site).running, 'a site').storage;
  await sites.clock.sleep(10);
  for (let pass = 0; pass < 3; pass++) await collector.collect({ isSpaceNeeded: () => true });
}

/** Counts the early parts that are made for the whole of the large content. */
function countWholeParts(count: { parts: number }): NonNullable<WorldOptions['onCommit']> {
  return ({ name }, { put = [] }) => {
    const parts = put.filter(({ key }) => name === 'b' && key[0] === keyPrefixes.part.charCodeAt(0));
    count.parts += parts.filter(({ value }) => partCodec.decode(value).bytes === large.byteLength).length;
  };
}

const writes: Readonly<Record<string, (sites: RolesStory) => Promise<unknown>>> = {
  'a PUT': (sites) => putLarge(sites),
  'a multipart upload': async (sites) => (await putParts(sites, large))(),
  'a copy from a bucket that is not replicated': async (sites) => {
    await putSource(sites);
    await sites.client('a').copy(source, target);
  },
  'a part that is copied from such a bucket': async (sites) => {
    await putSource(sites);
    const upload = await createUpload(sites);
    const { number, etag } = await sites.client('a').copyPart(source, { ...upload, number: 1 });
    await sites.client('a').completeUpload(upload, { parts: [{ number, etag }] });
  },
};

test.each(Object.entries(writes))('no request waits for the data of %s', (_, write) =>
  tell(
    async (sites) => {
      await expectNoWaits(sites, () => write(sites));
      await expectInStandby(sites);
      await untilNoParts(sites);
    },
    { nodes: 2 },
  ),
);

test('no request waits for many medium objects that arrive faster than the link carries them', () =>
  tell(async (sites) => {
    const put = (at: number) =>
      sites.write('a', `shard-${at}`, Buffer.from(contentOf(`${at}`, 2 * KiB)).toString('hex'));
    await sites.client('a').changeBucket(bucket, { options: { blockBytes: 8 * KiB } });
    await expectNoWaits(sites, () => Promise.all(Array.from({ length: 60 }, (_, at) => put(at))));
    await untilNoParts(sites);
  }));

test('many copies to one bucket do not hold up the writes to another bucket', () =>
  tell(async (sites) => {
    await putSource(sites);
    await sites.store().createBucket('tenant');
    await sites.replication().replicate('tenant', { sites: ['a', 'b'], standby: 'b' });
    await sites.clock.sleep(20_000);
    const abort = new AbortController();
    const copy = (at: number) =>
      sites.client('a').copy(source, { bucket: 'tenant', key: `${at}` }, { signal: abort.signal });
    const copies = Promise.allSettled(Array.from({ length: 128 }, (_, at) => copy(at)));
    await sites.clock.sleep(3_000);
    const beganMs = sites.time.nowMs;
    await putLarge(sites, contentOf('other', KiB));
    expect(sites.time.nowMs - beganMs).toBeLessThan(5_000);
    abort.abort();
    await copies;
  }));

test('a safetensors file crosses the link once, before its completion', () =>
  tell(async (sites) => {
    sites.network.bytesPerSecond = 15 * KiB;
    await sites.client('a').changeBucket(bucket, { options: { blockBytes: 64 * KiB } });
    const complete = await putParts(sites, model, 1_100 * KiB);
    await untilArrived(sites, model);
    await complete();
    await expectInStandby(sites, model);
    expect(sites.network.blockBytes).toBeLessThan(1.1 * model.byteLength);
  }));

test('no request waits for the data that an undo brings back from a third site', () =>
  tell(
    async (sites) => {
      await putLarge(sites);
      await sites.client('a').delete(bucket, target.key);
      await sites.until(
        'site c has applied the delete',
        async () => (await sites.link('a', 'c')).state === 'in-sync',
        300_000,
      );
      sites.site('b').isSpaceNeeded = true;
      await sites.until('the standby has given up the data', async () => {
        await collectForSpace(sites);
        return countBlocks(sites.site('b')) === 0;
      });
      await expectNoWaits(sites, () =>
        Array.fromAsync(sites.replication('c').undo.undoDeletes({ bucket, prefix: '', sinceMs: 0 })),
      );
      await expectInStandby(sites);
    },
    { replicas: ['b', 'c'] },
  ));

test('parts cross the link as they arrive, survive garbage collection, and make the completion fast', () =>
  tell(async (sites) => {
    const complete = await putParts(sites, large);
    await untilArrived(sites);
    await sites.collect('b');
    const beganMs = sites.time.nowMs;
    await complete();
    expect(sites.time.nowMs - beganMs).toBeLessThan(10_000);
    await expectInStandby(sites);
  }));

test('the link commits a version whose data came first without a look at its blocks', () => {
  const count = { parts: 0 };
  return tell(
    async (sites) => {
      await Promise.all([putLarge(sites), putLarge(sites)]);
      expect(count.parts).toBe(2);
      await untilNoParts(sites);
    },
    { onCommit: countWholeParts(count) },
  );
});

test('parts that the standby has given up for space are sent again, and no request waits for them', () =>
  tell(async (sites) => {
    const complete = await putParts(sites, large);
    await untilArrived(sites);
    await giveUpEarlyParts(sites);
    expect(countBlocks(sites.site('b'))).toBe(0);
    await expectNoWaits(sites, complete);
    await expectInStandby(sites);
  }));

test('the link checks the blocks of a version whose early part was given up while the version waited', () => {
  const count = { parts: 0 };
  return tell(
    async (sites) => {
      const complete = await putParts(sites, large);
      await untilArrived(sites);
      // The first version bypasses the guard, so the link needs its data before it can commit the second one.
      await sites.put('ahead', 200 * KiB);
      const completing = complete();
      await sites.until('the home has committed the upload', () => sites.keys('a').includes(target.key));
      await sites.clock.sleep(5_000);
      await Promise.all([giveUpEarlyParts(sites), completing]);
      expect(count.parts).toBe(2);
      await expectInStandby(sites);
    },
    { onCommit: countWholeParts(count) },
  );
});

test('the parts of an upload that will never be completed do not go to a plain replica', () =>
  tellRoles({ replicas: ['b'] }, async (sites) => {
    await sites.client('a').putPart(await createUpload(sites), 1, bodyOf(large), { isScratch: true });
    await sites.clock.sleep(60_000);
    expect(sites.network.blockBytes).toBe(0);
  }));

test('no request waits for the parts that a new standby lacks', () =>
  tellRoles({ replicas: ['b'] }, async (sites) => {
    const upload = await createUpload(sites);
    await sites.store('a').putPart(upload, 1, bodyOf(large));
    sites.network.slowRate = 0;
    sites.network.bytesPerSecond = KiB;
    await sites.replication().replicate(bucket, { standby: 'b', readsLatest: true });
    const isReady = async () => (await sites.status('a')).standby?.state === 'ready';
    await expectNoWaits(sites, () => sites.until('the standby is ready', isReady, 300_000));
    expect(countRecords(sites.site('b'), 'upload')).toBe(1);
  }));

test('the body of a PUT is read at the pace of the link, for longer than the deadline of a request', () =>
  tell(async (sites) => {
    const { limits } = present(sites.site('a').running, 'the home').context;
    Object.assign(limits, { requestDeadlineMs: 15_000 });
    const readsMs = [sites.time.nowMs];
    const body = bodyOf(large, KiB);
    const buffers = async function* (): AsyncGenerator<PooledBuffer> {
      for await (const buffer of body.buffers) {
        readsMs.push(sites.time.nowMs);
        yield buffer;
      }
    };
    await sites.client('a').put(bucket, target.key, { headers, body: { ...body, buffers: buffers() } });
    const silences = [...readsMs.slice(1), sites.time.nowMs].map((ms, at) => ms - (readsMs[at] as number));
    expect(Math.max(...silences)).toBeLessThan(10_000);
    expect(sites.time.nowMs - (readsMs[0] as number)).toBeGreaterThan(limits.requestDeadlineMs);
  }));

test('a write outlasts a short cut of the link, but fails without any effect if the standby is unreachable', () =>
  tell(async (sites) => {
    sites.cutOff('b');
    await expect(putLarge(sites)).rejects.toMatchObject({ code: 'site.unreachable' });
    expect(sites.keys('a')).toEqual([]);
    sites.heal();
    const cut = async () => {
      await sites.clock.sleep(10_000);
      sites.cutOff('b');
      await sites.clock.sleep(5_000);
      sites.heal();
    };
    await Promise.all([putLarge(sites), cut()]);
    await expectInStandby(sites);
  }));
