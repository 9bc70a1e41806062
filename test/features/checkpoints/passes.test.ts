import { describe, expect, test } from 'vitest';
import type { BlockName } from '../../../src/base/block-name.ts';
import type { CheckpointRule } from '../../../src/base/checkpoints/contract.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { CopysetError } from '../../../src/base/errors.ts';
import { silentLog } from '../../../src/base/observe/log.ts';
import { dayMs } from '../../../src/base/units.ts';
import { describeCheckpointRules } from '../../../src/clients/terminal/describe-checkpoint-rules.ts';
import { checkpointHealth } from '../../../src/features/checkpoints/health.ts';
import { CheckpointPasses } from '../../../src/features/checkpoints/passes.ts';
import { readabilityCheck } from '../../../src/features/checkpoints/readable.ts';
import { allCheckpointPasses } from '../../../src/features/checkpoints/records.ts';
import { changeBucket, listBuckets } from '../../../src/store/catalog/buckets.ts';
import { setQuota } from '../../../src/store/catalog/quotas.ts';
import { enqueueRepairs } from '../../../src/store/catalog/repair-queue.ts';
import { withCommit } from '../../../src/store/kv/kv.ts';
import type { ObjectStore } from '../../../src/store/object/store.ts';
import { remedyByHand } from '../../support/advice.ts';
import { hideRecord } from '../../support/hidden-record.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';
import { beforeQueueReads } from '../../support/watched-queue.ts';
import { checkpointPassesOf, filesOf, putFiles, putRule } from './support.ts';

const everything = { prefix: '', delimiter: '', after: '', limit: 1000 };
const headers = { metadata: {} };
const whole = (...steps: number[]) => steps.flatMap((step) => filesOf(step)).sort();

async function start(rule: Partial<CheckpointRule> = {}, settings: Parameters<ObjectStore['changeBucket']>[1] = {}) {
  const time = { wallMs: systemClock.wallMs(), monotonicMs: 0 };
  // The date advances with each reading, so that no two files have the same time.
  const clock = { ...systemClock, wallMs: () => time.wallMs++, monotonicMs: () => time.monotonicMs };
  const { store, context, kv } = await startMemoryStorage({ volumes: 3, clock });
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
    save: (...steps: number[]) =>
      putFiles(
        store,
        steps.flatMap((step) => filesOf(step)),
      ),
    keys: async () => (await store.list('runs', everything)).objects.map(({ key }) => key),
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
  test('the newest checkpoints and the multiples stay, and remains of older ones go', async () => {
    const { store, context, save, keys, passAfter } = await start({ keep: 9, every: 3 }, settings);
    await setQuota(context.kv, 'runs', 1e9, context);
    await putFiles(store, ['run/step-1/a', 'run/step-1.log']);
    await store.createUpload('runs', 'run/step-1/y', { headers });
    const newest = [5, 6, 7, 8, 9, 10, 11, 12, 13];
    await save(2, 3, 4, ...newest);
    await store.createUpload('runs', 'run/step-14/y', { headers });
    await passAfter();
    expect(await keys()).toEqual(['run/step-1.log', ...whole(3, ...newest)]);
    const { uploads } = await store.listUploads('runs', { ...everything, after: undefined });
    expect(uploads.map(({ key }) => key)).toEqual(['run/step-14/y']);
  });

  test.each<[string, (store: ObjectStore) => Promise<unknown>]>([
    ['its successor loses its last file', (store) => store.delete('runs', 'run/step-2/done')],
    ['its successor gets another last file', (store) => putFiles(store, ['run/step-2/done'])],
    ['it is tagged', (store) => store.changeObject('runs', 'run/step-1/done', { tags: { 'copyset-keep': '' } })],
    ['the rule changes', (store) => putRule(store, { keep: 2 })],
  ])('a checkpoint stays if %s just before the deletion', async (_, act) => {
    const { store, save, keys, passWith } = await start({}, settings);
    await save(1, 2);
    await passWith(0, () => act(store));
    expect(await keys()).toEqual(expect.arrayContaining(whole(1)));
  });

  test('no shard goes once the last file is back', async () => {
    const { store, save, keys, passWith } = await start({}, settings);
    await save(1, 2);
    await passWith(1, () => putFiles(store, ['run/step-1/done']));
    expect(await keys()).toEqual(whole(1, 2));
  });

  test.each([0, 1])('a shard that is written after %i commits of the deletion stays', async (commits) => {
    const { store, save, keys, passWith } = await start({}, settings);
    await save(1, 2);
    await passWith(commits, () => putFiles(store, ['run/step-1/z']));
    expect(await keys()).toContain('run/step-1/z');
  });
});

