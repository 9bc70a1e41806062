import { afterEach, beforeEach, expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { CopysetError } from '../../../src/base/errors.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { dayMs } from '../../../src/base/units.ts';
import { withCommit } from '../../../src/store/kv/kv.ts';
import { MemoryKv } from '../../../src/store/kv/memory/memory-kv.ts';
import { putVersions } from '../../support/many-records.ts';
import { runWithText } from '../../support/run-command.ts';
import { startTestS3Api, type TestS3Api } from '../../support/s3-api.ts';

let api: TestS3Api;
let environment: Record<string, string>;
/** Runs once, just before the commit that writes this key. */
let race: { key: string; act: () => Promise<unknown> } | undefined;

beforeEach(async () => {
  const plain = new MemoryKv({ random: systemRandom });
  const kv = withCommit(plain, async (commit) => {
    const next = race;
    if (next !== undefined && commit.put?.some(({ key }) => Buffer.from(key).includes(next.key))) {
      race = undefined;
      await next.act();
    }
    return plain.commit(commit);
  });
  api = await startTestS3Api({ kv });
  environment = { AWS_ENDPOINT_URL: `http://127.0.0.1:${api.server.address.port}` };
  for (const put of [{ pattern: '*/{step}/', lastFile: 'done' }, { pattern: '*/{step}.pt' }])
    await api.storage.store.changeBucket('bucket', { checkpointRules: { put: { ...put, keep: 1 } } });
});

afterEach(() => api.server.abort());

const run = (line: string, answer?: () => Promise<string>) =>
  runWithText(['checkpoint', ...line.split(' ')], environment, answer !== undefined, answer);
const accept = (rest: string) => run(`accept s3://bucket/a/${rest} --yes`);
const save = (...steps: number[]) => write(...steps.flatMap((step) => [`${step}/shard`, `${step}/done`]));
const healthy = ['1 complete due', '2 complete due', '3 complete newest'];

/** Each object gets a millisecond of its own. */
async function write(...names: string[]) {
  for (const name of names) {
    await api.put(`/bucket/a/${name}`, 'data');
    for (const atMs = systemClock.wallMs(); systemClock.wallMs() <= atMs + 1; ) await systemClock.sleep(1);
  }
}

const listed = async () => (await api.storage.store.listCheckpoints('bucket', { prefix: '' })).checkpoints;
const states = async () => (await listed()).map(({ state }) => state);
const list = async () =>
  (await listed()).map(({ step, state, keptBecause = 'due' }) => `${step} ${state} ${keptBecause}`);

async function useKeyWith(Action: string[]) {
  const key = await api.createKey('ann', [
    { Effect: 'Allow', Action: 's3:ListBucket', Resource: '*', Condition: { StringLike: { 's3:prefix': 'a/*' } } },
    { Effect: 'Allow', Action, Resource: 'arn:aws:s3:::bucket/a/*' },
  ]);
  Object.assign(environment, { AWS_ACCESS_KEY_ID: key.accessKeyId, AWS_SECRET_ACCESS_KEY: key.secretAccessKey });
}

test('an old step is accepted without a conflict, with a narrow key, and only after the preview', async () => {
  await useKeyWith(['s3:GetObject', 's3:PutObject']);
  await save(1, 2, 3);
  await write('1/eval.json');
  const before = await listed();
  expect(await run('accept s3://bucket/a/1', async () => 'no')).toMatchObject({
    code: 3,
    out: expect.stringContaining('eval.json'),
  });
  expect((await run('accept s3://bucket/a')).err).toContain('Nothing was changed');
  expect(await listed()).toEqual(before);
  expect((await accept('1')).code).toBe(0);
  expect(await list()).toEqual(healthy);
});

test.each(['123', '132', '213', '231', '312', '321'])('evaluated steps are accepted in the order %s', async (order) => {
  await save(1, 2, 3);
  await write('3/eval', '1/eval', '2/eval');
  const expected = await states();
  for (const step of order) {
    expect(await accept(step)).toMatchObject({ code: 0 });
    expected[Number(step) - 1] = 'complete';
    expect(await states()).toEqual(expected);
  }
  expect(await list()).toEqual(healthy);
});

test('the changed checkpoints of a copied run are accepted only with --force', async () => {
  await write('3/done', '2/shard', '2/done', '1/done', '3/shard', '1/shard');
  expect(await accept('')).toMatchObject({ code: 3, err: expect.stringContaining('accept s3://bucket/a/ --force') });
  expect(await states()).toEqual(['changed', 'complete', 'changed']);
  expect((await accept(' --force')).code).toBe(0);
  expect(await list()).toEqual(healthy);
});

test.each(['1', '2', '3'])('accepting step %s hides a rollback only with --force', async (step) => {
  await save(1, 3, 2);
  await write(`${step}/eval`);
  const before = await listed();
  expect(await accept(step)).toMatchObject({ code: 3, err: expect.stringContaining('rollback') });
  expect(await listed()).toEqual(before);
  await accept(`${step} --force`);
  expect(await list()).toEqual(healthy);
});

test('the first save after a rollback counts before it has finished', async () => {
  await save(1, 3);
  await write('1/eval', '2/shard');
  expect(await accept('1')).toMatchObject({ code: 3, err: expect.stringContaining('rollback') });
});

test('a rewritten object keeps its content, headers, tags, encryption, lock and ACL', async () => {
  await api.storage.store.changeBucket('bucket', { versioning: 'enabled', objectLock: {} });
  await api.put('/bucket/source', 'data');
  await api.put('/bucket/a/2.pt', '', [
    ['x-amz-copy-source', 'bucket/source'],
    ['x-amz-metadata-directive', 'REPLACE'],
    ['content-type', 'a/b'],
    ['x-amz-meta-loss', '3'],
    ['x-amz-acl', 'public-read'],
    ['x-amz-server-side-encryption', 'aws:kms'],
    ['x-amz-server-side-encryption-aws-kms-key-id', 'named'],
    ['x-amz-object-lock-legal-hold', 'ON'],
    ['x-amz-object-lock-mode', 'GOVERNANCE'],
    ['x-amz-object-lock-retain-until-date', new Date(systemClock.wallMs() + dayMs).toISOString()],
  ]);
  await run('keep s3://bucket/a/2.pt');
  await write('1.pt');
  const read = async () => {
    const { etag, headers, tags, encryption, lock, acl } = await api.storage.store.head('bucket', 'a/2.pt');
    return { etag, headers, tags, encryption, lock, acl, text: (await api.get('/bucket/a/2.pt')).text };
  };
  const before = await read();
  expect(await accept('')).toMatchObject({ code: 0 });
  expect(await list()).toEqual(['1 complete due', '2 complete tag']);
  expect(await read()).toEqual(before);
});

test('nothing is written if the key may not copy one of the last files', async () => {
  await save(1, 2, 3);
  await write('1/eval');
  await run('keep s3://bucket/a/2');
  await useKeyWith(['s3:GetObject', 's3:PutObject']);
  const before = await listed();
  expect((await accept('1')).err).toContain('tags');
  expect(await listed()).toEqual(before);
});

test('a date in the future is not passed on', async () => {
  await write('1/done', '1/eval');
  await putVersions(api.storage.kv, 'bucket', ['a/2/done'], { modifiedAtMs: systemClock.wallMs() + dayMs });
  expect((await accept('1')).err).toContain('a clock was ahead');
  expect(await states()).toEqual(['changed', 'undersized']);
});

test('a step that is saved meanwhile stays the latest', async () => {
  await save(1, 2);
  await write('1/eval');
  race = { key: 'a/1/done', act: () => save(3) };
  expect((await accept('1')).code).toBe(0);
  expect(await list()).toEqual(healthy);
});

test('a rollback that happens meanwhile stays visible', async () => {
  await save(1, 3);
  await write('1/eval');
  race = { key: 'a/1/done', act: () => save(2) };
  expect((await accept('1')).err).toContain('meanwhile');
  expect((await run('latest s3://bucket/a/')).code).toBe(3);
});

test('a shard that is overwritten at the last moment is not accepted', async () => {
  await save(1, 2);
  await write('1/eval');
  const act = async () => {
    await write('2/shard');
    // The copy starts over after this, so it is dated after the shard.
    await api.storage.store.changeObject('bucket', 'a/2/done', { tags: { any: '' } });
  };
  race = { key: 'a/2/done', act };
  expect((await accept('1')).err).toContain('meanwhile');
  expect(await states()).toEqual(['complete', 'changed']);
});

test('a checkpoint that changes while the question is open is not accepted', async () => {
  await write('1/done', '1/eval');
  expect((await run('accept s3://bucket/a/1/', () => write('1/shard').then(() => 'yes'))).code).toBe(3);
  expect(await states()).toEqual(['changed']);
});

test('the same command finishes after an interruption', async () => {
  await save(1, 2, 3);
  await write('1/eval');
  race = { key: 'a/3/done', act: () => Promise.reject(new CopysetError('access.denied', 'interrupted')) };
  expect((await accept('1')).err).toContain('run this command again');
  expect(await list()).toEqual([1, 2, 3].map((step) => `${step} complete conflict`));
  expect((await accept('1')).code).toBe(0);
  expect(await list()).toEqual(healthy);
});

test('keep leaves the state and other tags as they are, and --off removes the tag from every file', async () => {
  const { store } = api.storage;
  await useKeyWith(['s3:GetObjectTagging', 's3:PutObjectTagging']);
  await write('1/done', '1/eval');
  await store.changeObject('bucket', 'a/1/done', { tags: { loss: '3' } });
  await run('keep s3://bucket/a/1');
  expect(await list()).toEqual(['1 changed tag']);
  await store.changeObject('bucket', 'a/1/eval', { tags: { 'copyset-keep': '' } });
  await run('keep s3://bucket/a/1/ --off');
  expect(await list()).toEqual(['1 changed newest']);
  expect((await store.head('bucket', 'a/1/done')).tags).toEqual({ loss: '3' });
  for (const verb of ['keep', 'accept']) expect((await run(`${verb} s3://bucket/a/7/`)).err).toContain('no rule finds');
});

test('a size is accepted only for the checkpoint that is named', async () => {
  await api.put('/bucket/a/1/shard', new Uint8Array(10_000));
  await write('1/done', '2/done', '2/shard');
  expect(await accept(' --force')).toMatchObject({ code: 3, err: expect.stringContaining('undersized') });
  expect(await states()).toEqual(['complete', 'undersized']);
  await accept('2');
  expect(await states()).toEqual(['complete', 'complete']);
});

test('a later checkpoint that no rule recognizes is not hidden', async () => {
  await save(1, 2);
  await write('step-2-v1/done', '1/eval');
  expect(await accept('1')).toMatchObject({ code: 3, err: expect.stringContaining('step-2-v1') });
  expect((await run('latest s3://bucket/a/')).code).toBe(3);
});
