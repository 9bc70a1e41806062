import { expect, test } from 'vitest';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { putBlock } from '../../../../test/support/replicated-blocks.ts';
import { systemClock as clock } from '../../../base/clock.ts';
import { systemRandom as random } from '../../../base/random.ts';
import { cleanupPosition, removeLeftovers } from './leftovers.ts';

test('each damaged repository is named with its bucket, and does not fail the cleanup', async () => {
  const storage = await startMemoryStorage({ volumes: 3 });
  const buckets = ['one', 'two'];
  for (const bucket of buckets) {
    await storage.store.createBucket(bucket);
    await putBlock(storage, bucket, 'models/team/model/.hub/repository.json');
  }
  const skipped: string[] = [];
  const onSkipped = ({ message }: Error) => skipped.push(message);
  await removeLeftovers({ store: storage.store, clock, random, signal: new AbortController().signal, onSkipped });
  expect(skipped).toEqual(buckets.map((bucket) => expect.stringContaining(`s3://${bucket}/models/team/model/`)));
});

test('a cleanup continues after the last bucket that an interrupted one has finished', async () => {
  const storage = await startMemoryStorage({ volumes: 3 });
  for (const bucket of ['one', 'two']) {
    await storage.store.createBucket(bucket);
    await putBlock(storage, bucket, 'models/team/model/.hub/repository.json');
  }
  const visited: string[] = [];
  const clean = () => {
    const stop = new AbortController();
    const slowClock = { ...clock, monotonicMs: () => 60_000 * visited.length };
    const position = cleanupPosition({ kv: storage.kv, clock: slowClock });
    const onSkipped = ({ message }: Error) => visited.push(message.split('/')[2] ?? '') === 2 && stop.abort();
    return removeLeftovers({ store: storage.store, clock, random, signal: stop.signal, onSkipped, position });
  };
  await expect(clean()).rejects.toMatchObject({ code: 'request.aborted' });
  await clean();
  await clean();
  expect(visited).toEqual(['one', 'two', 'two', 'one', 'two']);
});
