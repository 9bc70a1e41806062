import { expect, test } from 'vitest';
import { remedyByHand } from '../../../../test/support/advice.ts';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { lifecycleOf, passesOf } from '../../../../test/support/lifecycle.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { dayMs } from '../../../base/units.ts';
import { withCommit } from '../../kv/kv.ts';
import { lifecycleHealth, summaryOfPasses } from './lifecycle-service.ts';

test('rules are behind while the catalog refuses their deletes', async () => {
  let nowMs = systemClock.wallMs();
  const { store, context, kv } = await startMemoryStorage({
    volumes: 3,
    clock: { ...systemClock, wallMs: () => nowMs },
  });
  await store.createBucket('logs');
  await store.changeBucket('logs', { lifecycle: lifecycleOf({ expireAfterDays: 1 }) });
  await store.put('logs', 'old', { headers: { metadata: {} }, body: bodyOf(new Uint8Array(1)) });
  nowMs += 3 * dayMs;
  const refusing = withCommit(kv, async (commit) => {
    if (commit.delete?.length) throw new CopysetError('disk.full', 'the catalog is full');
    return kv.commit(commit);
  });
  await passesOf({ ...context, kv: refusing }).round();
  const status = async () => lifecycleHealth(context, summaryOfPasses(context), {});
  const { message } = await remedyByHand('data.lifecycle_behind', status, () => passesOf(context).round());
  expect(message).toContain('the catalog is full');
});

test('a bucket whose pass has not been read yet is reported as unknown', async () => {
  const { store, context } = await startMemoryStorage({ volumes: 3 });
  for (let at = 0; at < 501; at++) {
    await store.createBucket(`logs-${at}`);
    await store.changeBucket(`logs-${at}`, { lifecycle: lifecycleOf({ expireAfterDays: 1 }) });
  }
  await passesOf(context).round();
  const { statuses } = await lifecycleHealth(context, summaryOfPasses(context), {});
  expect(statuses.slice(0, 2).map(({ state }) => state)).toEqual(['unknown', 'done']);
});
