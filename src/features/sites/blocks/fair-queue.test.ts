import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import { FairQueue } from './fair-queue.ts';

/** Returns a queue whose capacity is taken, and the function that frees it. */
async function fullQueue() {
  const queue = new FairQueue(() => 1);
  await queue.take('other' as BucketId, 1, {});
  return { queue, free: await queue.take('other' as BucketId, 1, {}) };
}

test('buckets share the link by bytes, and work without a bucket comes last', async () => {
  const { queue, free } = await fullQueue();
  const order: string[] = [];
  const take = async (bucket: string | undefined, bytes: number) => {
    const end = await queue.take(bucket as BucketId | undefined, bytes, {});
    order.push(bucket?.charAt(0) ?? '-');
    await nextIteration();
    end();
  };
  const many = (count: number, bucket: string, bytes: number) =>
    Array.from({ length: count }, () => take(bucket, bytes));
  const all = [take(undefined, 1), ...many(3, 'large', 30), ...many(6, 'small', 10)];
  free();
  await Promise.all(all);
  expect(order.join('')).toBe('lssslsssl-');
});

test('an aborted wait gives its permit to the next, even if it has just been granted', async () => {
  const { queue, free } = await fullQueue();
  const abort = new AbortController();
  const aborted = queue.take('first' as BucketId, 1, abort);
  const next = queue.take('second' as BucketId, 1, {});
  free();
  abort.abort();
  await aborted.then(
    (end) => end(),
    () => undefined,
  );
  await expect(next).resolves.toBeTypeOf('function');
});

test('a bucket does not wait for work without a bucket that is running', async () => {
  const queue = new FairQueue(() => 1);
  for (const _ of [1, 2]) await queue.take(undefined, 1, {});
  const first = await Promise.race([queue.take('bucket' as BucketId, 1, {}), nextIteration('it waits')]);
  expect(first).toBeTypeOf('function');
});
