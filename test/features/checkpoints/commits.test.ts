/** What a commit records and refuses, and the table by which `latest` answers. */
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { commitKey } from '../../../src/contracts/checkpoints/commit-keys.ts';
import type { BlockName } from '../../../src/contracts/storage/block-name.ts';
import { choose } from '../../../src/features/checkpoints/latest.ts';
import { RunReader } from '../../../src/features/checkpoints/run-reader.ts';
import { localServices } from '../../../src/server/services.ts';
import { changeBucket, findBucket } from '../../../src/store/catalog/buckets.ts';
import { versionCodec } from '../../../src/store/catalog/records/version.ts';
import { withCommit } from '../../../src/store/kv/kv.ts';
import { findObject } from '../../../src/store/object/objects.ts';
import { bodyOf } from '../../support/bodies.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';
import { commitStep, filesOf, type JobStore, jobStore, putFiles, putRule, saveSteps } from './support.ts';

const lostBlock = `${'0'.repeat(64)}1e` as BlockName;

async function start() {
  const storage = await startMemoryStorage({ volumes: 3 });
  await storage.store.createBucket('runs');
  return { ...storage, store: jobStore(storage.services) };
}

async function answer(store: JobStore): Promise<string> {
  const latest = await store.latestCheckpoint('runs', 'run/');
  if (latest.outcome !== 'found') return latest.outcome;
  return `step ${latest.checkpoint.step}${latest.warnings.length > 0 ? ' with a warning' : ''}`;
}

const overwrite = (store: JobStore, step: number) => putFiles(store, [`run/step-${step}/y`], 10, 1);
const putText = (store: JobStore, key: string, text: string) =>
  store.put('runs', key, { headers: { metadata: {} }, body: bodyOf(utf8(text)) });

test.each<[string, string, (store: JobStore) => Promise<unknown>]>([
  ['a stray file', 'step 3', (store) => putFiles(store, ['run/debug/nan_batch_step_350.pt', 'run/step-3/eval.json'])],
  ['an open upload', 'step 3', (store) => store.createUpload('runs', 'run/step-3/a', { headers: { metadata: {} } })],
  ['a save without a commit', 'step 3', (store) => putFiles(store, filesOf(4))],
  [
    'three of them',
    'step 3 with a warning',
    (store) =>
      putFiles(
        store,
        [4, 5, 6].flatMap((step) => filesOf(step)),
      ),
  ],
  ['an overwritten shard', 'step 2 with a warning', (store) => overwrite(store, 3)],
  ['a deleted shard', 'step 2 with a warning', (store) => store.delete('runs', 'run/step-3/z')],
  ['changes of two steps', 'unclear', (store) => overwrite(store, 3).then(() => overwrite(store, 2))],
  ['a rollback', 'step 1', (store) => commitStep(store, 1, { isRollback: true })],
  [
    'a change after a rollback',
    'unclear',
    (store) => commitStep(store, 1, { isRollback: true }).then(() => overwrite(store, 1)),
  ],
  ['a step that is saved again', 'step 3', (store) => overwrite(store, 3).then(() => commitStep(store, 3))],
])('after three commits and %s, latest answers: %s', async (_, expected, act) => {
  const { store } = await start();
  await saveSteps(store, [1, 2]);
  await putFiles(store, filesOf(3));
  const { committedAtMs } = (await commitStep(store, 3)).checkpoint;
  await expect.poll(() => Date.now(), { interval: 1 }).toBeGreaterThan(committedAtMs);
  await act(store);
  expect(await answer(store)).toBe(expected);
});

test('only a run without files starts from scratch, and none during a restore', async () => {
  const { store, context } = await start();
  await putFiles(store, ['run/', 'run-2/a'], 0);
  expect(await answer(store)).toBe('none');
  const restore = { url: '/backups', snapshot: 'monday', bucket: 'runs', prefix: 'run/' };
  await changeBucket(context.kv, 'runs', (bucket) => ({ ...bucket, restore }), {});
  expect(await answer(store)).toBe('unclear');
  await changeBucket(context.kv, 'runs', (bucket) => ({ ...bucket, restore: undefined }), {});
  await putFiles(store, filesOf(1));
  expect(await answer(store)).toBe('unclear');
});

