/** Copies and deletions never leave a checkpoint that only looks complete, and keep the steps of a run in order. */
import { rm, utimes } from 'node:fs/promises';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { CommandSandbox } from '../../../../test/support/command-sandbox.ts';

const steps = [800, 900, 1000, 1100];
let box: CommandSandbox;

beforeEach(async () => {
  box = await CommandSandbox.start('a key for one prefix');
});

afterEach(() => box[Symbol.asyncDispose]());

function filesOf(folder: string, lastFile = '.metadata', chosen = steps) {
  const names = chosen.flatMap((step) => ['a', 'z', lastFile].map((name) => `${folder}/step-${step}/${name}`));
  return Object.fromEntries(names.map((name) => [name, 'data']));
}

/** `./NAME` is a file of the sandbox, and `s3:NAME` one of its objects. */
function run(line: string) {
  const argumentOf = (word: string) =>
    word.startsWith('./') ? box.path(word) : word.startsWith('s3:') ? box.url(word.slice(3)) : word;
  return box.run(...line.split(' ').map(argumentOf));
}

async function succeed(line: string) {
  const result = await run(line);
  expect(result.code, result.err + JSON.stringify(result.lines)).toBe(0);
  return result;
}

const addRule = (lastFile = '.metadata') =>
  box.client.changeCheckpointRules('bucket', { put: { pattern: 'home/*/step-{step}/', lastFile } });
const latest = () => box.client.latestCheckpoint('bucket', 'home/run/');

async function states() {
  const { checkpoints } = await box.client.listCheckpoints('bucket', { prefix: 'home/run/' });
  return checkpoints.map(({ state, keptBecause }) => (keptBecause === 'conflict' ? keptBecause : state));
}

async function expectInOrder() {
  expect(await states()).toEqual(steps.map(() => 'complete'));
  expect(await latest()).toMatchObject({ checkpoint: { step: 1100 } });
}

function deny(method: string, ending: string) {
  box.proxy.next(1, 'deny', (asked) => asked.method === method && asked.target.endsWith(ending));
}

/** Collects the last files that lack a shard before any request, which is what a kill at that moment would leave. */
function watchLastFiles(lastFile: string) {
  const alone = new Set<string>();
  box.proxy.before = async () => {
    const names = [...(await box.api.keys()), ...Object.keys(await box.files())];
    for (const name of names.filter((each) => each.endsWith(lastFile)))
      if (!['a', 'z'].every((shard) => names.includes(name.replace(lastFile, shard)))) alone.add(name);
  };
  return alone;
}

test.each(['.metadata', 'meta.pt', 'model/.metadata'])('a run with %s can get its rule afterwards', async (last) => {
  await box.writeFiles(filesOf('from', last));
  await succeed('cp -r ./from s3:run');
  await addRule(last);
  await expectInOrder();
  expect(await succeed('cp -r ./from s3:run')).toMatchObject({ err: '', last: { objects: 0 } });
});

test.each(['cp -r ./from s3:run', 'cp -r s3:from s3:run', 'cp -r s3:from ./to'])(
  '%s never leaves the last file of a rule without its shards',
  async (line) => {
    await addRule('done');
    await (line.includes('./from') ? box.writeFiles(filesOf('from', 'done')) : box.putObjects(filesOf('from', 'done')));
    const alone = watchLastFiles('done');
    await succeed(`${line} --parallel 1`);
    expect([...alone]).toEqual([]);
    if (line.endsWith('run')) await expectInOrder();
    expect(Object.keys({ ...(await box.files()), ...(await box.objects()) })).toHaveLength(24);
  },
);

test('single objects are written by step, and a late one renews the higher ones without sending them', async () => {
  const content = (step: number) => (step === 1100 ? 'x'.repeat(5 * 2 ** 20 + 1) : 'data');
  await box.writeFiles(Object.fromEntries(steps.map((step) => [`from/epoch=0-step=${step}.ckpt`, content(step)])));
  const line = 'sync ./from s3:run --part-bytes 5MiB';
  deny('PUT', '900.ckpt');
  expect((await run(line)).last).toMatchObject({ failed: 1 });
  expect((await succeed(line)).last).toMatchObject({ objects: 3, resumedBytes: 5 * 2 ** 20 + 5 });
  await box.client.changeCheckpointRules('bucket', { put: { pattern: 'home/*/epoch={n}-step={step}.ckpt' } });
  expect(await states()).toEqual(steps.map(() => 'complete'));
  expect((await succeed(line)).last).toMatchObject({ objects: 0 });
});

test('a copy holds back the last file of a failed shard, until a second attempt', async () => {
  await addRule();
  await box.writeFiles(filesOf('from'));
  deny('PUT', 'step-900/z');
  expect((await run('cp -r ./from s3:run')).last).toMatchObject({ failed: 2 });
  expect(await states()).toEqual(['complete', 'incomplete', 'complete', 'complete']);
  await succeed('cp -r ./from s3:run');
  await expectInOrder();
});

test('last files follow a replaced shard, also after an interruption, and keep their tags', async () => {
  await box.allowOnly('ListBucket', '*');
  await addRule();
  await box.writeFiles(filesOf('from'));
  await succeed('sync ./from s3:run');
  const tagged = box.object('run/step-1000/.metadata');
  await box.client.putTags(tagged, { 'copyset-keep': 'yes' });
  await box.writeFiles({ 'from/step-900/a': 'new', 'from/step-1000/a': 'new' });
  deny('PUT', 'step-900/.metadata');
  await run('sync ./from s3:run');
  expect((await states())[1]).toBe('changed');
  box.proxy.next(1, 'deny', ({ method, target }) => method === 'PUT' && target.includes('step-1100'));
  await run('sync ./from s3:run');
  expect((await succeed('sync ./from s3:run')).last).toMatchObject({ objects: 1 });
  await expectInOrder();
  expect(await box.client.getTags(tagged)).toEqual({ 'copyset-keep': 'yes' });
});

