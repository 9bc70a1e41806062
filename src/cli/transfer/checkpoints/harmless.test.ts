/** The care for checkpoints costs a copy no data, and does not get in the way of other copies. */
import { afterEach, beforeEach, expect, test } from 'vitest';
import { CommandSandbox } from '../../../../test/support/command-sandbox.ts';

let box: CommandSandbox;

beforeEach(async () => {
  box = await CommandSandbox.start();
  await box.client.changeCheckpointRules('bucket', { put: { pattern: 'home/*/step-{step}/', lastFile: '.metadata' } });
});

afterEach(() => box[Symbol.asyncDispose]());

const saved = { 'run/step-1/shard': 'weights', 'run/step-1/.metadata': 'index' };
const evaluated = { ...saved, 'run/step-1/eval.json': 'result' };

function deny(ending: string) {
  box.proxy.decide = ({ target }) => (target.endsWith(ending) ? 'deny' : undefined);
}

test('an upload that could write nothing leaves the checkpoint complete', async () => {
  await box.putObjects(saved);
  await box.writeFiles({ ...saved, 'run/step-1/shard': 'other' });
  deny('shard');
  await box.run('sync', box.path('run'), box.url('run'));
  expect(await box.client.latestCheckpoint('bucket', 'home/run/')).toMatchObject({ outcome: 'found' });
});

test('an upload with a filter deletes no last file', async () => {
  await box.putObjects(saved);
  await box.writeFiles({ ...evaluated, 'run/step-1/a.log': '' });
  await box.run('sync', box.path('run'), box.url('run'), '--exclude', '*.log');
  expect(await box.objects()).toEqual(evaluated);
});

test('a download that replaces nothing deletes no last file', async () => {
  await box.putObjects(evaluated);
  await box.writeFiles(saved);
  deny('eval.json');
  await box.run('sync', box.url('run'), box.path('run'));
  expect(await box.files()).toEqual(saved);
});

test('some files of a checkpoint can be downloaded', async () => {
  await box.putObjects(evaluated);
  await box.run('cp', '-r', box.url('run'), box.path('run'), '--exclude', '*.json');
  expect(await box.files()).toEqual(saved);
});

test('results can be copied out of a changed checkpoint', async () => {
  await box.putObjects(evaluated);
  await box.run('cp', '-r', box.url('run'), box.url('results'), '--exclude', '*', '--include', '*.json');
  expect(await box.objects()).toHaveProperty(['results/step-1/eval.json']);
});

test('a last file stays public when it gets a new date', async () => {
  await box.putObjects(saved);
  const target = '/bucket/home/run/step-1/.metadata?acl';
  await box.api.ask({ method: 'PUT', target, headers: [['x-amz-acl', 'public-read']] });
  await box.writeFiles({ 'run/step-0/shard': 'weights', 'run/step-0/.metadata': 'index', ...saved });
  expect((await box.api.ask({ method: 'GET', target })).text).toContain('AllUsers');
  expect((await box.run('sync', box.path('run'), box.url('run'))).last).toMatchObject({ objects: 3 });
  expect((await box.api.ask({ method: 'GET', target })).text).toContain('AllUsers');
});

test('a table in a numbered folder can be filtered', async () => {
  await box.writeFiles({ '2026/part': '', '2026/part.crc': '', '2026/_SUCCESS': '' });
  expect((await box.run('sync', box.path(), box.url(), '--exclude', '*.crc')).code).toBe(0);
});

test.each(['00N/meta.pt', 'writer-N.bin', 'timestep_N.pt'])('one more %s leaves the others alone', async (name) => {
  await box.writeFiles({ [name.replace('N', '1')]: '', [name.replace('N', '2')]: '' });
  await box.putObjects({ [name.replace('N', '2')]: '' });
  expect(await box.run('sync', box.path(), box.url())).toMatchObject({ err: '', last: { objects: 1 } });
});

test('a run can be copied without its logs', async () => {
  await box.writeFiles({ ...saved, 'run/step-1/rank0.log': 'text' });
  expect((await box.run('cp', '-r', box.path('run'), box.url('run'), '--exclude', '*.log')).code).toBe(0);
  expect(await box.objects()).toEqual(saved);
});
