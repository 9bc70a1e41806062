import { hash, randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { afterIteration, type Clock, systemClock } from '../../../base/clock.ts';
import { runForTeam } from '../../../base/teams/current-team.ts';
import { MiB } from '../../../base/units.ts';
import { createObjectStore } from '../object-store.ts';

const content = randomBytes(4 * MiB);
const [right, wrong] = [hash('sha256', content), hash('sha256', 'other')];
const requesterOf = (key: string) => ({ key, team: key, address: '::1' });

/** The store's clock advances whenever it is read, so that all work seems slow. */
async function start() {
  let nowMs = 0;
  const clock: Clock = { ...systemClock, monotonicMs: () => nowMs++ };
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
  return { complete, copy };
}

test.for(['complete', 'copy'] as const)('%s accepts only the right hash', async (verb) => {
  const { [verb]: write } = await start();
  for (const declared of ['x', right.toUpperCase(), `${right}0`, wrong])
    await expect(write('one', declared)).rejects.toThrow('hub-hash');
  await write('one', right);
});

test('a verification lets the thread notice a disconnect, and then stops', async () => {
  const { copy } = await start();
  const client = new AbortController();
  afterIteration(() => afterIteration(() => client.abort()));
  await expect(copy('one', wrong, client.signal)).rejects.toMatchObject({ code: 'request.aborted' });
});

test('the verifications of one team do not wait for those of another', async () => {
  const { copy } = await start();
  const ended: string[] = [];
  const teams = [...Array<string>(6).fill('crowd'), 'other'];
  await Promise.all(teams.map((team) => runForTeam(team, () => copy(team, right).then(() => ended.push(team)))));
  expect(ended.indexOf('other')).toBeLessThan(3);
});
