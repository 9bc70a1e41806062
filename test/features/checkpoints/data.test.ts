/** Which data a commit may name, who learns of it, and what the commands show. */
import { expect, test } from 'vitest';
import { commitKey } from '../../../src/contracts/checkpoints/commit-keys.ts';
import { changeBucket } from '../../../src/store/catalog/buckets.ts';
import type { BucketFork } from '../../../src/store/catalog/records/bucket.ts';
import { CommandSandbox } from '../../support/command-sandbox.ts';
import { runCommand, runWithText } from '../../support/run-command.ts';
import { lines, Uploader } from '../hub/uploader.ts';

const step = 's3://bucket/home/run/step-1/';
const run = 's3://bucket/home/run/';

async function start() {
  const sandbox = await CommandSandbox.start();
  const { store, context } = sandbox.api.storage;
  await sandbox.putObjects({ 'run/step-1/weights': 'weights' });
  const environment = () => ({ ...sandbox.environment, HF_ENDPOINT: `${sandbox.proxy.endpoint}/_hf/bucket` });
  /** These tests need forks in every state, also in those that last only for a moment. */
  const setFork = (name: string, fields: Partial<BucketFork> = {}) => {
    const fork = { id: '03', bucket: 'data', prefix: 'train/', atMs: 1, isReadOnly: true, ...fields };
    return changeBucket(context.kv, name, (bucket) => ({ ...bucket, fork }));
  };
  for (const name of ['data', 'train-v3']) await store.createBucket(name);
  await setFork('train-v3');
  return Object.assign(sandbox, {
    setFork,
    commit: (...args: string[]) => runCommand(['checkpoint', 'commit', step, '--step', '1', ...args], environment()),
    text: (...args: string[]) => runWithText(args, environment()),
  });
}

const allow = (Action: string | string[], ...names: string[]) => ({
  Effect: 'Allow',
  Action,
  Resource: names.map((name) => `arn:aws:s3:::${name}`),
});
const ownRun = [allow('s3:*', 'bucket/home/*'), allow('s3:ListBucket', 'bucket')];

test('the commands show the data and the notes, also in a copy, and notice a fork that is gone', async () => {
  await using sandbox = await start();
  const notes = { loss: '1.930', why: 'a=b, "c" <b>ü</b> & d+e' };
  const flags = Object.entries(notes).flatMap(([name, text]) => ['--note', `${name}=${text}`]);
  const expected = { data: [{ url: 's3://train-v3', forkId: '03', state: 'present' }], notes };
  const twice = ['--data', 's3://train-v3/train/', '--data', 's3://train-v3'];
  expect((await sandbox.commit(...twice, ...flags)).last).toMatchObject({ ...expected, isWritten: true });
  expect((await sandbox.commit(...twice, ...flags)).last).toMatchObject({ ...expected, isWritten: false });
  expect((await sandbox.text('checkpoint', 'ls', run)).out).toContain(
    's3://train-v3  loss=1.930 why="a=b, \\"c\\" <b>ü</b> & d+e"',
  );
  await sandbox.run('sync', run, sandbox.path('copy/'));
  await sandbox.run('sync', sandbox.path('copy/'), 's3://data/copy/');
  for (const each of [run, 's3://data/copy/'])
    expect((await sandbox.run('checkpoint', 'latest', each, '--json')).last).toMatchObject(expected);
  expect((await sandbox.run('wait', step)).code).toBe(0);

  const { store } = sandbox.api.storage;
  const remove = () =>
    sandbox.setFork('train-v3', { isReadOnly: undefined }).then(() => store.deleteBucket('train-v3'));
  for (const [state, text, act] of [
    ['replaced', 'another bucket has its name', () => sandbox.setFork('train-v3', { id: '04' })],
    ['missing', 'was removed', remove],
  ] as const) {
    await act();
    expect((await sandbox.text('checkpoint', 'ls', run)).out).toContain(`s3://train-v3 (${state})`);
    const err = expect.stringContaining(text);
    expect(await sandbox.text('checkpoint', 'latest', run)).toEqual({ code: 0, out: `${step}\n`, err });
    expect(await sandbox.run('wait', step)).toMatchObject({ code: 2, err });
  }
});