test('a commit is two JSON documents, and repeating it changes nothing', async () => {
  const { store } = await start();
  // JavaScript sorts these two names in another order than their bytes.
  await putFiles(store, ['run/step-1/\uffff', 'run/step-1/\u{10000}"\n']);
  await putFiles(store, ['run/step-1/'], 0);
  const request = { path: 'run/step-1', step: 1, expected: { files: 2, bytes: 20 } };
  const { key, isWritten } = await store.commitCheckpoint('runs', request);
  expect([key, isWritten]).toEqual(['run/.copyset/commits/999999999999.json', true]);
  const pieces = await Array.fromAsync((await store.get('runs', key)).buffers, ({ bytes }) => Buffer.from(bytes));
  const documents = Buffer.concat(pieces)
    .toString()
    .split(/(?<=^\]\}\n)/m);
  const checksum = `md5:${(await store.head('runs', 'run/step-1/\uffff')).etag}`;
  expect(documents.map((text) => JSON.parse(text) as unknown)).toMatchObject([
    { checkpoint: 'step-1/', files: [{}, {}] },
    { checksums: [checksum, checksum] },
  ]);
  expect(await store.commitCheckpoint('runs', request)).toMatchObject({ key, isWritten: false });
});

test.each([
  [{ path: 'run/step-9/' }, 'does not exist'],
  [{ path: 'run/empty' }, 'is empty'],
  [{ path: 'run/step-1/', step: 1 }, 'has reached step 2'],
  [{ path: 'run/' }, 'is a run'],
  [{ path: 'run/.copyset/' }, 'is not an object or a subfolder'],
  [{ expected: { files: 5, bytes: 50 } }, 'has 4 files with 40 bytes instead of 5'],
  [{ lastFile: '.metadata' }, 'lacks .metadata'],
])('the commit %o is refused', async (request, reason) => {
  const { store } = await start();
  await saveSteps(store, [1, 2]);
  await putFiles(store, filesOf(3));
  await putFiles(store, ['run/empty'], 0);
  await expect(store.commitCheckpoint('runs', { path: 'run/step-3/', step: 3, ...request })).rejects.toThrow(reason);
  expect(await answer(store)).toBe('step 2');
});

test('a run from which no job can resume is not turned back either', async () => {
  const { store } = await start();
  await saveSteps(store, [1, 2, 3]);
  for (const step of [2, 3]) await overwrite(store, step);
  await expect(commitStep(store, 1)).rejects.toThrow('has reached step 3');
});

test('15 of 16 shards are refused, but 99 % of the bytes only get a warning', async () => {
  const { store } = await start();
  const shards = (step: number, length: number) => Array.from({ length }, (_, at) => `run/step-${step}/${at}`);
  await putFiles(store, [...shards(1, 16), ...shards(2, 15)], 100);
  await commitStep(store, 1);
  await expect(commitStep(store, 2)).rejects.toThrow('Step 2 has 15 files');
  await putFiles(store, ['run/step-2/0'], 183);
  await expect(commitStep(store, 2)).rejects.toThrow('--allow-smaller');
  expect(await answer(store)).toBe('step 1');
  await putFiles(store, ['run/step-2/0'], 184);
  expect((await commitStep(store, 2)).warnings).toEqual([expect.stringContaining('step 1 has 16 files')]);
});

test.each([
  ['its caller', { allowsSmaller: true }, 'other/'],
  ['the rule of its run', {}, 'run/'],
])('a checkpoint may shrink if %s says so', async (_, options, pattern) => {
  const { store } = await start();
  await saveSteps(store, [1]);
  await putFiles(store, filesOf(2), 6);
  await putRule(store, { pattern: 'other/', allowsSmaller: true });
  await expect(commitStep(store, 2)).rejects.toThrow('--allow-smaller');
  await putRule(store, { pattern, allowsSmaller: true });
  await commitStep(store, 2, options);
  expect(await answer(store)).toBe('step 2');
});

