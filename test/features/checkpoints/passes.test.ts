import { describe, expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { CopysetError } from '../../../src/base/errors.ts';
import { silentLog } from '../../../src/base/observe/log.ts';
import { dayMs } from '../../../src/base/units.ts';
import { describeCheckpointRules } from '../../../src/clients/terminal/describe-checkpoint-rules.ts';
import { commitKey, markKey } from '../../../src/contracts/checkpoints/commit-keys.ts';
import type { CheckpointRule } from '../../../src/contracts/checkpoints/contract.ts';
import type { BlockName } from '../../../src/contracts/storage/block-name.ts';
import { checkpointHealth } from '../../../src/features/checkpoints/health.ts';
import { CheckpointPasses } from '../../../src/features/checkpoints/passes.ts';
import { readabilityCheck } from '../../../src/features/checkpoints/readable.ts';
import { allCheckpointPasses } from '../../../src/features/checkpoints/records.ts';
import { localServices } from '../../../src/server/services.ts';
import { listBuckets } from '../../../src/store/catalog/buckets.ts';
import { setQuota } from '../../../src/store/catalog/quotas.ts';
import { enqueueRepairs } from '../../../src/store/catalog/repair-queue.ts';
import { withCommit } from '../../../src/store/kv/kv.ts';
import { remedyByHand } from '../../support/advice.ts';
import { hideRecord } from '../../support/hidden-record.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';
import { beforeQueueReads } from '../../support/watched-queue.ts';
import {
  checkpointPassesOf,
  commitStep,
  filesOf,
  type JobStore,
  jobStore,
  putFiles,
  putRule,
  saveSteps,
} from './support.ts';

const everything = { prefix: '', delimiter: '', after: '', limit: 1000 };
const headers = { metadata: {} };
const whole = (...steps: number[]) => steps.flatMap((step) => filesOf(step)).sort();

async function keysIn(store: JobStore, { areCommits = false } = {}) {
  const { objects } = await store.list('runs', everything);
  return objects.map(({ key }) => key).filter((key) => key.includes('.copyset/') === areCommits);
}

async function start(rule: Partial<CheckpointRule> = {}, settings: Parameters<JobStore['changeBucket']>[1] = {}) {
  const time = { wallMs: systemClock.wallMs(), monotonicMs: 0 };
  // The date advances with each reading, so that no two files have the same time.
  const clock = { ...systemClock, wallMs: () => time.wallMs++, monotonicMs: () => time.monotonicMs };
  const { services, context, kv } = await startMemoryStorage({ volumes: 3, clock });
  const store = jobStore(services);
  await store.createBucket('runs');
  await store.changeBucket('runs', settings);
  await putRule(store, rule);
  const passes = checkpointPassesOf(context);
  return {
    store,
    kv,
    context,
    time,
    passes,
    save: (...steps: number[]) => saveSteps(store, steps),
    keys: () => keysIn(store),
    steps: async () => (await store.listCheckpoints('runs', { prefix: 'run/' })).checkpoints.map(({ step }) => step),
    status: async () => checkpointHealth(kv, await listBuckets(kv), {}),
    passAfter: (ms = 0) => {
      time.monotonicMs += ms;
      return passes.round();
    },
    /** Makes a pass in which `act` runs once, after `commits` commits. The further commits wait for it. */
    passWith: (commits: number, act: () => Promise<unknown>) => {
      let count = 0;
      let acting: Promise<unknown> | undefined;
      const racing = withCommit(kv, async (commit) => {
        if (count++ === commits) acting = act();
        await acting;
        return kv.commit(commit);
      });
      return checkpointPassesOf({ ...context, kv: racing }).round();
    },
  };
}

describe.each([{}, { versioning: 'enabled' }] as const)('in a bucket with %o', (settings) => {
  test('the newest checkpoints, the multiples and all uncommitted files stay', async () => {
    const { store, context, save, keys, steps, passAfter } = await start({ keep: 9, every: 3 }, settings);
    await setQuota(context.kv, 'runs', 1e9, context);
    const newest = [5, 6, 7, 8, 9, 10, 11, 12, 13];
    await save(2, 3, 4, ...newest);
    const uncommitted = ['run/step-1/a', 'run/step-2/eval.json', 'run/step-4/y'];
    await putFiles(store, uncommitted, 10, 1);
    await putFiles(store, ['run/step-2/'], 0);
    for (const key of ['run/step-2/b', 'run/step-14/y']) await store.createUpload('runs', key, { headers });
    await passAfter();
    expect(await keys()).toEqual([...uncommitted, ...whole(3, ...newest)].sort());
    expect(await steps()).toEqual([3, ...newest].reverse());
    const { uploads } = await store.listUploads('runs', { ...everything, after: undefined });
    expect(uploads.map(({ key }) => key)).toEqual(['run/step-14/y']);
  });

  test.each<[string, (store: JobStore) => Promise<unknown>]>([
    ['a successor loses its last file', (store) => store.delete('runs', 'run/step-2/meta.pt')],
    ['a successor loses its commit', (store) => store.delete('runs', commitKey('run/', 2))],
    ['it is tagged', (store) => store.changeObject('runs', 'run/step-1/meta.pt', { tags: { 'copyset-keep': '' } })],
    ['it is marked', (store) => putFiles(store, [markKey('run/step-1/')], 0)],
    ['the run is rolled back to it', (store) => commitStep(store, 1, { isRollback: true })],
    ['the rule changes', (store) => putRule(store, { keep: 3 })],
  ])('a checkpoint stays if %s just before the deletion', async (_, act) => {
    const { store, save, keys, passWith } = await start({}, settings);
    await save(1, 2, 3);
    await passWith(0, () => act(store));
    expect(await keys()).toEqual(expect.arrayContaining(whole(1)));
  });

  test('an interrupted deletion has taken the last file, refuses a rollback, and is continued', async () => {
    const { store, save, keys, steps, passWith, passAfter } = await start({}, settings);
    await save(1, 2, 3);
    await passWith(1, () => Promise.reject(new CopysetError('closed', 'the node has stopped'))).catch(() => undefined);
    expect(await keys()).toEqual(whole(1, 2, 3).filter((key) => key !== 'run/step-1/meta.pt'));
    await expect(commitStep(store, 1, { isRollback: true })).rejects.toThrow('lacks 1 file of its earlier commit');
    await passAfter();
    expect([await keys(), await steps()]).toEqual([whole(2, 3), [3, 2]]);
  });

  test.each([0, 1])('an equal shard that is written after %i commits of the deletion stays', async (commits) => {
    const { store, save, keys, passWith } = await start({}, settings);
    await save(1, 2, 3);
    await passWith(commits, () => putFiles(store, ['run/step-1/z']));
    expect(await keys()).toContain('run/step-1/z');
  });
});

test('a rollback that loses the race against the deletion leaves no commit', async () => {
  const { store, context, save } = await start();
  await save(1, 2, 3);
  let deleting: Promise<unknown> | undefined;
  const kv = withCommit(context.kv, async (commit) => {
    deleting ??= checkpointPassesOf(context).round();
    await deleting;
    return context.kv.commit(commit);
  });
  await expect(commitStep(localServices({ ...context, kv }).checkpoints, 1, { isRollback: true })).rejects.toThrow();
  expect(await store.latestCheckpoint('runs', 'run/')).toMatchObject({ checkpoint: { step: 3 }, warnings: [] });
});

test('an upload that begins during the deletion stays', async () => {
  const { store, save, passWith } = await start();
  await save(1, 2, 3);
  await passWith(1, () => store.createUpload('runs', 'run/step-1/a', { headers }));
  expect((await store.listUploads('runs', { ...everything, after: undefined })).uploads).toHaveLength(1);
});

test.each<[string, (store: JobStore) => Promise<unknown>]>([
  ['a shard of a successor changes', (store) => putFiles(store, ['run/step-4/a'], 10, 1)],
  [
    'a successor is committed again as a lower step',
    (store) => store.commitCheckpoint('runs', { path: 'run/step-3/', step: 0, isRollback: true }),
  ],
  ['the run is rolled back to the next checkpoint', (store) => commitStep(store, 2, { isRollback: true })],
])('if %s as one deletion ends, the next does not begin', async (_, act) => {
  const { store, context, save, keys } = await start();
  await save(1, 2, 3, 4);
  const kv = withCommit(context.kv, async (commit) => {
    const result = await context.kv.commit(commit);
    if (commit.delete?.some((key) => Buffer.from(key).includes(commitKey('run/', 0)))) await act(store);
    return result;
  });
  await checkpointPassesOf({ ...context, kv }).round();
  expect(await keys()).toEqual(whole(2, 3, 4));
});

test.each<[string, (store: JobStore, step: number) => Promise<unknown>]>([
  ['are not committed', (store, step) => putFiles(store, filesOf(step))],
  ['were cut short', (store, step) => saveSteps(store, [step], { bytes: 6, allowsSmaller: true })],
  ['lack a shard', (store, step) => putFiles(store, filesOf(step).slice(1), 20).then(() => commitStep(store, step))],
  ['have changed', (store, step) => saveSteps(store, [step]).then(() => putFiles(store, filesOf(step), 10, 1))],
])('saves that %s replace no good one', async (_, saveBadly) => {
  const { store, save, keys, passAfter } = await start();
  await save(1, 2);
  for (const step of [3, 4, 5]) await saveBadly(store, step);
  await passAfter();
  expect(await keys()).toEqual(expect.arrayContaining(whole(1, 2)));
});

test('after a rollback, the abandoned steps replace nothing, and go when the run has passed them', async () => {
  const { store, save, steps, passAfter } = await start();
  await save(10, 30, 40);
  await commitStep(store, 10, { isRollback: true });
  await save(20);
  expect(await steps()).toEqual([20, 10, 40, 30]);
  await passAfter();
  expect(await steps()).toEqual([20, 10, 40, 30]);
  expect(await keysIn(store, { areCommits: true })).toHaveLength(4);
  await save(35, 50, 60);
  await passAfter();
  expect(await steps()).toEqual([60, 50]);
});

test('a pass continues after its slice, and deletes checkpoints that are one object', async () => {
  const { store, context, keys } = await start();
  for (const path of ['a/1', 'a/10', 'a/100', 'b/1', 'b/10', 'b/100']) {
    await putFiles(store, [path]);
    await store.commitCheckpoint('runs', { path, step: Number(path.slice(2)) });
  }
  const passes = checkpointPassesOf(context, 0);
  await passes.round();
  expect(await keys()).toEqual(['a/10', 'a/100', 'b/1', 'b/10', 'b/100']);
  await passes.round();
  expect(await keys()).toEqual(['a/10', 'a/100', 'b/10', 'b/100']);
});

test('a clock that jumps does not shorten the grace period, and further saves do not lengthen it', async () => {
  const { save, keys, passAfter, time } = await start({ graceMs: 1000 });
  await save(1, 2, 3);
  await passAfter();
  time.wallMs += dayMs;
  await save(4);
  await passAfter(900);
  expect(await keys()).toEqual(whole(1, 2, 3, 4));
  await passAfter(100);
  expect(await keys()).toEqual(whole(2, 3, 4));
});

test('the grace period begins again for a new coordinator, and when a successor or the folder changes', async () => {
  const { store, save, keys, passAfter, passes } = await start({ graceMs: 1000 });
  await save(1, 2, 3);
  await passAfter();
  const changes = [
    async () => passes.forget(),
    () => putFiles(store, ['run/step-2/a']),
    () => putFiles(store, ['run/step-1/eval.json']),
    () => store.createUpload('runs', 'run/step-1/b', { headers }),
  ];
  for (const change of changes) {
    await change();
    await passAfter(1000);
    expect(await keys()).toEqual(expect.arrayContaining(whole(1)));
  }
  await passAfter(1000);
  expect(await keys()).toEqual(['run/step-1/eval.json', ...whole(2, 3)]);
});

test('status names a run that has no commit after its first save, until it gets one', async () => {
  const { store, passAfter, status, time } = await start({ graceMs: 1000 });
  await putFiles(store, filesOf(1));
  await passAfter();
  expect((await status()).issues).toEqual([]);
  time.wallMs += 2000;
  await passAfter(2000);
  const remedy = () => commitStep(store, 1).then(() => passAfter(1000));
  expect((await remedyByHand('data.checkpoints_resume', status, remedy)).message).toContain('no commit');
});

test('status names a job that has stopped committing', async () => {
  const { store, save, passAfter, status } = await start();
  await save(1);
  await putFiles(store, whole(2, 3, 4));
  await passAfter();
  const remedy = () => commitStep(store, 4).then(() => passAfter());
  expect((await remedyByHand('data.checkpoints_resume', status, remedy)).message).toContain('resume from step 1');
});

test('status says why a rule deletes nothing', async () => {
  const { store, save, passAfter, status } = await start({ sites: 2 });
  await save(1, 2, 3, 4, 5);
  await passAfter();
  const remedy = () => putRule(store, {}).then(() => passAfter());
  expect((await remedyByHand('data.checkpoints_kept', status, remedy)).message).toContain('too few sites (3)');
});

test('a commit that cannot be read stops the deletions in its run, until it is removed', async () => {
  const { store, save, keys, passAfter, status } = await start();
  await save(1);
  await putFiles(store, [commitKey('run/', 1)]);
  await save(2, 3);
  await passAfter();
  expect(await keys()).toEqual(whole(1, 2, 3));
  const remedy = () => store.delete('runs', commitKey('run/', 1)).then(() => passAfter());
  expect((await remedyByHand('data.checkpoints_kept', status, remedy)).message).toContain(commitKey('run/', 1));
  expect(await keys()).toEqual(whole(2, 3));
});

test('a run whose deletes fail is reported, and does not stop the others', async () => {
  const { store, context, save, keys, passAfter, status } = await start();
  await saveSteps(store, [1, 2, 3], { run: 'bad' });
  await save(1, 2, 3);
  const kv = withCommit(context.kv, async (commit) => {
    const isRefused = commit.delete?.some((key) => Buffer.from(key).includes('bad/step'));
    if (isRefused) throw new CopysetError('disk.full', 'the catalog is full');
    return context.kv.commit(commit);
  });
  await checkpointPassesOf({ ...context, kv }).round();
  expect(await keys()).not.toContain('run/step-1/a');
  expect((await remedyByHand('data.checkpoints_kept', status, passAfter)).message).toContain('the catalog is full');
});

test('waiting causes no warning, an idle pass writes nothing, and the summary goes with the rule', async () => {
  const { store, context, save, passAfter, status } = await start({ graceMs: 1000 });
  await save(1, 2, 3, 4, 5);
  await passAfter();
  const { statuses, issues } = await status();
  expect(issues).toEqual([]);
  expect(statuses.flatMap(describeCheckpointRules)).toEqual([
    'runs: 5 checkpoints in 1 run, 3 to be deleted after the grace period',
    's3://runs/run/ keeps 5 checkpoints instead of 2: among the newest (2); waiting for the grace period (3)',
  ]);
  const before = await context.kv.status();
  await passAfter(500);
  expect(await context.kv.status()).toEqual(before);
  await store.changeBucket('runs', { checkpointRules: { remove: '*/' } });
  await passAfter();
  expect((await context.kv.range({ ...allCheckpointPasses, limit: 1 })).entries).toEqual([]);
});

test('the tag of an earlier release becomes a mark, which outlasts a second upload', async () => {
  const { store, save, keys, passAfter } = await start();
  await save(1, 2, 3);
  await store.changeObject('runs', 'run/step-1/z', { tags: { 'copyset-keep': 'true' } });
  await passAfter();
  await putFiles(store, filesOf(1));
  await passAfter(1000);
  expect(await keys()).toEqual(whole(1, 2, 3));
});

test('a full bucket stops no deletion, although a tag cannot become a mark', async () => {
  const { store, context, save, keys, passAfter } = await start();
  await save(1, 2, 3, 4);
  await store.changeObject('runs', 'run/step-1/z', { tags: { 'copyset-keep': 'true' } });
  await setQuota(context.kv, 'runs', 1, context);
  await passAfter();
  expect(await keys()).toEqual(whole(1, 3, 4));
});

test('a checkpoint stays if the record with its tag is hidden', async () => {
  const { store, kv, save, keys, passAfter } = await start();
  await save(1, 2, 3);
  await store.changeObject('runs', 'run/step-1/z', { tags: { 'copyset-keep': '' } });
  const repair = await hideRecord(kv, 'object', 'run/step-1/z');
  await passAfter();
  await repair();
  expect(await keys()).toEqual(whole(1, 2, 3));
});

test('a deletion needs the commits to be readable, and not only the files', async () => {
  const { context, save } = await start();
  await save(1, 2, 3);
  const checked: string[] = [];
  const requireReadable = async (_: unknown, paths: Iterable<string>) => void checked.push(...paths);
  await new CheckpointPasses({ context, log: silentLog, requireReadable }).round();
  expect(checked).toEqual(expect.arrayContaining(['run/step-3/', commitKey('run/', 2)]));
});

test('a slow confirmation does not delay the next pass', async () => {
  const { context, time, save, keys } = await start();
  const kv = withCommit(context.kv, (commit) => context.kv.commit(commit));
  const confirmReads = (since: number) => {
    time.monotonicMs += dayMs;
    return context.kv.confirmReads(since);
  };
  const passes = checkpointPassesOf({ ...context, kv: { ...kv, confirmReads } }, 2 * dayMs);
  for (const step of [1, 2, 3, 4]) {
    await save(step);
    await passes.round();
  }
  expect([await keys(), time.monotonicMs]).toEqual([whole(3, 4), dayMs]);
});

test.each([0, 2_000])('a checkpoint is kept while its successor cannot be read (%i repairs)', async (repairs) => {
  let wallMs = systemClock.wallMs();
  const memory = await startMemoryStorage({ volumes: 3, clock: { ...systemClock, wallMs: () => wallMs++ } });
  const { context, registry } = memory;
  const store = jobStore(memory.services);
  const requireReadable = readabilityCheck({ storage: { ...memory, layouts: memory.repair.layouts } });
  await store.createBucket('runs');
  await putRule(store, {});
  await saveSteps(store, [1, 2, 3], { bytes: 10_000 });
  const volumes = registry.all().map(({ entry }) => entry.id);
  for (let at = 0; at < repairs; at++) {
    const name = `${String(at).padStart(64, '0')}1e` as BlockName;
    await enqueueRepairs(memory.kv, [{ name, classId: 3, volumes }], 0);
  }
  let pages = 0;
  beforeQueueReads(memory.repair.kv, () => pages++);
  for (const isOffline of [true, false]) {
    for (const volume of registry.all()) volume.isOffline = isOffline;
    await new CheckpointPasses({ context, log: silentLog, requireReadable }).round();
    expect(await keysIn(store)).toEqual(isOffline ? whole(1, 2, 3) : whole(2, 3));
  }
  expect(pages).toBeLessThanOrEqual(2);
});
