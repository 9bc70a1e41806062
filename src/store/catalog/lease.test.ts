import { expect, test } from 'vitest';
import { VirtualTime } from '../../../test/simulation/journal/virtual-clock.ts';
import { utf8 } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { seededRandom } from '../../base/random.ts';
import type { ProcessId } from '../../contracts/storage/ids.ts';
import type { Commit, Kv } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { lockCatalog } from './catalog-lock.ts';
import { LeasedKv } from './leased-kv.ts';

const durationMs = 5_000;
const put = (key: string, value: string) => ({ key: utf8(key), value: utf8(value) });

function start() {
  const time = new VirtualTime();
  const kv = new MemoryKv({ random: seededRandom(1) });
  const acquire = (name: string, clock: Clock, over: Kv = kv) =>
    lockCatalog({ kv: over, clock, process: name.repeat(16) as ProcessId, endpoint: `http://${name}`, durationMs });
  return { time, kv, acquire };
}

test('a process takes over after the duration of the lease; the paused one can neither write nor read', async () => {
  const { time, kv, acquire } = start();
  const paused = time.clock();
  const first = await acquire('a', paused.clock);
  const firstKv = new LeasedKv(kv, first);
  expect(await firstKv.commit({ put: [put('x', '1')] })).toMatchObject({ committed: true });

  const waiting = acquire('b', time.clock().clock);
  await expect(time.until(Promise.race([waiting]), 60_000)).rejects.toThrow(); // the first one renews its lease
  paused.stop();
  const pausedAtMs = time.nowMs;
  const second = await time.until(waiting, 60_000);
  expect(time.nowMs - pausedAtMs).toBeGreaterThanOrEqual(0.8 * durationMs); // the last renewal was up to 1 s earlier
  expect(time.nowMs - pausedAtMs).toBeLessThan(1.2 * durationMs);
  expect(second.token).toBe(first.token + 1);

  await new LeasedKv(kv, second).commit({ put: [put('x', '2')] });
  await expect(firstKv.get(utf8('x'))).rejects.toMatchObject({ code: 'not_serving' });
  await expect(firstKv.trim(1)).rejects.toMatchObject({ code: 'not_serving' });
  await expect(firstKv.commit({ put: [put('x', '3')] })).rejects.toMatchObject({ code: 'not_serving' });
  expect(await kv.get(utf8('x'))).toMatchObject({ value: utf8('2') });
  await expect(first.commit({ put: [put('x', '3')] })).rejects.toMatchObject({ code: 'not_serving' });
  await expect(first.lost).resolves.toMatchObject({ code: 'not_serving' });
});

test('after a release the next process takes over without waiting for the duration', async () => {
  const { time, acquire } = start();
  const first = await acquire('a', time.clock().clock);
  const waiting = acquire('b', time.clock().clock);
  await time.step();
  const releasedAtMs = time.nowMs;
  await time.until(first.release(), durationMs);
  await time.until(waiting, durationMs);
  expect(time.nowMs - releasedAtMs).toBeLessThan(durationMs);
});

test('a lease that cannot be renewed lapses before it can be taken over, and resumes if it was not', async () => {
  const { time, kv, acquire } = start();
  let isCut = false;
  const cut = new Proxy(kv, {
    get: (target, name) => {
      if (name !== 'commit') return Reflect.get(target, name).bind?.(target) ?? Reflect.get(target, name);
      return async (commit: Commit) => {
        if (isCut) throw new CopysetError('kv.unreachable', 'the network is cut');
        return target.commit(commit);
      };
    },
  });
  const first = await acquire('a', time.clock().clock, cut);
  await time.step();
  isCut = true;
  const cutAtMs = time.nowMs;
  while (first.problem === undefined) await time.step();
  expect(time.nowMs - cutAtMs).toBeLessThanOrEqual(durationMs);
  isCut = false;
  expect(await time.until(first.report({}), durationMs)).toBe(true);
  expect(first.problem).toBeUndefined();

  isCut = true;
  await time.until(acquire('b', time.clock().clock), 60_000);
  expect(first.problem).toMatchObject({ code: 'not_serving' });
  isCut = false;
  await expect(time.until(first.lost, 60_000)).resolves.toMatchObject({ code: 'not_serving' });
});

test('a process keeps waiting while the database does not answer, and takes over when it is back', async () => {
  const { time, kv, acquire } = start();
  const crashed = time.clock();
  await acquire('a', crashed.clock);
  let isAway = false;
  const unreliable = new Proxy(kv, {
    get: (target, name) => {
      if (isAway && name === 'get') return () => Promise.reject(new CopysetError('kv.unreachable', 'no answer'));
      return Reflect.get(target, name).bind?.(target) ?? Reflect.get(target, name);
    },
  });
  const waiting = acquire('b', time.clock().clock, unreliable);
  await time.step();
  crashed.stop();
  isAway = true;
  await expect(time.until(Promise.race([waiting]), 3 * durationMs)).rejects.toThrow();
  isAway = false;
  await time.until(waiting, durationMs / 5); // the whole lease has passed already
});

test('a commit of unknown outcome that acquired the lease is recognized', async () => {
  const { time, kv, acquire } = start();
  let attempts = 0;
  const unsure = new Proxy(kv, {
    get: (target, name) => {
      if (name !== 'commit') return Reflect.get(target, name).bind?.(target) ?? Reflect.get(target, name);
      return async (commit: Commit) => {
        const result = await target.commit(commit);
        if (attempts++ === 0) throw new CopysetError('kv.unknown_outcome', 'no answer');
        return result;
      };
    },
  });
  const lease = await time.until(acquire('a', time.clock().clock, unsure), durationMs);
  expect(await new LeasedKv(kv, lease).commit({ put: [put('x', '1')] })).toMatchObject({ committed: true });
});

test('expectations keep their numbers, and one operation is left for the lease', async () => {
  const { time, kv, acquire } = start();
  const leased = new LeasedKv(kv, await acquire('a', time.clock().clock));
  const wrong = { kind: 'absent', key: utf8('x') } as const;
  await leased.commit({ put: [put('x', '1')] });
  expect(await leased.commit({ expect: [{ kind: 'absent', key: utf8('y') }, wrong] })).toEqual({
    committed: false,
    failed: 1,
  });
  const many = Array.from({ length: leased.limits.maxOpsPerCommit }, (_, at) => put(`key ${at}`, 'x'));
  expect(await leased.commit({ put: many })).toMatchObject({ committed: true });
});
