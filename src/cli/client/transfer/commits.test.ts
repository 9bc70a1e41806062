/** What copies do to the commits of a training run. */
import { hash } from 'node:crypto';
import { rm, utimes } from 'node:fs/promises';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { CommandSandbox } from '../../../../test/support/command-sandbox.ts';

let box: CommandSandbox;

beforeEach(async () => {
  box = await CommandSandbox.start();
});

afterEach(() => box[Symbol.asyncDispose]());

const commit = (step: number) => box.client.commitCheckpoint('bucket', { path: `home/run/step-${step}/`, step });
const latest = (bucket = 'bucket') => box.client.latestCheckpoint(bucket, 'home/run/');
const found = (step: number) => ({ outcome: 'found', checkpoint: { step, state: 'intact' }, warnings: [] });
const sync = (...flags: string[]) => box.run('sync', box.path('run'), box.url('run'), ...flags);

async function save(step: number, content = 'weights') {
  await box.writeFiles({ [`run/step-${step}/shard`]: content });
  await sync('--part-bytes', '5MiB');
  await commit(step);
}

test('a run with a multipart file is intact after a copy to another bucket', async () => {
  await save(1, 'x'.repeat(6 * 2 ** 20));
  await box.client.createBucket('other');
  await box.run('cp', '-r', box.url(), 's3://other/home/');
  expect(await latest('other')).toMatchObject(found(1));
});

test('a move that fails leaves the run whole, and a second attempt takes it along', async () => {
  for (const step of [1, 2]) await save(step);
  await box.client.createBucket('other');
  const move = () => box.run('mv', '-r', box.url(), 's3://other/home/');
  const deny = (denied: string) => {
    box.proxy.decide = ({ method, target }) => (method === denied && target.includes('step-2/') ? 'deny' : undefined);
  };
  deny('PUT');
  expect(await move()).toMatchObject({ code: 3, err: expect.stringContaining('The source keeps 3 copied files') });
  expect(await latest()).toMatchObject(found(2));
  deny('DELETE');
  expect((await move()).code).toBe(3);
  expect(await latest()).toMatchObject(found(2));
  deny('nothing');
  expect((await move()).code).toBe(0);
  expect([await latest(), await latest('other')]).toMatchObject([{ outcome: 'none' }, found(2)]);
});

test('sync --delete spares commits, and rm -r does not', async () => {
  for (const step of [1, 2]) await save(step);
  await rm(box.path('run/step-1'), { recursive: true });
  expect((await box.run('sync', box.path(), box.url(), '--delete')).last).toMatchObject({ deleted: 1 });
  expect(await latest()).toMatchObject(found(2));

  await box.writeFiles({ 'run/.copyset/own': '', 'run/not.copyset/extra': '' });
  expect((await box.run('sync', box.url(), box.path(), '--delete')).last).toMatchObject({ deleted: 1 });
  expect(await box.files()).toHaveProperty(['run/.copyset/own']);

  await box.run('rm', '-r', box.url('run'), '--yes');
  expect(await latest()).toEqual({ outcome: 'none' });
});

test('sync --delete spares a checkpoint that is marked to be kept, in a bucket and in a directory', async () => {
  for (const step of [1, 10, 11]) await save(step);
  await box.putObjects({ 'run/.copyset/always-keep/step-1': '', 'run/.copyset/always-keep/a.pt': '', 'run/a.pt': 'a' });
  await box.run('sync', box.url('run'), box.path('mirror'));
  for (const step of [1, 10]) await rm(box.path(`run/step-${step}`), { recursive: true });
  const spared = { code: 0, err: expect.stringContaining('step-1/ is marked to be kept'), last: { deleted: 1 } };
  expect(await sync('--delete', '--exclude', '.*')).toMatchObject(spared);
  expect(await box.objects()).toMatchObject({ 'run/step-1/shard': 'weights', 'run/a.pt': 'a' });

  await box.run('rm', '-r', box.url('run/step-1/'), '--yes');
  expect(await box.run('sync', box.url('run'), box.path('mirror'), '--delete', '--exclude', '.*')).toMatchObject(
    spared,
  );
  expect(await box.files()).toHaveProperty(['mirror/step-1/shard']);
});

