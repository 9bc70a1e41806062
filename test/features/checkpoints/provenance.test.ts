/** What a commit records about its data and its notes, and which checkpoints use a fork. */
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { maxLineBytes, printHeader } from '../../../src/contracts/checkpoints/commit-file.ts';
import { commitKey } from '../../../src/contracts/checkpoints/commit-keys.ts';
import { maxData, maxNoteBytes, maxNotes, parseProvenance } from '../../../src/contracts/checkpoints/provenance.ts';
import { findCheckpointsUsing } from '../../../src/features/checkpoints/fork-users.ts';
import { bodyOf } from '../../support/bodies.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';
import { filesOf, jobStore, putFiles } from './support.ts';

const v3 = { url: 's3://train-v3', forkId: '03' };
const v4 = { url: 's3://train-v4', forkId: '04' };

async function start() {
  const storage = await startMemoryStorage({ volumes: 3 });
  await storage.store.createBucket('runs');
  const store = jobStore(storage.services);
  const commit = (step: number, more: object = {}, run = 'run') =>
    store.commitCheckpoint('runs', { path: `${run}/step-${step}/`, step, ...more });
  const save = (step: number, more: object, run = 'run') =>
    putFiles(store, filesOf(step, run)).then(() => commit(step, more, run));
  return { store, commit, save, context: storage.context };
}

test('the same files keep their data and notes, unless a commit gives others', async () => {
  const { commit, save } = await start();
  const first = { data: [v3], notes: { loss: '1.93', git: '4f2a' } };
  expect(await save(1, first)).toMatchObject({ isWritten: true, checkpoint: first });
  for (const repeated of [first, {}, { notes: { git: '4f2a' } }])
    expect(await commit(1, repeated)).toMatchObject({ isWritten: false, checkpoint: first });

  const changed = await commit(1, { notes: { accuracy: '0.8', git: '' } });
  expect([changed.isWritten, changed.checkpoint.notes]).toEqual([true, { loss: '1.93', accuracy: '0.8' }]);
  expect((await commit(1, { data: [v4] })).checkpoint).toMatchObject({ data: [v4], notes: { loss: '1.93' } });

  expect((await save(2, {})).checkpoint).toMatchObject({ data: undefined, notes: undefined });
  expect((await commit(1, { isRollback: true })).checkpoint).toMatchObject({ data: [v4], notes: { loss: '1.93' } });
  expect((await commit(1, { data: [] })).checkpoint.data).toBeUndefined();
  await expect(commit(1, { notes: { long: 'x'.repeat(maxNoteBytes - 4) } })).rejects.toThrow('may have only 2048');
});

test('other files inherit nothing, but a renewal keeps all', async () => {
  const { store, commit, save } = await start();
  const provenance = { data: [v3], notes: { loss: '2' } };
  await save(1, provenance);
  await putFiles(store, filesOf(1), 10, 1);
  const renewed = await store.commitCheckpoint('runs', { path: 'run/step-1/', isCopied: true });
  expect(renewed).toMatchObject({ isWritten: true, checkpoint: provenance });
  await putFiles(store, filesOf(1), 10, 2);
  expect(await commit(1)).toMatchObject({
    checkpoint: { data: undefined, notes: undefined },
    warnings: [expect.stringContaining('no longer names the data s3://train-v3')],
  });
});

test('the largest first line is within the limit of earlier releases', () => {
  const named = { url: `hf://${'a'.repeat(202)}@${'0'.repeat(40)}`, hub: 'h'.repeat(80) };
  const text = '"'.repeat(maxNoteBytes / maxNotes - 1);
  const notes = Object.fromEntries(Array.from({ length: maxNotes }, (_, at) => [at.toString(36), text]));
  const provenance = { data: Array.from({ length: maxData }, () => named), notes };
  expect(parseProvenance(provenance)).toEqual(provenance);
  const count = Number.MAX_SAFE_INTEGER;
  const line = printHeader({ checkpoint: '"'.repeat(255), step: count, fileCount: count, bytes: count, ...provenance });
  expect(utf8(line).byteLength).toBeLessThan(maxLineBytes);
});

test.each([{ notes: { a: 1 } }, { notes: { a: '\u001b[2J' } }, { data: [{ url: 'javascript:x', forkId: '03' }] }])(
  'a commit with %j is unreadable',
  async (fields) => {
    const { store, save } = await start();
    await save(1, {});
    const { etag } = await store.head('runs', 'run/step-1/a');
    const header = JSON.stringify({ checkpoint: 'step-1/', step: 1, fileCount: 1, bytes: 10 }).slice(0, -1);
    const outcomeWith = async (more: object) => {
      const file = JSON.stringify(['step-1/a', 10, etag]);
      const text = `${header},${JSON.stringify(more).slice(1, -1)},"files":[\n${file}\n]}\n`;
      await store.put('runs', commitKey('run/', 0), { headers: { metadata: {} }, body: bodyOf(utf8(text)) });
      return (await store.latestCheckpoint('runs', 'run/')).outcome;
    };
    expect([await outcomeWith({ later: 1 }), await outcomeWith(fields)]).toEqual(['found', 'unclear']);
  },
);

test('the search finds the checkpoints that still have files and name the fork, also in copies', async () => {
  const { store, commit, save, context } = await start();
  for (const step of [1, 2, 3]) await save(step, { data: [v3] });
  await commit(3, { data: [v4] });
  await save(1, { data: [v4, v3] }, 'deep/er/run');
  await save(1, { data: [{ ...v3, forkId: '33' }] }, 'other');
  for (const key of filesOf(1)) await store.delete('runs', key);
  await store.createBucket('copy');
  for (const key of [...filesOf(2), commitKey('run/', 1)])
    await store.copy({ bucket: 'runs', key }, { bucket: 'copy', key: key.slice('run/'.length) });

  const urls = ['s3://copy/step-2/', 's3://runs/deep/er/run/step-1/', 's3://runs/run/step-2/'];
  expect(await findCheckpointsUsing(context, v3.forkId)).toEqual(urls);
  expect(await findCheckpointsUsing(context, v3.forkId, { limit: 2 })).toEqual(urls.slice(0, 2));
  expect(await findCheckpointsUsing(context, '05')).toEqual([]);
});
