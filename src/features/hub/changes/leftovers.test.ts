import { expect, test } from 'vitest';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { putBlock } from '../../../../test/support/replicated-blocks.ts';
import { systemClock as clock } from '../../../base/clock.ts';
import { systemRandom as random } from '../../../base/random.ts';
import { removeLeftovers } from './leftovers.ts';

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