test('an upload that begins during the deletion stays', async () => {
  const { store, save, passWith } = await start();
  await save(1, 2);
  await passWith(1, () => store.createUpload('runs', 'run/step-1/a', { headers }));
  expect((await store.listUploads('runs', { ...everything, after: undefined })).uploads).toHaveLength(1);
});

test('a shard of the successor that changes during one deletion prevents the next', async () => {
  const { store, save, keys, passWith } = await start();
  await save(1, 2, 3);
  await passWith(1, () => putFiles(store, ['run/step-3/a']));
  expect(await keys()).toEqual(whole(2, 3));
});

test('an empty or a changed checkpoint replaces none', async () => {
  const { store, save, keys, passAfter } = await start();
  await save(1, 2);
  await putFiles(store, ['run/step-2/a']);
  await putFiles(store, filesOf(3), 0);
  await passAfter();
  expect(await keys()).toEqual(whole(1, 2, 3));
});

test('a pass continues after its slice, and deletes checkpoints that are one object', async () => {
  const { store, context, keys } = await start({ pattern: '*/{step}', lastFile: undefined });
  await putFiles(store, ['a/1', 'a/10', 'b/1', 'b/10']);
  const passes = checkpointPassesOf(context, 0);
  await passes.round();
  expect(await keys()).toEqual(['a/10', 'b/1', 'b/10']);
  await passes.round();
  expect(await keys()).toEqual(['a/10', 'b/10']);
});

test('a clock that jumps does not shorten the grace period, and further saves do not lengthen it', async () => {
  const { save, keys, passAfter, time } = await start({ graceMs: 1000 });
  await save(1, 2);
  await passAfter();
  time.wallMs += dayMs;
  await save(3);
  await passAfter(900);
  expect(await keys()).toEqual(whole(1, 2, 3));
  await passAfter(100);
  expect(await keys()).toEqual(whole(2, 3));
});

test.each([1000, 365 * dayMs])('an overwrite is noticed although the clock is %i ms behind', async (behindMs) => {
  const { store, save, keys, passAfter, time } = await start();
  await save(1, 2);
  time.wallMs -= behindMs;
  await putFiles(store, ['run/step-2/a']);
  await passAfter();
  expect(await keys()).toEqual(whole(1, 2));
  expect(await store.latestCheckpoint('runs', 'run/')).toMatchObject({ checkpoint: { step: 1 } });
  await save(2);
  expect(await store.latestCheckpoint('runs', 'run/')).toMatchObject({ checkpoint: { step: 2 } });
});

test('a checkpoint is complete although a node whose clock is two minutes ahead has stored a shard', async () => {
  const { store, time } = await start();
  await putFiles(store, ['run/step-1/z']);
  time.wallMs -= 120_000;
  await putFiles(store, ['run/step-1/a', 'run/step-1/done']);
  expect(await store.checkpointProgress('runs', 'run/step-1/')).toMatchObject({ isSafe: true });
});

test('a clock that was ahead does not let an abandoned step replace those after the rollback', async () => {
  const { store, save, keys, passAfter, time } = await start();
  await save(100);
  time.wallMs -= dayMs;
  await save(20);
  await store.changeObject('runs', 'run/step-100/done', { tags: { loss: 'diverged' } });
  await passAfter();
  expect(await keys()).toEqual(whole(20, 100));
  expect(await store.latestCheckpoint('runs', 'run/')).toMatchObject({ outcome: 'unclear' });
});

test('the grace period begins again for a new coordinator, and when the successor changes', async () => {
  const { store, save, keys, passAfter, passes } = await start({ graceMs: 1000 });
  await save(1, 2);
  await passAfter();
  for (const change of [async () => passes.forget(), () => store.delete('runs', 'run/step-2/a'), () => save(2)]) {
    await change();
    await passAfter(1000);
    expect(await keys()).toEqual(expect.arrayContaining(whole(1)));
  }
  await passAfter(1000);
  expect(await keys()).toEqual(whole(2));
});

