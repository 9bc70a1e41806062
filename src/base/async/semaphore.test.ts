import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { present } from '../assert.ts';
import { type Permit, Semaphore } from './semaphore.ts';

test('permits are limited by the capacity, and each is released once', async () => {
  const semaphore = new Semaphore('slots', 2, 0);
  const first = await semaphore.acquire();
  await semaphore.acquire();
  await expect(semaphore.acquire()).rejects.toMatchObject({ code: 'busy' });
  first.release();
  first.release();
  expect(semaphore.inUse).toBe(1);
});

test('using releases the permit', async () => {
  const semaphore = new Semaphore('slots', 1, 0);
  {
    using permit = await semaphore.acquire();
    expect([permit !== undefined, semaphore.inUse]).toEqual([true, 1]);
  }
  expect(semaphore.inUse).toBe(0);
});

test('a request that can never fit is rejected at once', async () => {
  const semaphore = new Semaphore('bytes', 10, 5);
  await expect(semaphore.acquire(11)).rejects.toMatchObject({ code: 'request.too_large' });
});

test('small requests do not overtake a large one', async () => {
  const semaphore = new Semaphore('bytes', 10, 5);
  const held = await semaphore.acquire(6);
  const order: string[] = [];
  const large = semaphore.acquire(8).then((permit) => {
    order.push('large');
    return permit;
  });
  const small = semaphore.acquire(1).then(() => order.push('small'));
  expect(semaphore.tryAcquire(1)).toBeUndefined();
  held.release();
  (await large).release();
  await small;
  expect(order).toEqual(['large', 'small']);
});

test('an aborted waiter lets the next ones proceed', async () => {
  const semaphore = new Semaphore('bytes', 10, 5);
  await semaphore.acquire(6);
  const controller = new AbortController();
  const large = semaphore.acquire(8, { signal: controller.signal });
  const small = semaphore.acquire(4);
  controller.abort();
  await expect(large).rejects.toMatchObject({ code: 'request.aborted' });
  await small;
  expect([semaphore.inUse, semaphore.waiting]).toEqual([10, 0]);
  await expect(semaphore.acquire(1, { signal: controller.signal })).rejects.toMatchObject({ code: 'request.aborted' });
});

test('any order of acquire, release and abort keeps the count right', async () => {
  const step = fc.record({ take: fc.integer({ min: 1, max: 6 }), next: fc.constantFrom('keep', 'release', 'abort') });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40 }), async (steps) => {
      const semaphore = new Semaphore('units', 6, 1000);
      const held: Permit[] = [];
      for (const { take, next } of steps) {
        const controller = new AbortController();
        semaphore.acquire(take, controller).then(
          (permit) => held.push(permit),
          () => undefined, // aborted
        );
        if (next === 'abort') controller.abort();
        await Promise.resolve();
        if (next === 'release') held.shift()?.release();
        expect(semaphore.inUse).toBeLessThanOrEqual(semaphore.capacity);
      }
      while (semaphore.waiting > 0 || held.length > 0) {
        await new Promise((resolve) => setImmediate(resolve));
        present(held.shift(), 'a permit while others wait').release();
      }
      await new Promise((resolve) => setImmediate(resolve));
      for (const permit of held) permit.release();
      expect(semaphore.inUse).toBe(0);
    }),
  );
});