test('a rollback is refused while the run has a save without a commit', async () => {
  const { store } = await start();
  await saveSteps(store, [1, 2]);
  await putFiles(store, filesOf(3));
  for (const step of [1, 2])
    await expect(commitStep(store, step, { isRollback: true })).rejects.toThrow('run/step-3/ is not committed');
  await store.commitCheckpoint('runs', { path: 'run/step-1/', step: 1, isRollback: true, isAnyOrder: true });
  expect(await answer(store)).toMatch('step 1');
});

test('a job that always asks for a rollback goes on after a crash has left a save without a commit', async () => {
  const { store } = await start();
  await saveSteps(store, [10]);
  await putFiles(store, [...filesOf(17), ...filesOf(20), ...filesOf(30)]);
  await commitStep(store, 20, { isRollback: true });
  expect(await answer(store)).toMatch('step 20');
});

test('a rollback is not refused for logs, or for a save that --each would pass over', async () => {
  const { store } = await start();
  await saveSteps(store, [10, 20]);
  await putFiles(store, [...filesOf(9), 'run/version_11/events']);
  await commitStep(store, 10, { isRollback: true });
  expect(await answer(store)).toMatch('step 10');
});

test('a rollback may be smaller only if it turns the run back', async () => {
  const { store } = await start();
  await saveSteps(store, [2]);
  await putFiles(store, filesOf(1), 6);
  const rollBackTo = (step: number) => store.commitCheckpoint('runs', { path: 'run/step-1/', step, isRollback: true });
  for (const step of [3, 2]) await expect(rollBackTo(step)).rejects.toThrow('--allow-smaller');
  expect((await rollBackTo(1)).warnings).toEqual([]);
});

test('a commit is not renewed for other files than those that were compared', async () => {
  const { store } = await start();
  await saveSteps(store, [1]);
  await overwrite(store, 1);
  const renewal = store.commitCheckpoint('runs', { path: 'run/step-1/', isCopied: true, etags: 'others' });
  await expect(renewal).rejects.toThrow('has changed during its commit');
});

test('a commit that loses the race against a higher step is refused', async () => {
  const { store, context } = await start();
  await putFiles(store, [...filesOf(1), ...filesOf(2)]);
  let racing: Promise<unknown> | undefined;
  const kv = withCommit(context.kv, async (commit) => {
    racing ??= commitStep(store, 2);
    await racing;
    return context.kv.commit(commit);
  });
  await expect(commitStep(localServices({ ...context, kv }).checkpoints, 1)).rejects.toThrow('has reached step 2');
  expect(await answer(store)).toBe('step 2');
});

test('a commit needs the token of the lock that it names, even if it changes nothing', async () => {
  const { store } = await start();
  await saveSteps(store, [1]);
  const fence = { name: 'job', token: 1 };
  await expect(store.commitCheckpoint('runs', { path: 'run/step-1/', step: 1 }, { fence })).rejects.toMatchObject({
    code: 'precondition_failed',
  });
});

const header = '{"checkpoint":"step-1/","step":9,"fileCount":2,"bytes":20,"files":[';
const forge = (...names: string[]) => `${header}\n${names.map((name) => `["${name}",10,"ETAG"]`).join(',\n')}\n]}\n`;

test.each([
  ['whole', forge('step-1/a', 'step-1/y'), 'step 9'],
  ['empty', '', 'unclear'],
  ['truncated', forge('step-1/a', 'step-1/y').slice(0, -4), 'unclear'],
  ['short of a file', forge('step-1/a'), 'unclear'],
  ['repeating a file', forge('step-1/a', 'step-1/a'), 'unclear'],
  ['reaching outside its checkpoint', forge('step-1/a', 'step-2/a'), 'unclear'],
  ['about a deeper folder', forge('step-1/a', 'step-1/y').replace('step-1/', 'step-1/x/'), 'unclear'],
  ['naming a key that is too long', forge('step-1/a', `step-1/${'y'.repeat(1024)}`), 'unclear'],
  ['one endless line', `${header}\n${' '.repeat(100_000)}`, 'unclear'],
])('a commit that a client has written, and that is %s, is checked', async (_, text, expected) => {
  const { store } = await start();
  await saveSteps(store, [1, 2]);
  await putText(store, commitKey('run/', 2), text.replaceAll('ETAG', (await store.head('runs', 'run/step-1/a')).etag));
  expect(await answer(store)).toBe(expected);
});

