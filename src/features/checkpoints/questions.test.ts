import { expect, test } from 'vitest';
import { saveSteps } from '../../../test/features/checkpoints/support.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { chargingKeys } from '../../store/object/limits/charge-keys.ts';

const run = 'run/';

/** Returns a store with one run of 101 checkpoints. */
async function start() {
  const { store } = await startMemoryStorage({ volumes: 4 });
  await store.createBucket('runs');
  await saveSteps(
    store,
    Array.from({ length: 101 }, (_, step) => step),
  );
  return store;
}

test("a team's questions take turns, and those of another team pass them", async () => {
  const store = await start();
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
  const store = chargingKeys(await start(), { chargeRequests }, { team: 'a', limits: { requests: 1 } });
  await store.listCheckpoints('runs', { prefix: '' });
  expect(charges).toEqual([1]);
});