test('status names the checkpoints of a rollback until the abandoned one is deleted', async () => {
  const { store, save, keys, passAfter, status } = await start();
  await save(1, 3, 2);
  await passAfter();
  expect(await keys()).toEqual(whole(1, 2, 3));
  const { message } = await remedyByHand('data.checkpoints_conflict', status, async () => {
    for (const key of filesOf(3).reverse()) await store.delete('runs', key);
    await passAfter();
  });
  expect(message).toContain('step-2/, step-3/');
  expect(await keys()).toEqual(whole(2));
});

test.each([
  [{ lastFile: 'typo' }, '3 checkpoints instead of 1: without the last file (3)'],
  [{ sites: 2 }, 'too few sites (2)'],
])('status says why a rule with %o deletes nothing', async (rule, reason) => {
  const { store, save, passAfter, status } = await start(rule);
  await save(1, 2, 3);
  await passAfter();
  const remedy = () => putRule(store, {}).then(() => passAfter());
  expect((await remedyByHand('data.checkpoints_kept', status, remedy)).message).toContain(reason);
});

test('status says that an interrupted restore holds up the rules', async () => {
  const { context, save, keys, passAfter, status } = await start();
  const restore = { snapshot: 'monday', bucket: 'runs', prefix: 'other/' };
  await changeBucket(context.kv, 'runs', (bucket) => ({ ...bucket, restore }), {});
  await save(1, 2, 3);
  await passAfter();
  expect(await keys()).toEqual(whole(1, 2, 3));
  const finish = () => changeBucket(context.kv, 'runs', (bucket) => ({ ...bucket, restore: undefined }), {});
  expect((await remedyByHand('data.checkpoints_kept', status, finish)).message).toContain('restore');
});

test('a run whose deletes fail is reported, and does not stop the others', async () => {
  const { store, context, save, keys, passAfter, status } = await start();
  await putFiles(store, [...filesOf(1, 'bad'), ...filesOf(2, 'bad')]);
  await save(1, 2);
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
  await save(1, 2, 3);
  await passAfter();
  const { statuses, issues } = await status();
  expect(issues).toEqual([]);
  expect(statuses.flatMap(describeCheckpointRules)).toEqual([
    'runs: 3 checkpoints in 1 run, 2 to be deleted after the grace period',
    's3://runs/run/ keeps 3 checkpoints instead of 1: waiting for the grace period (2); among the newest (1)',
  ]);
  const before = await context.kv.status();
  await passAfter(500);
  expect(await context.kv.status()).toEqual(before);
  await store.changeBucket('runs', { checkpointRules: { remove: '*/step-{step}/' } });
  await passAfter();
  expect((await context.kv.range({ ...allCheckpointPasses, limit: 1 })).entries).toEqual([]);
});

test('a checkpoint stays if the record with its tag is hidden', async () => {
  const { store, kv, save, keys, passAfter } = await start();
  await save(1, 2);
  await store.changeObject('runs', 'run/step-1/z', { tags: { 'copyset-keep': '' } });
  const repair = await hideRecord(kv, 'object', 'run/step-1/z');
  await passAfter();
  await repair();
  expect(await keys()).toEqual(whole(1, 2));
});

test('a slow confirmation does not delay the next pass', async () => {
  const { context, time, save, keys } = await start();
  const kv = withCommit(context.kv, (commit) => context.kv.commit(commit));
  const confirmReads = (since: number) => {
    time.monotonicMs += dayMs;
    return context.kv.confirmReads(since);
  };
  const passes = checkpointPassesOf({ ...context, kv: { ...kv, confirmReads } }, 2 * dayMs);
  for (const step of [1, 2, 3]) {
    await save(step);
    await passes.round();
  }
  expect([await keys(), time.monotonicMs]).toEqual([whole(3), dayMs]);
});

test.each([0, 2_000])('a checkpoint is kept while its successor cannot be read (%i repairs)', async (repairs) => {
  let wallMs = systemClock.wallMs();
  const memory = await startMemoryStorage({ volumes: 3, clock: { ...systemClock, wallMs: () => wallMs++ } });
  const { store, context, registry } = memory;
  const requireReadable = readabilityCheck({ storage: { ...memory, layouts: memory.repair.layouts } });
  await store.createBucket('runs');
  await putRule(store, {});
  await putFiles(store, [...filesOf(1), ...filesOf(2)], 10_000);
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
    const { objects } = await store.list('runs', everything);
    expect(objects.map(({ key }) => key)).toEqual(isOffline ? whole(1, 2) : whole(2));
  }
  expect(pages).toBeLessThanOrEqual(2);
});