test.each([
  ['well-formed', ']}'],
  ['malformed at its end', ''],
])('a commit that is %s is parsed only once', async (_, end) => {
  const { store, context } = await start();
  const files = Array.from({ length: 100 }, (_, at) => `["1/${100 + at}",1,""]`).join(',\n');
  const text = `{"checkpoint":"1/","step":1,"fileCount":100,"bytes":100,"files":[\n${files}\n${end}\n`;
  await putText(store, commitKey('run/', 0), text);
  const linesRead = async () => {
    const run = new RunReader(context, (await findBucket(context.kv, 'runs')).record, 'run/', {});
    await choose(run, run.commits());
    return run.effort;
  };
  expect([await linesRead(), await linesRead()]).toEqual([101, 1]);
});

test('an old commit that cannot be read stops no job, and the newest one only until a rollback', async () => {
  const { store, context } = await start();
  await saveSteps(store, [1, 2, 3]);
  const without = async (number: number) => {
    const { version } = await findObject(context, { bucket: 'runs', key: commitKey('run/', number) }, {});
    const lost = { ...version.record, blocks: version.record.blocks.map((block) => ({ ...block, name: lostBlock })) };
    await context.kv.commit({ put: [{ key: version.key, value: versionCodec.encode(lost) }] });
    return jobStore(localServices({ ...context }));
  };
  const restarted = await without(0);
  expect(await answer(restarted)).toBe('step 3');
  expect(await restarted.checkpointProgress('runs', 'run/step-4/')).toMatchObject({ checkpoint: undefined });
  const again = await without(2);
  await expect(answer(again)).rejects.toMatchObject({ code: 'block.unavailable' });
  expect((await again.listCheckpoints('runs', { prefix: '' })).runs[0]?.problem).toContain('lost for good');
  await commitStep(again, 2, { isRollback: true });
  expect(await answer(again)).toBe('step 2');
});

test('the name of a changed file is safe to print', async () => {
  const { store } = await start();
  await putFiles(store, ['run/step-1/\x1b[2J']);
  await commitStep(store, 1);
  await store.delete('runs', 'run/step-1/\x1b[2J');
  expect(await store.latestCheckpoint('runs', 'run/')).toMatchObject({
    problem: expect.stringContaining('/?[2J'),
  });
});

test('ranks that ask at once share a few searches, and a later question gets a new one', async () => {
  const { store } = await start();
  const ask = () => store.latestCheckpoint('runs', 'run/');
  expect(new Set(await Promise.all(Array.from({ length: 64 }, ask))).size).toBeLessThan(20);
  await saveSteps(store, [1]);
  expect(await ask()).toMatchObject({ outcome: 'found' });
});

test('a listing leaves out the older checkpoints that a job has deleted itself', async () => {
  const { store } = await start();
  await saveSteps(store, [1, 2, 3]);
  for (const key of [...filesOf(1), ...filesOf(3)]) await store.delete('runs', key);
  expect((await store.listCheckpoints('runs', { prefix: 'run/' })).checkpoints).toMatchObject([
    { step: 3 },
    { step: 2 },
  ]);
});

test('a listing continues within a run, and after folders that are no runs', async () => {
  const { store } = await start();
  await putFiles(
    store,
    Array.from({ length: 101 }, (_, at) => `${at}/file`),
  );
  for (let step = 0; step < 1002; step++) {
    const text = `{"checkpoint":"${step}","step":${step},"fileCount":1,"bytes":1,"files":[\n["${step}",1,""]\n]}\n`;
    await putText(store, commitKey('run/', step), text);
    await putText(store, `run/${step}`, 'x');
  }
  const pages = [await store.listCheckpoints('runs', { prefix: '' })];
  for (let after = pages[0]?.next; after !== undefined; after = pages.at(-1)?.next)
    pages.push(await store.listCheckpoints('runs', { prefix: '', after }));
  expect(pages.map(({ runs, checkpoints }) => [runs.length, checkpoints.length])).toEqual([
    [0, 0],
    [1, 1000],
    [0, 2],
  ]);
  expect(pages.at(-1)?.checkpoints.map(({ step }) => step)).toEqual([1, 0]);
});
