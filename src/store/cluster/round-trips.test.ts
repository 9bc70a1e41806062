import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { utf8 } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { silentLog } from '../../base/observe/log.ts';
import { seededRandom } from '../../base/random.ts';
import { newId, type ProcessId } from '../../contracts/storage/ids.ts';
import type { Kv } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { joinCluster } from './join.ts';

const iterationsPerCall = 20;

/** A database behind a network. Calls that run at the same time are one round trip. */
function distant(kv: Kv) {
  let [running, trips] = [0, 0];
  const travel = async <T>(call: () => Promise<T>) => {
    if (running++ === 0) trips += 1;
    for (let iteration = 0; iteration < iterationsPerCall; iteration++) await nextIteration();
    return call().finally(() => {
      running -= 1;
    });
  };
  const far: Kv = {
    limits: kv.limits,
    get: (...args) => travel(() => kv.get(...args)),
    range: (...args) => travel(() => kv.range(...args)),
    commit: (...args) => travel(() => kv.commit(...args)),
    changes: (...args) => travel(() => kv.changes(...args)),
    trim: (...args) => travel(() => kv.trim(...args)),
    verify: (...args) => travel(() => kv.verify(...args)),
    confirmReads: (...args) => travel(() => kv.confirmReads(...args)),
    status: (...args) => travel(() => kv.status(...args)),
    close: () => kv.close(),
  };
  const during = async (work: () => Promise<unknown>) => {
    const before = trips;
    await work();
    return trips - before;
  };
  return { far, during };
}

test('a small PUT needs two round trips to a shared catalog, GET and HEAD need one', async () => {
  const random = seededRandom(1);
  const kv = new MemoryKv({ random });
  const process = newId<ProcessId>(random);
  const { far, during } = distant(kv);
  const identity = { process, name: 'node1', endpoint: 'here', report: {} };
  const node = await joinCluster({
    ...identity,
    database: far,
    clock: systemClock,
    random,
    log: silentLog,
    leaseMs: 600_000,
  });
  const { store } = await startMemoryStorage({ volumes: 3, kv: node.kv });
  await store.createBucket('models');
  const put = (key: string, text: string, options = {}) =>
    store.put('models', key, { body: bodyOf(utf8(text)), headers: { metadata: {} } }, options);
  await put('first', 'fills the caches');

  expect(await during(() => put('new', '1'))).toBe(2);
  expect(await during(() => put('new', '2'))).toBe(2);
  expect(await during(() => put('other', '3', { condition: { ifNoneMatch: '*' } }))).toBe(3);
  expect(await during(async () => readAll(await store.get('models', 'new')))).toBe(1);
  expect(await during(() => store.head('models', 'new'))).toBe(1);
  expect(await during(() => store.delete('models', 'new'))).toBe(2);
  await node.leave();
});