test('a key that cannot see tags does not remove them', async () => {
  await box.putObjects(filesOf('run', '.metadata', [800]));
  await box.writeFiles({ ...filesOf('from', '.metadata', [800]), 'from/step-800/a': 'new' });
  const tagged = box.object('run/step-800/.metadata');
  await box.client.putTags(tagged, { 'copyset-keep': 'yes' });
  expect((await run('sync ./from s3:run')).last).toMatchObject({ failed: 1 });
  expect(await box.client.getTags(tagged)).toEqual({ 'copyset-keep': 'yes' });
});

test('a last file stays if the source cannot replace it', async () => {
  await box.writeFiles(filesOf('run'));
  await box.putObjects({ 'from/step-800/a': 'new', 'from/step-900/a': 'new', 'from/step-900/.metadata': 'new' });
  box.proxy.decide = ({ target }) => (target.endsWith('from/step-900/.metadata') ? 'deny' : undefined);
  await run('sync s3:from ./run');
  expect(await box.files()).toMatchObject({ ...filesOf('run'), 'run/step-800/a': 'new' });
});

test('a checkpoint stays incomplete if a shard is excluded, or appears during the copy', async () => {
  await addRule();
  await box.writeFiles(filesOf('from'));
  box.proxy.before = ({ target }) =>
    target.endsWith('step-1100/a') ? box.writeFiles({ 'from/step-1100/b': 'late' }) : undefined;
  expect((await run('cp -r ./from s3:run --exclude step-800/z')).last).toMatchObject({ failed: 2 });
  expect(await states()).toEqual(['incomplete', 'complete', 'complete', 'incomplete']);
  box.proxy.before = undefined;
  await succeed('cp -r ./from s3:run --exclude step-800/z --force');
  await expectInOrder();
});

test('a rollback in a directory stays visible in its copy, and a first copy warns of it', async () => {
  await addRule();
  await box.writeFiles(filesOf('from'));
  await succeed('sync ./from s3:run');
  await box.writeFiles({ 'from/step-900/a': 'new' });
  const later = Date.now() / 1000 + 60;
  await utimes(box.path('from/step-900/.metadata'), later, later);
  expect((await succeed('sync ./from s3:run')).err).toContain(`copyset checkpoint accept ${box.url('run/')}`);
  await succeed('sync ./from s3:run');
  expect(await latest()).toMatchObject({ outcome: 'unclear' });
  expect((await succeed('sync ./from s3:other')).err).toContain('rolled back');
});

test('checkpoints that the store calls changed or abandoned are copied only by force', async () => {
  await addRule();
  await box.putObjects(filesOf('from'));
  await box.putObjects({ ...filesOf('from', '.metadata', [1000]), 'from/step-800/a': 'new' });
  expect(JSON.stringify((await run('cp -r s3:from s3:run')).lines)).toContain('copyset checkpoint accept');
  expect(await box.objects()).not.toHaveProperty(['run/step-800/.metadata']);
  expect(await latest()).toMatchObject({ checkpoint: { step: 1000 } });
  await succeed('cp -r s3:from s3:run --force');
  await expectInOrder();
});

test.each(['rm -r --yes s3:run', 'sync --delete ./from s3:run'])('%s keeps the shards of a last file', async (line) => {
  await addRule('done');
  await box.putObjects(filesOf('run', 'done'));
  await box.writeFiles({ 'from/a': '' });
  await rm(box.path('from/a'));
  await box.usePolicy([
    { Effect: 'Allow', Action: 's3:*', Resource: 'arn:aws:s3:::*' },
    { Effect: 'Deny', Action: 's3:DeleteObject', Resource: 'arn:aws:s3:::bucket/*900/done' },
  ]);
  expect((await run(line)).code).toBe(3);
  expect(await box.objects()).toEqual(filesOf('run', 'done', [900]));
});

test('a download removes the old last file before a shard, and needs no answer about rules', async () => {
  await box.putObjects({ ...filesOf('run', 'meta.pt', [800]), 'run/step-800/a': 'new', 'run/step-800/z': 'new' });
  await box.writeFiles(filesOf('to', 'meta.pt', [800]));
  box.proxy.decide = ({ target }) => (target.endsWith('step-800/z') ? 'deny' : undefined);
  await run('sync s3:run ./to');
  expect(await box.files()).not.toHaveProperty(['to/step-800/meta.pt']);
  box.proxy.decide = ({ target }) => (target.includes('view=layouts') ? 'full' : undefined);
  await succeed('sync s3:run ./to');
  expect(await box.files()).toMatchObject({ 'to/step-800/z': 'new', 'to/step-800/meta.pt': 'data' });
});

test('the layouts of a prefix reveal no other rules', async () => {
  await addRule();
  await box.client.changeCheckpointRules('bucket', { put: { pattern: 'secret/{step}.pt', keep: 1 } });
  const layouts = await box.client.checkpointLayouts('bucket', 'home/run/');
  expect(layouts).toEqual([{ pattern: 'home/*/step-{step}/', lastFile: '.metadata' }]);
});
