import { expect, test } from 'vitest';
import { jobStore, saveSteps } from '../../../test/features/checkpoints/support.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { countingReads } from '../../../test/support/read-counter.ts';
import { checkpointsForRequest } from '../../api/s3/request-store.ts';
import { seededRandom } from '../../base/random.ts';
import { MemoryKv } from '../../store/kv/memory/memory-kv.ts';

const run = 'run/';

/** Returns the services of a store with one run of 101 checkpoints. */
async function start() {
  const { store, services } = await startMemoryStorage({ volumes: 4 });
  await store.createBucket('runs');
  await saveSteps(
    jobStore(services),
    Array.from({ length: 101 }, (_, step) => step),
  );
  return services;
}

test("a team's questions run one after another, and those of another team pass them", async () => {
  const { checkpoints } = await start();
  const answered: string[] = [];
  const ask = async (team: string) => {
    await checkpoints.listCheckpoints(
      'runs',
      { prefix: run },
      { requester: { team, key: team, address: '192.0.2.1' } },
    );
    answered.push(team);
  };
  await Promise.all([...Array.from({ length: 10 }, () => ask('busy')), ask('other')]);
  expect(answered.at(-1)).toBe('busy');
});

test('every 100 checkpoints that are listed cost another request', async () => {
  const charges: number[] = [];
  const chargeRequests = async (_: unknown, requests: number) => void charges.push(requests);
  const services = await start();
  const checkpoints = checkpointsForRequest(
    { ...services, limitCalls: { ...services.limitCalls, chargeRequests } },
    { requester: { team: 'a', limits: { requests: 1 } }, bucketIds: new Map() },
  );
  await checkpoints.listCheckpoints('runs', { prefix: '' });
  expect(charges).toEqual([1]);
});

test('a commit reads no more records in a long run than in a short one', async () => {
  const { kv, costOf } = countingReads(new MemoryKv({ random: seededRandom(1) }));
  const { store, services } = await startMemoryStorage({ volumes: 4, kv });
  await store.createBucket('runs');
  const entries: number[] = [];
  for (let step = 0; step <= 50; step++)
    entries.push((await costOf(() => saveSteps(jobStore(services), [step]))).entries);
  expect(entries[50]).toBe(entries[5]);
});
