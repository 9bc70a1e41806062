import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { type RestoreOptions, restoreObjects } from '../../../src/features/backup/restore-objects.ts';
import type { Snapshot } from '../../../src/features/backup/snapshot.ts';
import { checkpointCalls } from '../../../src/features/checkpoints/questions.ts';
import { changeBucket } from '../../../src/store/catalog/buckets.ts';
import { withCommit } from '../../../src/store/kv/kv.ts';
import { putRule } from '../checkpoints/support.ts';
import { Backups } from './in-memory.ts';

const steps = [800, 900, 1000, 1100];
const filesOf = (step: number) => ['a', 'b', '.metadata'].map((name) => `run/step-${step}/${name}`);
const addRule = ({ storage }: Backups) => putRule(storage.store, { lastFile: '.metadata', keep: undefined });

async function save(backups: Backups, keys: readonly string[]) {
  for (const key of keys) {
    await backups.put(key, key.endsWith('/.metadata') ? key : 3000);
    // Files with equal times have no order.
    await expect.poll(Date.now, { interval: 1 }).toBeGreaterThan(Date.now());
  }
}

async function remove({ storage }: Backups, keys: readonly string[]) {
  for (const key of keys) await storage.store.delete('runs', key);
}

async function etagsIn({ storage }: Backups, bucket = 'runs') {
  const { objects } = await storage.store.list(bucket, { prefix: '', delimiter: '', after: '', limit: 100 });
  return new Map(objects.map(({ key, etag }) => [key, etag]));
}

async function start() {
  const backups = await Backups.start();
  await save(backups, steps.flatMap(filesOf));
  return backups;
}

/** After every commit, each checkpoint that has its last file must be as before the restore, or as after it. */
async function restore(backups: Backups, snapshot: Snapshot, options: RestoreOptions = {}) {
  const { context } = backups.storage;
  const finished = async () => {
    const etags = await etagsIn(backups);
    const all = steps.map((step) => filesOf(step).map((key) => etags.get(key)));
    return all.filter((files) => files.at(-1) !== undefined).map(String);
  };
  const [before, seen] = [await finished(), [] as string[]];
  const kv = withCommit(context.kv, async (commit, call) => {
    const result = await context.kv.commit(commit, call);
    seen.push(...(await finished()));
    return result;
  });
  const report = await restoreObjects(backups.open(), snapshot, { ...context, kv }, { bucket: 'runs', ...options });
  expect([...before, ...(await finished())]).toEqual(expect.arrayContaining(seen));
  return { ...report, seen };
}

async function judged({ storage }: Backups, bucket = 'runs') {
  const { checkpoints } = await checkpointCalls(storage.context).listCheckpoints(bucket, { prefix: '' });
  return checkpoints.map(({ state, keptBecause }) => (keptBecause === 'conflict' ? keptBecause : state));
}

const allComplete = steps.map(() => 'complete');

test.each(['before', 'after'])(
  'a restore keeps checkpoints whole and in order, with the rule set %s it',
  async (when) => {
    const backups = await start();
    if (when === 'before') await addRule(backups);
    const snapshot = await backups.backUp();
    await remove(backups, [800, 1000].flatMap(filesOf));
    await save(backups, filesOf(900));
    await restore(backups, snapshot, { overwrites: true });
    expect(await restore(backups, snapshot, { overwrites: true })).toMatchObject({ restored: 0 });
    await addRule(backups);
    expect(await judged(backups)).toEqual(allComplete);
  },
);

test('restored steps do not conflict with steps that were saved after the backup', async () => {
  const backups = await start();
  await addRule(backups);
  const snapshot = await backups.backUp();
  await save(backups, filesOf(1200));
  await remove(backups, [...filesOf(800), 'run/step-900/a']);
  await restore(backups, snapshot);
  expect(await judged(backups)).toEqual([...allComplete, 'complete']);
});