test('no copy changes a checkpoint that is marked to be kept', async () => {
  await box.writeFiles({ 'run/step-1/.metadata': 'last' });
  await save(1);
  await save(10, 'more weights');
  await box.run('checkpoint', 'keep', box.url('run/step-1/'));
  await box.run('sync', box.url('run'), box.path('mirror'));
  const other = { 'step-1/.metadata': 'last', 'step-1/shard': 'other', 'step-10/shard': 'other' };
  await box.writeFiles(Object.fromEntries(Object.entries(other).map(([name, text]) => [`new/${name}`, text])));
  await box.run('sync', box.path('new'), box.url('new'));
  for (const words of [
    ['sync', box.path('new'), box.url('run'), '--dry-run'],
    ['sync', box.path('new'), box.url('run'), '--force'],
    ['sync', box.url('new'), box.path('mirror')],
    ['cp', box.path('new/step-1/shard'), box.url('run/step-1/')],
    ['mv', '-r', box.url('new/step-1'), box.url('run/step-1')],
  ]) {
    const { code, err, lines } = await box.run(...words);
    expect(err + JSON.stringify(lines), words.join(' ')).toContain('step-1/ is marked to be kept');
    expect(code).toBe(3);
  }
  const steps = (run: string) => ({
    [`${run}/step-1/.metadata`]: 'last',
    [`${run}/step-1/shard`]: 'weights',
    [`${run}/step-10/shard`]: 'other',
  });
  expect(await box.objects()).toMatchObject({ ...steps('run'), 'new/step-1/shard': 'other' });
  expect(await box.files()).toMatchObject(steps('mirror'));

  expect((await box.run('mv', box.path('run/step-1/shard'), box.url('run/step-1/'))).code).toBe(0);
  await box.run('checkpoint', 'keep', box.url('run/step-1/'), '--off');
  expect((await box.run('sync', box.path('new'), box.url('run'))).code).toBe(0);
});

test('a copy may replace the checkpoint whose mark it brings, and lists the marks of a folder once', async () => {
  const write = (text: string) => box.writeFiles({ 'run/step-1/a': text, 'run/step-1/b': text });
  const listings = () => box.proxy.asked.splice(0).filter(({ target }) => /prefix=[^&]*always-keep/.test(target));
  await write('old');
  for (const _ of ['new', 'unchanged']) await sync();
  expect(listings()).toEqual([]);
  await write('newer');
  await box.writeFiles({ 'run/.copyset/always-keep/step-1': '' });
  expect(await sync('--parallel', '1')).toMatchObject({ code: 0, last: { objects: 3 } });
  expect(listings()).toHaveLength(['', 'home/', 'home/run/', 'home/run/step-1/'].length);
});

test('cp replaces an object that only its owner can read', async () => {
  const key = Buffer.alloc(32, 1);
  const field = 'x-amz-server-side-encryption-customer';
  const headers = [
    [`${field}-algorithm`, 'AES256'],
    [`${field}-key`, key.toString('base64')],
    [`${field}-key-md5`, hash('md5', key, 'base64')],
  ] as const;
  expect((await box.api.put('/bucket/home/a', 'old', headers)).status).toBe(200);
  await box.writeFiles({ a: 'new' });
  expect((await box.run('cp', box.path('a'), box.url('a'))).code).toBe(0);
});

test('sync warns once if it brings back steps that a rule has deleted', async () => {
  for (const step of [1, 2, 3]) await save(step);
  const bringBack = async () => {
    for (const step of [1, 2]) await utimes(box.path(`run/step-${step}/shard`), 1000, 1000);
    for (const key of await box.api.keys())
      if (/step-[12]|99999999999[89]/.test(key)) await box.client.delete({ bucket: 'bucket', key });
    const { code, err } = await sync();
    expect(code).toBe(0);
    return err;
  };
  const setRule = (keep?: number) => box.client.changeCheckpointRules('bucket', { put: { pattern: 'home/*/', keep } });
  await setRule();
  expect(await bringBack()).toBe('');
  await setRule(2);
  expect((await bringBack()).match(/Upload one step at a time/g)).toHaveLength(1);
  await box.allowOnly('GetObject', 'PutObject');
  expect(await bringBack()).toBe('');
});

test('sync does not warn of a new step, or of a run that arrives with its commits', async () => {
  await box.client.changeCheckpointRules('bucket', { put: { pattern: 'home/*/', keep: 2 } });
  await save(1);
  await box.run('sync', box.url(), box.path());
  await box.run('rm', '-r', box.url('run'), '--yes');
  await box.writeFiles({ 'run/step-2/shard': 'weights' });
  const later = Date.now() / 1000 + 60;
  await utimes(box.path('run/step-2/shard'), later, later);
  expect(await sync()).toMatchObject({ err: '', last: { objects: 3 } });
});