test('a commit refuses data that can change, and bad notes', async () => {
  await using sandbox = await start();
  const refusal = async (...args: string[]) => {
    const { code, err } = await sandbox.commit(...args);
    expect(code, err).toBe(2);
    return err;
  };
  expect(await refusal('--data', 's3://data/train/')).toContain('bucket fork s3://data/train/ NAME --read-only');
  for (const url of ['s3://absent', '/mnt/data', 'hf://team/model', 'hf://team/model/file@main', 's3://'])
    expect(await refusal('--data', url), url).toMatch(/copyset bucket fork .* --read-only/);
  expect(await refusal('--data', 's3://train-v3/train/cats/')).toContain('only a part');
  expect(await refusal('--data', '')).toContain('--data');
  expect(await refusal(...'123456789'.split('').flatMap(() => ['--data', 's3://train-v3']))).toContain('at most 8');
  await sandbox.setFork('train-v3', { atMs: undefined });
  expect(await refusal('--data', 's3://train-v3')).toContain('still being filled');
  await sandbox.setFork('train-v3', { isReadOnly: undefined });
  expect(await refusal('--data', 's3://train-v3')).toContain('bucket fork s3://train-v3/ NAME --read-only');

  expect(await refusal('--note', 'loss')).toContain('NAME=TEXT');
  expect(await refusal('--note', 'a=1', '--note', 'a=2')).toContain('twice');
  expect(await refusal('--note', '__proto__=1')).toContain('must begin with a letter');
  expect(await refusal('--note', 'a=\u001b[2J')).toContain('without control characters');
  expect(await refusal('--note', 'a=1\nb=2')).toContain('--note');
  expect(await refusal('--note', `a=${'ü'.repeat(1024)}`)).toContain('2049 bytes');
  for (const query of ['data=1', 'data=%5B1%5D', 'data=%7B', 'notes=%5B%5D', 'notes=null'])
    expect((await sandbox.api.post(`/bucket?copyset-commit=&${query}&prefix=home%2Frun%2Fa&step=1`)).text).toMatch(
      /(data|Notes) must be/,
    );
  expect(await sandbox.api.keys()).toEqual(['home/run/step-1/weights']);
  expect((await sandbox.commit('--note', `a=${'ü'.repeat(1023)}`)).code).toBe(0);
});

test('a commit names only a tagged revision, which no prune, squash or plain hub rm deletes', async () => {
  await using sandbox = await start();
  const hub = Uploader.of(sandbox.api);
  await hub.create({ private: true });
  const first = (await hub.commit([lines.file('a', '1')])).body.commitOid;
  const naming = (revision: string) => sandbox.commit('--data', `hf://team/model@${revision}`);
  const advice = `hf repos tag create team/model TAG --repo-type model --revision ${first}`;
  for (const revision of ['main', first])
    expect(await naming(revision)).toMatchObject({ code: 2, err: expect.stringContaining(advice) });
  await hub.send('POST', 'tag/main', { tag: 'v1' });
  for (const revision of ['main', 'refs/heads/main']) expect((await naming(revision)).err).toContain('is a branch');
  const data = [{ url: `hf://team/model@${first}`, hub: 'bucket', state: 'present' }];
  expect((await naming('v1')).last).toMatchObject({ data });
  await hub.commit([lines.file('a', '2')]);
  expect((await naming(first.slice(0, 8))).last).toMatchObject({ data, isWritten: false });
  for (const revision of ['v9', 'f'.repeat(40)])
    expect((await naming(revision)).err).toContain('copyset hub ls team/model');

  const clean = (...args: string[]) => sandbox.run('hub', ...args, 'team/model', '--bucket', 'bucket', '--yes');
  expect((await hub.send('POST', 'super-squash/main', {})).status).toBe(200);
  expect((await clean('prune', '--keep', '0')).code).toBe(0);
  expect(await clean('rm')).toMatchObject({ code: 2, err: expect.stringMatching(/may name: v1\..*--force/) });
  expect((await sandbox.run('wait', step)).code).toBe(0);
  expect((await hub.read(first))?.files).toEqual({ a: '1' });

  expect((await clean('rm', '--force')).code).toBe(0);
  const latest = () => sandbox.run('checkpoint', 'latest', run, '--json');
  expect((await latest()).last).toMatchObject({ data: [{ state: 'missing' }] });
  const document = { bucket: 'bucket', key: 'private/models/team/model/.hub/repository.json' };
  await sandbox.client.put(document, Buffer.from('damaged'));
  expect(await latest()).toMatchObject({ code: 0, last: { data: [{ state: 'unknown' }] } });
  expect((await clean('rm')).code).toBe(0);
});

test('a denial in the bucket policy keeps the commit of a checkpoint from every request of the Hub API', async () => {
  await using sandbox = await start();
  const hub = Uploader.of(sandbox.api);
  await hub.create({ private: true });
  const first = (await hub.commit([lines.file('a', '1')])).body.commitOid;
  await hub.send('POST', 'tag/main', { tag: 'v1' });
  await sandbox.commit('--data', 'hf://models/team/model@v1');
  const denial = { ...allow('s3:DeleteObject', `bucket/*${first}*`), Effect: 'Deny', Principal: '*' };
  await sandbox.api.storage.store.changeBucket('bucket', { policy: JSON.stringify({ Statement: [denial] }) });
  await hub.commit([lines.file('a', '2')]);
  expect((await hub.send('POST', 'prune', { keep: 0 })).body).toMatchObject({ removed: [{ title: 'Initial commit' }] });

  expect((await hub.send('DELETE', 'tag/v1')).status).toBe(200);
  for (const [method, path, body] of [
    ['DELETE', '/api/repos/delete', { organization: 'team', name: 'model' }],
    ['POST', '/api/repos/move', { fromRepo: 'team/model', toRepo: 'team/new' }],
    ['PUT', 'settings', { private: false }],
    ['POST', 'prune', { keep: 0 }],
    ['POST', 'super-squash/main', {}],
  ] as const)
    expect(await hub.send(method, path, body), path).toMatchObject({
      status: 403,
      body: { error: expect.stringMatching(`needs s3:DeleteObject for .*${first}`) },
    });
  expect((await sandbox.run('wait', step)).code).toBe(0);
  expect((await hub.read(first))?.files).toEqual({ a: '1' });
});

