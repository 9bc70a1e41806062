import { expect, test } from 'vitest';
import { putVersions } from '../../../test/support/many-records.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { findBucket } from './buckets.ts';
import { earliestDateMs } from './checkpoints.ts';

test.each([
  { follows: 'a higher step', filler: (at: number) => `step-${at}/done`, newest: 'step-9999/done', dateMs: 501 },
  { follows: 'a shard', filler: (at: number) => `step-9998/${at}`, newest: 'step-9998/last', dateMs: 500 },
])('a last file follows $follows beyond the first page', async ({ filler, newest, dateMs }) => {
  const { store, kv } = await startMemoryStorage({ volumes: 3 });
  await store.createBucket('runs');
  await putVersions(kv, 'runs', [...Array(1_100).keys()].map(filler));
  await putVersions(kv, 'runs', [newest], { modifiedAtMs: 500 });
  const checkpointRules = [{ pattern: 'step-{step}/', lastFile: 'done' }];
  const bucket = { ...(await findBucket(kv, 'runs')).record, checkpointRules };
  expect(await earliestDateMs(kv, bucket, 'step-9998/done', {})).toBe(dateMs);
});
