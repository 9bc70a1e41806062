/** Garbage collection must not delete the blocks of running writes, even if somebody sets the clock by hours. */
import { expect, test } from 'vitest';
import { type Clock, steadyClock, systemClock } from '../../../src/base/clock.ts';
import { hourMs } from '../../../src/base/units.ts';
import { Stamps } from '../../../src/store/catalog/stamps.ts';
import { createObjectStore } from '../../../src/store/object/object-store.ts';
import type { Body } from '../../../src/store/object/store.ts';
import { bodyOf, readAll } from '../../support/bodies.ts';
import { bytesOf } from '../../support/load/content.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';
import { noHeaders } from '../../support/replicated-blocks.ts';
import { SimTime } from '../../support/sim-clock.ts';

const bodyBytes = 64 * 1024;
const lastAtByte = 40 * 1024;
const jumpsHours = [3, -3, -3, 3, 3, 3, -6];

/** A clock that can be set by hours and otherwise runs normally. */
function settable(clock: Clock): { readonly clock: Clock; set(hours: number): void } {
  let aheadMs = 0;
  return {
    clock: {
      wallMs: () => clock.wallMs() + aheadMs,
      monotonicMs: () => clock.monotonicMs(),
      sleep: (ms, options) => clock.sleep(ms, options),
      timer: (ms, act) => clock.timer(ms, act),
    },
    set: (hours) => {
      aheadMs += hours * hourMs;
    },
  };
}

/** A body whose end is sent only when the test allows it. */
function slowBody(bytes: Uint8Array): { readonly body: Body; readonly isUnderWay: Promise<void>; end(): void } {
  const [underWay, gate] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const complete = bodyOf(bytes);
  async function* buffers() {
    let sent = 0;
    for await (const buffer of complete.buffers) {
      if (sent <= lastAtByte && sent + buffer.bytes.byteLength > lastAtByte) {
        underWay.resolve();
        await gate.promise;
      }
      sent += buffer.bytes.byteLength;
      yield buffer;
    }
  }
  return { body: { ...complete, buffers: buffers() }, isUnderWay: underWay.promise, end: () => gate.resolve() };
}

/** Two uploads run while the clock is set and garbage is collected. Resolves with the number of intact objects. */
async function putOverJumps(time: SimTime, agesBy: (set: Clock) => Clock): Promise<number> {
  const machine = settable(time.clock());
  const storage = await startMemoryStorage({ volumes: 3, clock: agesBy(machine.clock) });
  const store = createObjectStore({ ...storage.context, stamps: new Stamps(machine.clock) });
  await store.createBucket('bucket', {});
  const [fresh, known] = [bytesOf({ seed: 1, bytes: bodyBytes }), bytesOf({ seed: 2, bytes: bodyBytes })];
  await store.put('bucket', 'garbage', { body: bodyOf(known), headers: noHeaders });
  await store.delete('bucket', 'garbage'); // its blocks are found by the second upload
  const slow = [slowBody(fresh), slowBody(known)];
  const puts = slow.map(({ body }, at) => store.put('bucket', `slow-${at}`, { body, headers: noHeaders }));
  await Promise.all(slow.map(({ isUnderWay }) => isUnderWay));
  const collections: Promise<unknown>[] = [];
  for (const hours of jumpsHours) {
    machine.set(hours);
    await storage.repair.clock.sleep(60_000);
    collections.push((collections.at(-1) ?? Promise.resolve()).then(() => storage.collector.collect()));
  }
  for (const each of slow) each.end();
  await Promise.all([...puts, ...collections]);
  await storage.collector.collect();
  const read = async (key: string) => readAll(await store.get('bucket', key));
  const bodies = await Promise.allSettled([read('slow-0'), read('slow-1')]);
  return bodies.filter((body, at) => body.status === 'fulfilled' && body.value.equals(at === 0 ? fresh : known)).length;
}

test.each<[string, (set: Clock) => Clock]>([
  ['the steady clock', steadyClock],
  ['the clock that is set', (clock) => clock],
])('uploads stay intact with ages by %s', async (_, agesBy) => {
  const time = new SimTime();
  expect(await time.run(putOverJumps(time, agesBy), hourMs, 'uploads while the clock is set')).toBe(2);
});

test('garbage from a time in which the clock was a year ahead is collected after the correction', async () => {
  const machine = settable(systemClock);
  const { store, collector } = await startMemoryStorage({ volumes: 3, clock: machine.clock });
  await store.createBucket('bucket', {});
  const leaveGarbage = async (seed: number) => {
    await store.put('bucket', 'key', { body: bodyOf(bytesOf({ seed, bytes: 100 })), headers: noHeaders });
    await store.delete('bucket', 'key');
    machine.set(1);
  };
  machine.set(365 * 24);
  await leaveGarbage(1);
  expect(await collector.collect()).toMatchObject({ trashed: 1 });
  await leaveGarbage(2);
  machine.set(-365 * 24);
  expect(await collector.collect()).toMatchObject({ trashed: 1, purged: 1 });
});