test('a fork that is being restored is not present, and no wait or commit accepts it', async () => {
  await using sandbox = await start();
  await sandbox.commit('--data', 's3://train-v3');
  const restore = { url: '/backup', snapshot: '0a', bucket: 'train-v3', prefix: '' };
  await changeBucket(sandbox.api.storage.context.kv, 'train-v3', (bucket) => ({ ...bucket, restore }));
  const { last } = await sandbox.run('checkpoint', 'latest', run, '--json');
  expect(last).toMatchObject({ data: [{ state: 'incomplete' }] });
  expect((await sandbox.run('wait', step, '--timeout', '1s')).code).toBe(3);
  expect((await sandbox.commit('--data', 's3://train-v3')).err).toContain('still being filled');
});

test('a partial fork answers no question about its checkpoints', async () => {
  await using sandbox = await start();
  await sandbox.setFork('data', { atMs: undefined });
  for (const line of [
    'checkpoint latest s3://data/run/',
    'checkpoint ls s3://data/run/',
    'wait s3://data/run/1/ --timeout 1s',
    'checkpoint commit s3://data/run/1/ --step 1',
  ])
    expect
      .soft(await sandbox.run(...line.split(' ')), line)
      .toMatchObject({ code: 3, err: expect.stringContaining('a fork that is being filled') });
});

test('a key for only the folder of a fork cannot name it, because it could not wait for it', async () => {
  await using sandbox = await start();
  await sandbox.usePolicy([...ownRun, allow(['s3:ListBucket', 's3:GetObject'], 'train-v3', 'train-v3/train/*')]);
  expect((await sandbox.commit('--data', 's3://train-v3/train/')).err).toContain('for the whole bucket');
  await sandbox.usePolicy([...ownRun, allow(['s3:ListBucket', 's3:GetObject'], 'train-v3', 'train-v3/*')]);
  expect((await sandbox.commit('--data', 's3://train-v3/train/')).code).toBe(0);
  expect((await sandbox.run('wait', step)).code).toBe(0);
});

test('a key learns nothing of data that it may not read, and cannot name it', async () => {
  await using sandbox = await start();
  const hub = Uploader.of(sandbox.api);
  await hub.create({ private: true });
  await hub.send('POST', 'tag/main', { tag: 'v1' });
  await sandbox.commit('--data', 's3://train-v3', '--data', 'hf://team/model@v1');
  const states = async () => {
    const { data } = (await sandbox.run('checkpoint', 'latest', run, '--json')).last;
    return (data as { state: string }[]).map(({ state }) => state);
  };
  /** Returns the different refusals, without the names. */
  const refusals = async (form: string, ...names: string[]) => {
    const texts = new Set<string>();
    for (const name of names)
      texts.add((await sandbox.commit('--data', form.replace('NAME', name))).err.replaceAll(name, 'NAME'));
    return [...texts].map((text) => text.replace(/request id \w+/gi, ''));
  };
  const denied = [expect.stringContaining('only if the access key has')];

  await sandbox.usePolicy([...ownRun, allow('s3:ListBucket', '*')]);
  expect(await refusals('s3://NAME', 'train-v3', 'absent')).toEqual(denied);
  expect(await refusals('hf://team/NAME@main', 'model', 'absent')).toEqual(denied);
  expect(await states()).toEqual(['unknown', 'unknown']);
  expect(await sandbox.run('wait', step)).toMatchObject({ code: 2, err: expect.stringContaining('this access key') });

  const { store } = sandbox.api.storage;
  const grant = allow(['s3:ListBucket', 's3:GetObject'], 'train-v3', 'train-v3/*');
  await store.changeBucket('train-v3', { policy: JSON.stringify({ Statement: [{ ...grant, Principal: '*' }] }) });
  expect(await states()).toEqual(['present', 'unknown']);
  const denial = { ...grant, Effect: 'Deny', Principal: '*' };
  await store.changeBucket('train-v3', { policy: JSON.stringify({ Statement: [denial] }) });
  await sandbox.usePolicy([...ownRun, grant, allow('s3:GetObject', 'bucket/models/*')]);
  expect(await refusals('s3://NAME', 'train-v3')).toEqual(denied);
  // To a key for public repositories, the private one does not exist.
  expect(await refusals('hf://team/NAME@main', 'model', 'absent')).toEqual([expect.stringContaining('no revision')]);
  expect(await sandbox.api.keys()).not.toContain(commitKey('home/run/', 1));
});