test('the highest step returns first, because other sites do not know of the restore', async () => {
  const backups = await start();
  await addRule(backups);
  const snapshot = await backups.backUp();
  await remove(backups, steps.flatMap(filesOf));
  const { seen } = await restore(backups, snapshot);
  expect(seen[0]).toContain((await etagsIn(backups)).get('run/step-1100/.metadata'));
});

test('a checkpoint that was half overwritten stays changed', async () => {
  const backups = await start();
  await addRule(backups);
  await save(backups, ['run/step-1100/a']);
  const snapshot = await backups.backUp();
  await remove(backups, steps.flatMap(filesOf));
  for (const into of ['runs', 'other']) {
    await restore(backups, snapshot, { into });
    expect(await judged(backups, into)).toEqual(allComplete.with(3, 'changed'));
  }
});

test('files of two saves never make a complete checkpoint', async () => {
  const backups = await start();
  await addRule(backups);
  const snapshot = await backups.backUp();
  await remove(backups, filesOf(1100));
  await save(backups, ['run/step-1100/a']);
  expect(await restore(backups, snapshot)).toMatchObject({ heldBack: [{ key: 'run/step-1100/.metadata' }] });
  await save(backups, filesOf(1100));
  await restore(backups, snapshot, { prefix: 'run/step-1100/a', overwrites: true });
  expect(await judged(backups)).toEqual(allComplete.with(3, 'changed'));
});

test('files get new dates where their old ones would let them expire', async () => {
  const backups = await start();
  await addRule(backups);
  const rules = [{ id: 'old', isEnabled: true, form: 'Filter', expireAfterDays: 1 } as const];
  await changeBucket(backups.storage.kv, 'runs', (bucket) => ({ ...bucket, lifecycle: { rules } }), {});
  const snapshot = await backups.backUp();
  await remove(backups, filesOf(800));
  const beganMs = Date.now();
  await restore(backups, snapshot);
  expect((await backups.storage.store.head('runs', 'run/step-800/a')).modifiedAtMs).toBeGreaterThanOrEqual(beganMs);
  expect(await judged(backups)).toEqual(allComplete);
});

test('a new bucket gets no last file whose shard the backup has lost', async () => {
  const backups = await Backups.start();
  await save(backups, ['run/step-800/a']);
  await backups.backUp();
  const pack = [...(await backups.fileSizes()).keys()].find((name) => name.startsWith('packs/'));
  await save(backups, [...filesOf(800).slice(1), ...filesOf(900)]);
  const snapshot = await backups.backUp();
  await backups.files.delete(present(pack, 'a pack'), {});
  await restore(backups, snapshot, { into: 'other' });
  expect([...(await etagsIn(backups, 'other')).keys()]).toEqual(['run/step-800/b', ...filesOf(900).sort()]);
  await restore(backups, snapshot, { into: 'other', prefix: 'run/step-800/.metadata' });
  expect((await etagsIn(backups, 'other')).has('run/step-800/.metadata')).toBe(true);
});

test.each([
  ['a rollback', filesOf(1000)],
  ['an overwrite', ['run/step-1100/a']],
])('restoring a low step with new dates does not hide %s in the higher ones', async (_, keys) => {
  const backups = await start();
  await save(backups, keys);
  const snapshot = await backups.backUp();
  await remove(backups, filesOf(800));
  await restore(backups, snapshot);
  await addRule(backups);
  expect((await judged(backups)).at(-1)).toBe('conflict');
});

test('a restore neither confirms the size of a checkpoint nor forgets that it was confirmed', async () => {
  const backups = await Backups.start();
  await putRule(backups.storage.store, { pattern: '*/step-{step}.pt', lastFile: undefined, keep: undefined });
  for (const run of ['cut', 'shrunk']) await backups.put(`${run}/step-1.pt`, 9000);
  await save(backups, ['cut/step-2.pt', 'shrunk/step-2.pt', 'shrunk/step-2.pt']);
  const snapshot = await backups.backUp();
  await save(backups, ['cut/step-2.pt']);
  await remove(backups, ['shrunk/step-2.pt']);
  await restore(backups, snapshot, { overwrites: true });
  expect(await judged(backups)).toEqual(allComplete.with(1, 'undersized'));
});
