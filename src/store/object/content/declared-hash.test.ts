import { hash, randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { raceAbort } from '../../../base/async/abort.ts';
import { afterTurn, type Clock, systemClock } from '../../../base/clock.ts';
import { MiB } from '../../../base/units.ts';
import { createObjectStore } from '../object-store.ts';
import { HashShares } from './hash-shares.ts';

const content = randomBytes(4 * MiB);
const [right, wrong] = [hash('sha256', content), hash('sha256', 'other')];
const requesterOf = (key: string) => ({ key, team: key, address: '::1' });

/** The store's clock advances only when it sleeps, and `sleeps` lists those waits. */
async function start() {
  const sleeps: number[] = [];
  const clock: Clock = {
    ...systemClock,
    monotonicMs: () => sleeps.reduce((sum, ms) => sum + ms, 0),
    sleep: async (ms) => void sleeps.push(ms),
  };
  const { context } = await startMemoryStorage({ volumes: 3 });
  const store = createObjectStore({ ...context, clock });
  const [bucket, source] = ['bucket', { bucket: 'bucket', key: 'source' }];
  await store.createBucket(bucket);
  await store.put(bucket, source.key, { body: bodyOf(content), headers: { metadata: {} } });
  const complete = async (key: string, declared: string) => {
    const headers = { metadata: { 'hub-hash': declared } };
    const upload = { bucket, key, id: await store.createUpload(bucket, key, { headers }) };
    const { number, etag } = await store.copyPart(source, { ...upload, number: 1 });
    return store.completeUpload(upload, { parts: [{ number, etag }] }, { requester: requesterOf(key) });
  };
  const copy = (key: string, declared: string, signal?: AbortSignal) => {
    const headers = { metadata: { 'hub-hash': declared } };
    return store.copy(source, { bucket, key }, { headers, requester: requesterOf(key), signal });
  };
  return { sleeps, complete, copy };
}

test.for(['complete', 'copy'] as const)('%s: only the key that has wasted hashing waits for it', async (verb) => {
  const { sleeps, [verb]: write } = await start();
  for (const impossible of ['x', right.toUpperCase(), `${right}0`])
    await expect(write('one', impossible)).rejects.toThrow('hub-hash');
  await write('one', right);
  await expect(write('one', wrong)).rejects.toThrow('hub-hash');
  await write('other', right);
  expect(sleeps).toEqual([]);
  await write('one', right);
  expect(sleeps).toEqual([Math.floor(content.byteLength / 100_000)]);
});

test('a verification lets the thread notice a disconnect, and then stops', async () => {
  const { sleeps, copy } = await start();
  const client = new AbortController();
  afterTurn(() => afterTurn(() => client.abort()));
  await expect(copy('one', wrong, client.signal)).rejects.toMatchObject({ code: 'request.aborted' });
  await copy('one', right);
  expect(sleeps).toHaveLength(1);
  expect(sleeps[0]).toBeLessThan(content.byteLength / 100_000 - 1);
});

test('a key runs two verifications at a time, from however many addresses, and delays no other key', async () => {
  const shares = new HashShares(systemClock);
  const acquire = (key: string, address: string) => shares.acquire({ key, team: key, address }, {});
  const first = await acquire('one', '::1');
  using _second = await acquire('one', '::2');
  const third = acquire('one', '::3');
  using _other = await acquire('other', '::1');
  const soon = new AbortController();
  afterTurn(() => soon.abort());
  await expect(raceAbort(third, soon.signal)).rejects.toThrow('aborted');
  first[Symbol.dispose]();
  using _third = await third;
});
