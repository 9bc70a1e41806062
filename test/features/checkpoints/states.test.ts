/** A checkpoint's state depends on the order in which its files were written, and on nothing else. */
import { expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { bodyOf } from '../../support/bodies.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';
import { checkpointPassesOf, filesOf, putFiles, putRule } from './support.ts';

const headers = { metadata: {} };

async function start(tickMs = 1) {
  const time = { wallMs: systemClock.wallMs() };
  const wallMs = () => {
    time.wallMs += tickMs;
    return time.wallMs;
  };
  const { store, context } = await startMemoryStorage({ volumes: 3, clock: { ...systemClock, wallMs } });
  await store.createBucket('runs');
  await store.changeBucket('runs', { versioning: 'enabled', objectLock: {} });
  await putRule(store, {});
  const list = async () =>
    (await store.listCheckpoints('runs', { prefix: '' })).checkpoints.map(
      ({ step, state, keptBecause = 'due' }) => `${step} ${state} ${keptBecause}`,
    );
  return { store, context, time, list };
}

test.each([
  { change: { tags: { 'copyset-keep': '' } }, reason: 'tag' },
  { change: { lock: { hasLegalHold: true } }, reason: 'locked' },
])('$change alters no state, even if all is written in one millisecond', async ({ change, reason }) => {
  const { store, list } = await start(0);
  await putFiles(store, [...filesOf(1), ...filesOf(2), 'run/step-2/a']);
  for (const key of ['run/step-1/a', 'run/step-2/done']) await store.changeObject('runs', key, change);
  expect(await list()).toEqual([`1 complete ${reason}`, `2 changed ${reason}`]);
});

test('uploads and their parts count in the order of the writes, whatever the clocks say', async () => {
  const { store, time, list } = await start();
  const key = 'run/step-1/a';
  const begin = () => store.createUpload('runs', key, { headers });
  const upload = { bucket: 'runs', key, id: await begin() };
  const addPart = () => store.putPart(upload, 1, bodyOf(new Uint8Array(1)));
  const finish = () => putFiles(store, ['run/step-1/done']);
  await addPart();
  for (const write of [finish, addPart, finish, begin, finish]) {
    time.wallMs -= 1000;
    await write();
    expect(await list()).toEqual([write === finish ? '1 complete newest' : '1 changed newest']);
  }
});

test('folder markers neither change nor make checkpoints, and go with their checkpoint', async () => {
  const { store, context, list } = await start();
  await putFiles(store, [...filesOf(1), ...filesOf(2), ...filesOf(3)]);
  await putFiles(store, ['run/step-1/', 'run/step-1/b/', 'run/step-1/b_$folder$', 'run/step-2/', 'run/step-9/'], 0);
  await store.changeObject('runs', 'run/step-2/', { tags: { 'copyset-keep': '' } });
  expect(await list()).toEqual(['1 complete due', '2 complete tag', '3 complete newest']);
  await checkpointPassesOf(context).round();
  const left = await store.list('runs', { prefix: 'run/step-1/', delimiter: '', after: '', limit: 10 });
  expect(left.objects).toEqual([]);
});

test('an abandoned upload does not conflict with the same step under another name', async () => {
  const { store, list } = await start();
  await putRule(store, { pattern: 'epoch={n}-step={step}', lastFile: undefined });
  await store.createUpload('runs', 'epoch=0-step=4', { headers });
  await putFiles(store, ['epoch=1-step=4', 'epoch=1-step=5']);
  expect((await list()).sort()).toEqual(['4 complete due', '4 incomplete due', '5 complete newest']);
});
