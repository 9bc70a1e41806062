/** Lifecycle rules leave committed checkpoints to the rules for checkpoints. */
import { expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { dayMs } from '../../../src/base/units.ts';
import { commitKey, markKey } from '../../../src/contracts/checkpoints/commit-keys.ts';
import { lifecycleOf, passesOf } from '../../support/lifecycle.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';
import { filesOf, jobStore, putFiles, saveSteps } from './support.ts';

async function start(prefix = '') {
  const time = { nowMs: systemClock.wallMs() };
  const clock = { ...systemClock, wallMs: () => time.nowMs++ };
  const { services, context } = await startMemoryStorage({ volumes: 3, clock });
  const store = jobStore(services);
  await store.createBucket('runs');
  await store.changeBucket('runs', { versioning: 'enabled', lifecycle: lifecycleOf({ prefix, expireAfterDays: 30 }) });
  const keysAfterExpiry = async () => {
    time.nowMs += 40 * dayMs;
    await passesOf(context).round();
    const { objects } = await store.list('runs', { prefix: '', delimiter: '', after: '', limit: 1000 });
    return objects.map(({ key }) => key);
  };
  return { store, keysAfterExpiry };
}

test('an expiration spares checkpoints, commits and marks, and nothing else', async () => {
  const { store, keysAfterExpiry } = await start();
  await saveSteps(store, [1, 2]);
  await store.delete('runs', commitKey('run/', 0));
  const spared = ['run/step-2/sub/file', markKey('run/step-2/'), 'team/b/ä=1.ckpt'];
  await putFiles(store, [...spared, 'log', 'run/log', ...filesOf(20), 'team/b/ä=1.ckpt.tmp']);
  await store.commitCheckpoint('runs', { path: 'team/b/ä=1.ckpt', step: 1 });
  const commits = [commitKey('run/', 1), commitKey('team/b/', 0)];
  expect(await keysAfterExpiry()).toEqual([...spared, ...filesOf(2), ...commits].sort());
});

test('a rule whose prefix leaves out the commits spares their checkpoints too', async () => {
  const { store, keysAfterExpiry } = await start('run/step-');
  await saveSteps(store, [1]);
  await putFiles(store, filesOf(2));
  expect(await keysAfterExpiry()).toEqual([commitKey('run/', 0), ...filesOf(1)].sort());
});

test('a commit that has lost its metadata in a copy spares its whole run', async () => {
  const { store, keysAfterExpiry } = await start();
  const run = [commitKey('run/', 0), ...filesOf(1)].sort();
  await putFiles(store, [...run, 'run-2/file']);
  expect(await keysAfterExpiry()).toEqual(run);
});
