import { expect, test } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { putVersions } from '../../../test/support/many-records.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { chargingKeys } from '../../store/object/limits/charge-keys.ts';

const run = 'a/'.repeat(7);

/** Returns a store with one run of 201 checkpoints, which all the rules match. */
async function start(rules: number) {
  const { store } = await startMemoryStorage({ volumes: 4 });
  await store.createBucket('runs');
  for (let step = 0; step <= 200; step++)
    await store.put('runs', `${run}${step}`, { body: bodyOf(new Uint8Array()), headers: { metadata: {} } });
  for (let rule = 0; rule < rules; rule++) {
    const folders = rule.toString(2).padStart(7, '0').replaceAll('0', 'a/').replaceAll('1', '*/');
    await store.changeBucket('runs', { checkpointRules: { put: { pattern: `${folders}{step}` } } });
  }
  return store;
}

test('overlapping rules do not multiply the checkpoints that a question keeps in memory', async () => {
  const store = await start(100);
  await expect(store.latestCheckpoint('runs', run)).rejects.toMatchObject({ code: 'request.too_large' });
});

test("a team's questions take turns, and those of another team pass them", async () => {
  const store = await start(1);
  const answered: string[] = [];
  const ask = async (team: string) => {
    await store.listCheckpoints('runs', { prefix: run }, { requester: { team, key: team, address: '192.0.2.1' } });
    answered.push(team);
  };
  await Promise.all([...Array.from({ length: 10 }, () => ask('busy')), ask('other')]);
  expect(answered.at(-1)).toBe('busy');
});

test('every 100 checkpoints that are listed cost another request', async () => {
  const charges: number[] = [];
  const chargeRequests = async (_: unknown, requests: number) => void charges.push(requests);
  const store = chargingKeys({ ...(await start(1)), chargeRequests }, { team: 'a', limits: { requests: 1 } });
  await store.listCheckpoints('runs', { prefix: '' });
  expect(charges).toEqual([2]);
});

test('a large run is listed in pages, even if steps are equal or listed ones are deleted', async () => {
  const { store, kv } = await startMemoryStorage({ volumes: 3 });
  await store.createBucket('runs');
  await store.changeBucket('runs', { checkpointRules: { put: { pattern: '*/{step}-{n}' } } });
  const keys = [...Array.from({ length: 1010 }, (_, at) => `a/${Math.floor(at / 3)}-${at % 3}`), 'b/0-0'];
  await putVersions(kv, 'runs', keys);
  const first = await store.listCheckpoints('runs', { prefix: '' });
  await store.delete('runs', 'a/0-0');
  const second = await store.listCheckpoints('runs', { prefix: '', after: first.next });
  expect([first.checkpoints.length, second.next]).toEqual([1000, undefined]);
  expect([...first.checkpoints, ...second.checkpoints].map(({ url }) => url.replace('s3://runs/', ''))).toEqual(keys);
});
