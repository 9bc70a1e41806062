import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { findRuns } from '../../../src/features/checkpoints/find-runs.ts';
import { changeBucket, findBucket } from '../../../src/store/catalog/buckets.ts';
import { runCommand, runWithText } from '../../support/run-command.ts';
import { startTestS3Api, type TestS3Api } from '../../support/s3-api.ts';

let api: TestS3Api;

beforeEach(async () => {
  api = await startTestS3Api();
});

afterEach(() => api.server.abort());

const environment = () => ({ AWS_ENDPOINT_URL: `http://127.0.0.1:${api.server.address.port}` });
const run = (line: string) => runCommand(line.split(' '), environment());
const latest = (folder: string) => runWithText(['checkpoint', 'latest', `s3://bucket/${folder}`], environment(), false);
const ruleLine = 'checkpoint rule s3://bucket/*/step-{step}/ --last-file done --keep 1';
const rulesTarget = '/bucket?copyset-checkpoint-rules';
const putRule = (rule: object) => api.put(rulesTarget, JSON.stringify(rule));

/** Each object gets a millisecond of its own. */
async function write(...keys: string[]) {
  for (const key of keys) {
    await api.put(`/bucket/${key}`, 'data');
    const writtenAtMs = systemClock.wallMs();
    await vi.waitUntil(() => systemClock.wallMs() > writtenAtMs + 1, { interval: 1, timeout: 30_000 });
  }
}

const save = (...steps: number[]) => write(...steps.flatMap((step) => [`a/step-${step}/shard`, `a/step-${step}/done`]));

async function list(prefix = '') {
  const { lines } = await run(`checkpoint ls s3://bucket/${prefix}`);
  return lines.map(({ step, state, keptBecause = 'due' }) => [step, state, keptBecause].join(' '));
}

test('a rule shows what it would delete, is stored only with --yes, and is removed with --off', async () => {
  await save(900, 1000);
  const expiry = '<ID>old</ID><Prefix>a/</Prefix><Status>Enabled</Status><Expiration><Days>9</Days></Expiration>';
  await api.put('/bucket?lifecycle', `<LifecycleConfiguration><Rule>${expiry}</Rule></LifecycleConfiguration>`);
  const preview = await run(ruleLine);
  expect(preview.lines).toMatchObject([
    { url: 's3://bucket/a/step-900/', step: 900, state: 'complete', bytes: 8, durableIn: [], isDue: true },
    { step: 1000, isDue: false },
  ]);
  expect(preview.err).toMatch(/lifecycle rule old can expire.*Nothing was changed/s);
  expect(await list()).toEqual([]);
  await run(`${ruleLine} --yes`);
  expect((await run('checkpoint ls s3://bucket')).lines).toEqual(preview.lines);
  expect((await run('checkpoint rule s3://bucket')).lines).toMatchObject([{ pattern: '*/step-{step}/', keep: 1 }]);
  expect((await run('checkpoint rule s3://bucket/*/step-{step} --off')).code).toBe(2);
  expect((await run('checkpoint rule s3://bucket/*/step-{step}/ --off')).code).toBe(0);
  expect(await list()).toEqual([]);
});

test('latest lets a job start from scratch only if a rule matches and no checkpoint has a last file', async () => {
  expect(await latest('a')).toMatchObject({ code: 2, err: expect.stringContaining('No checkpoint rule') });
  await run(`${ruleLine} --yes`);
  await write('a/step-5/shard');
  expect(await latest('a')).toMatchObject({ code: 4, out: '' });
  await write('a/step-5/done', 'a/step-9/shard');
  expect(await latest('a/')).toMatchObject({ code: 0, out: 's3://bucket/a/step-5/\n' });
  await write('a/step-5/shard');
  expect(await latest('a')).toMatchObject({ code: 3, out: '', err: expect.stringContaining('is changed') });
  await save(9, 7);
  expect(await latest('a')).toMatchObject({ code: 3, out: '', err: expect.stringContaining('rollback') });
});

