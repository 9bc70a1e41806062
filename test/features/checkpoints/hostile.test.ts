/** What the writers of a run can do to its checkpoints, to its readers and to the server. */
import { expect, test } from 'vitest';
import { fileRoles } from '../../../src/base/checkpoints/file-roles.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';
import { checkpointPassesOf, filesOf, putFiles, putRule } from './support.ts';

async function start() {
  let wallMs = systemClock.wallMs();
  const storage = await startMemoryStorage({ volumes: 3, clock: { ...systemClock, wallMs: () => wallMs++ } });
  await storage.store.createBucket('runs');
  await putRule(storage.store, {});
  return storage;
}

test.each([
  ['step-1/$(reboot)/_SUCCESS', "such as '$(reboot)/_SUCCESS'"],
  ['a;reboot;/step-1/done', "ask for the run 's3://runs/run/a;reboot;/'"],
  ['\x1b[2J\nlast.ckpt', 'run/\\u001b[2J\\u000alast.ckpt'],
])('the advice about the file %j is safe to print and to paste', async (name, advice) => {
  const { store } = await start();
  await putFiles(store, [`run/${name}`]);
  expect(await store.latestCheckpoint('runs', 'run/')).toMatchObject({ problem: expect.stringContaining(advice) });
});

test('a second job with a larger model does not make the rule delete the result of the first', async () => {
  const { store, context } = await start();
  await putRule(store, { pattern: '{step}.pt', lastFile: undefined });
  await putFiles(store, ['1000.pt'], 10_000);
  await putFiles(store, ['600.pt', '1200.pt'], 12_000);
  await checkpointPassesOf(context).round();
  const { checkpoints } = await store.listCheckpoints('runs', { prefix: '' });
  expect(checkpoints.find(({ step }) => step === 1000)?.keptBecause).toBe('conflict');
});

test('ranks that ask at once share a few searches, and a later question gets a new one', async () => {
  const { store } = await start();
  const ask = () => store.latestCheckpoint('runs', 'run/');
  expect(new Set(await Promise.all(Array.from({ length: 64 }, ask))).size).toBeLessThan(20);
  await putFiles(store, filesOf(1));
  expect(await ask()).toMatchObject({ outcome: 'found' });
});

test('a very deep key is not taken for hundreds of checkpoints', () => {
  expect(fileRoles([])(`${'step1/'.repeat(170)}a`).checkpoints).toHaveLength(16);
});