test('latest and wait distrust a much smaller checkpoint until it is accepted', async () => {
  await run(`${ruleLine} --yes`);
  for (const step of [1, 2, 3, 4, 5]) {
    await api.put(`/bucket/a/step-${step}/shard`, 'x'.repeat(step < 5 ? 20_000 : 5000));
    await write(`a/step-${step}/done`);
  }
  const accept = 'checkpoint accept s3://bucket/a/step-5/';
  const err = expect.stringContaining(accept);
  expect(await latest('a')).toMatchObject({ code: 0, out: 's3://bucket/a/step-4/\n', err });
  expect((await run('wait s3://bucket/a/step-4/')).code).toBe(0);
  expect(await run('wait s3://bucket/a/step-5/')).toMatchObject({ code: 0, err });
  await write('a/step-6/done');
  expect(await run('wait s3://bucket/a/step-6/')).toMatchObject({
    lines: [],
    err: expect.stringContaining('undersized'),
  });
  await run('rm -r s3://bucket/a/step-6/ --yes');
  await run(`${accept} --yes`);
  expect(await latest('a')).toMatchObject({ out: 's3://bucket/a/step-5/\n', err: '' });
});

test('wait ends when a folder is complete, and fails at once without a rule or enough sites', async () => {
  const line = 'wait s3://bucket/a/step-1/';
  expect(await run(line)).toMatchObject({ code: 2, err: expect.stringContaining('No checkpoint rule') });
  await run(`${ruleLine} --yes`);
  expect((await run(`${line} --sites 2`)).err).toContain('is not replicated');
  await write('a/step-1/shard');
  const requests = api.records.length;
  const waiting = run(line);
  await api.recorded(requests + 2);
  await write('a/step-1/done');
  expect(await waiting).toMatchObject({ code: 0, last: { bytes: 8 }, err: expect.stringContaining('lacks its last') });
});

test('tags, legal holds, delete markers and open uploads count', async () => {
  const { store } = api.storage;
  await store.changeBucket('bucket', { versioning: 'enabled', objectLock: {} });
  await run(`${ruleLine} --yes`);
  await save(1, 2, 3);
  await store.changeObject('bucket', 'a/step-1/done', { tags: { 'copyset-keep': '' } });
  await store.changeObject('bucket', 'a/step-2/shard', { lock: { hasLegalHold: true } });
  await api.delete('/bucket/a/step-3/done');
  await save(4, 5);
  await api.post('/bucket/a/step-5/shard?uploads');
  const kept = ['1 complete tag', '2 complete locked'];
  expect(await list()).toEqual([...kept, '3 incomplete due', '4 complete newest', '5 changed newest']);
  expect(await list('a/step-3')).toEqual(['3 incomplete due']);
});

test('a checkpoint stays if it contains one of another rule', async () => {
  await run(`${ruleLine} --yes`);
  await putRule({ pattern: '*/*/best-{step}.pt' });
  await write('a/step-1/best-7.pt');
  await save(1, 2, 3);
  expect(await list()).toEqual(['1 complete other-rule', '2 complete due', '3 complete newest', '7 complete no-keep']);
});

test('a search for runs continues after any of them, and a listing has all pages', async () => {
  for (const pattern of ['{step}.pt', '*/{step}.pt', 'a/*/{step}.pt']) await putRule({ pattern });
  const folders = ['', 'a-b/', 'a/', 'a/x/', 'a/y/', 'b/'];
  for (const folder of folders) await api.put(`/bucket/${folder}1.pt`, '');
  const { kv, clock } = api.storage.context;
  const { record } = await findBucket(kv, 'bucket');
  for (const [index, after] of folders.entries())
    expect(await Array.fromAsync(findRuns(kv, record, { after, clock }))).toEqual(folders.slice(index + 1));
  for (let index = 0; index < 101; index++) await api.put(`/bucket/a/z${index}/1.pt`, '');
  expect(await list()).toHaveLength(107);
  expect(await list('a/z')).toHaveLength(101);
});

test('malformed rules are refused', async () => {
  const mistakes = [
    { keep: 0 },
    { keep: '3' },
    { evry: 5 },
    { graceMs: -1 },
    { lastFile: 'a' },
    { pattern: '{step}/' },
  ];
  for (const mistake of mistakes) expect((await putRule({ pattern: '{step}', ...mistake })).status).toBe(400);
  expect((await api.put(rulesTarget, '{')).status).toBe(400);
  expect((await api.get(rulesTarget)).text).toBe('{"rules":[]}');
});

test('a key that may list one prefix can neither list another nor try out a rule', async () => {
  const Condition = { StringLike: { 's3:prefix': 'a/*' } };
  const key = await api.createKey('ann', [{ Effect: 'Allow', Action: 's3:ListBucket', Resource: '*', Condition }]);
  const statusOf = async (query: string) =>
    (await api.ask({ method: 'GET', target: `/bucket?copyset-checkpoints&${query}`, key })).status;
  expect(await Promise.all(['prefix=a%2F', 'prefix=b', 'prefix=a%2F&rule=x'].map(statusOf))).toEqual([200, 403, 403]);
});

test('removing a rule needs --force if another rule could then delete its checkpoints', async () => {
  await save(1, 2);
  for (const pattern of ['a/step-{step}/', 'a/best-{step}/', 'a/b/step-{step}/'])
    await putRule({ pattern, lastFile: 'done' });
  await run(`${ruleLine} --yes`);
  const line = 'checkpoint rule s3://bucket/a/step-{step}/ --off --yes';
  expect((await run(line)).err).toMatch(/\*\/step-\{step\}\/.*--force/);
  expect(await list()).toEqual(['1 complete no-keep', '2 complete no-keep']);
  for (const unrelated of ['a/best-{step}/', 'a/b/step-{step}/'])
    expect((await run(`checkpoint rule s3://bucket/${unrelated} --off`)).code).toBe(0);
  await run(`${line} --force`);
  expect(await list()).toEqual(['1 complete due', '2 complete newest']);
});

test.each(['--every 10', '--sites 3', '--grace 2h'])('a rule loses its %s only with --force', async (option) => {
  const rules = async () => (await api.get(rulesTarget)).text;
  for (const _ of ['new', 'repeated']) expect((await run(`${ruleLine} ${option} --yes`)).code).toBe(0);
  const before = await rules();
  expect((await run(`${ruleLine} --yes`)).err).toContain('--force');
  expect(await rules()).toBe(before);
  await run(`${ruleLine} --yes --force`);
  expect(await rules()).not.toBe(before);
});

test('a pattern that lacks its final slash gets a warning', async () => {
  await save(1);
  expect((await run('checkpoint rule s3://bucket/*/step-{step} --yes')).err).toContain('matches nothing');
});

test('wait does not hang on a folder that lacks its final slash', async () => {
  await run(`${ruleLine} --yes`);
  await save(1);
  expect((await run('wait s3://bucket/a/step-1 --sites 1')).err).toContain('s3://bucket/a/step-1/');
});

test('a tag still keeps its checkpoint after the rule has got another last file', async () => {
  await write('a/step-1/.metadata');
  await api.storage.store.changeObject('bucket', 'a/step-1/.metadata', { tags: { 'copyset-keep': '' } });
  await run(`${ruleLine} --yes`);
  await save(2);
  expect(await list()).toEqual(['1 incomplete tag', '2 complete newest']);
});

test('wait follows the rule of a checkpoint that is one object', async () => {
  await putRule({ pattern: 'a/{step}.ckpt' });
  await write('a/1.ckpt', 'b/1.ckpt');
  expect((await run('wait s3://bucket/a/1.ckpt')).code).toBe(0);
  expect((await run('wait s3://bucket/b/1.ckpt')).err).toContain('is not replicated');
});

test('wait does not trust a last file during a restore', async () => {
  await run(`${ruleLine} --yes`);
  await write('a/step-1/done');
  const restore = { snapshot: 'monday', bucket: 'bucket', prefix: 'a/' };
  await changeBucket(api.storage.context.kv, 'bucket', (bucket) => ({ ...bucket, restore }), {});
  expect((await run('wait s3://bucket/a/step-1/')).err).toContain('has not ended');
});

test('a page ends even among folders that contain no runs', async () => {
  await putRule({ pattern: '*/*/{step}' });
  await Promise.all(Array.from({ length: 101 }, (_, index) => api.put(`/bucket/${index}/file`, '')));
  await write('z/run/1');
  expect((await api.storage.store.listCheckpoints('bucket', { prefix: '' })).checkpoints).toEqual([]);
  expect(await list()).toEqual(['1 complete no-keep']);
});
