import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { commitKey } from '../../../src/contracts/checkpoints/commit-keys.ts';
import { parsePattern } from '../../../src/contracts/checkpoints/pattern.ts';
import { findRuns } from '../../../src/features/checkpoints/find-runs.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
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
const ruleLine = 'checkpoint rule s3://bucket/*/ --keep 2';
const rulesTarget = '/bucket?copyset-checkpoint-rules';
const putRule = (rule: object) => api.put(rulesTarget, JSON.stringify(rule));
const eachLine = 'checkpoint commit s3://bucket/a/ --each step-{step}/ --last-file done';

/** Each object gets a millisecond of its own. */
async function write(keys: readonly string[], content = 'data') {
  for (const key of keys) {
    expect((await api.put(`/bucket/${key.replaceAll('=', '%3D')}`, content)).status).toBe(200);
    const writtenAtMs = systemClock.wallMs();
    await vi.waitUntil(() => systemClock.wallMs() > writtenAtMs + 1, { interval: 1, timeout: 30_000 });
  }
}

const filesOf = (...steps: number[]) => steps.flatMap((step) => [`a/step-${step}/shard`, `a/step-${step}/done`]);

async function save(...steps: number[]) {
  for (const step of steps) {
    await write(filesOf(step));
    expect(await run(`checkpoint commit s3://bucket/a/step-${step} --step ${step}`)).toMatchObject({ code: 0 });
  }
}

async function list(prefix = '') {
  const { lines } = await run(`checkpoint ls s3://bucket/${prefix}`);
  const checkpoints = lines.filter(({ step }) => step !== undefined).reverse();
  return checkpoints.map(({ step, state, keptBecause = 'due' }) => [step, state, keptBecause].join(' '));
}

/** Runs the first command in the text that has this word. */
function paste(text: string, word: string) {
  const line = [...text.matchAll(/copyset ([^`#\n]*)/g)].find(([command]) => command.includes(word))?.[1];
  return run(line?.trim() ?? expect.unreachable(text));
}

test('a rule shows what it would delete, is stored only with --yes, and is removed with --off', async () => {
  await save(900, 1000, 1100);
  const preview = await run(ruleLine);
  expect(preview.lines).toMatchObject([
    { step: 1100, isDue: false },
    { step: 1000, isDue: false },
    { url: 's3://bucket/a/step-900/', step: 900, state: 'intact', bytes: 8, durableIn: [], isDue: true },
    { url: 's3://bucket/a/', keep: 2 },
  ]);
  expect(preview.err).toContain('Nothing was changed');
  expect(await list()).toContain('900 intact no-keep');
  await run(`${ruleLine} --yes`);
  expect((await run('checkpoint ls s3://bucket')).lines).toEqual(preview.lines);
  expect((await run('checkpoint rule s3://bucket')).lines).toMatchObject([{ pattern: '*/', keep: 2 }]);
  expect((await run('checkpoint rule s3://bucket/b/ --off')).code).toBe(2);
  expect((await run('checkpoint rule s3://bucket/* --off')).code).toBe(0);
  expect(await list()).toContain('900 intact no-keep');
});

test('latest has its exit codes, and its advice to roll back works', async () => {
  expect(await latest('a')).toMatchObject({ code: 4, out: '' });
  await write(filesOf(1));
  expect(await latest('a')).toMatchObject({ code: 3, out: '', err: expect.stringContaining('no commit') });
  await save(1, 2, 3);
  expect(await latest('a/')).toEqual({ code: 0, out: 's3://bucket/a/step-3/\n', err: '' });
  await write(['a/step-3/shard'], 'more');
  expect(await latest('a')).toMatchObject({ out: 's3://bucket/a/step-2/\n', err: expect.stringContaining('differs') });
  await write(['a/step-2/shard'], 'more');
  await paste((await latest('a')).err, '--rollback');
  expect(await latest('a')).toMatchObject({ code: 0, out: 's3://bucket/a/step-1/\n' });
});

/** Writes the files as multipart objects, which gives them other ETags. */
async function copyIn(keys: readonly string[], content = 'data') {
  for (const key of keys) {
    const id = /<UploadId>(.*?)</.exec((await api.ask({ method: 'POST', target: `/bucket/${key}?uploads` })).text)?.[1];
    const etag = (await api.put(`/bucket/${key}?partNumber=1&uploadId=${id}`, content)).headers.get('etag');
    const part = `<Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part>`;
    const body = `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`;
    expect((await api.ask({ method: 'POST', target: `/bucket/${key}?uploadId=${id}`, body })).status).toBe(200);
  }
}

test('--copied renews the commits whose files have their checksums, in their order', async () => {
  await save(1, 2, 3);
  await run('checkpoint commit s3://bucket/a/step-2/ --step 2 --rollback');
  await copyIn(filesOf(1, 2, 3));
  await write(['a/step-1/shard'], 'cut');
  const { code, err } = await paste((await latest('a')).err, '--copied');
  expect([code, err]).toEqual([0, expect.stringContaining('step-1/shard has another size')]);
  expect(await list()).toEqual(['1 changed no-keep', '3 intact no-keep', '2 intact no-keep']);
});

test('--copied never renews a step that was half overwritten', async () => {
  await save(1, 2);
  await copyIn(filesOf(1, 2));
  await copyIn(['a/step-2/shard'], 'next');
  const { err } = await run('checkpoint commit s3://bucket/a/ --copied --force');
  expect(err).toMatch(/step-2\/shard has other content.*resumes from step 1/s);
  expect(await list()).toEqual(['1 intact no-keep', '2 changed no-keep']);
});

test('--copied does not trust the checksum of another version than the one that it renews', async () => {
  await save(1);
  const spoil = () => copyIn(['a/step-1/shard'], 'next');
  await spoil();
  // The file has its committed content only while the command asks for its checksum.
  await using relay = createServer((incoming, outgoing) => {
    const { method, url: path, headers } = incoming;
    const target = { host: '127.0.0.1', port: api.server.address.port, method, path, headers };
    void (method === 'HEAD' ? write(['a/step-1/shard']) : spoil()).then(() =>
      incoming.pipe(request(target, (reply) => reply.pipe(outgoing.writeHead(reply.statusCode ?? 500, reply.headers)))),
    );
  });
  await once(relay.listen(0, '127.0.0.1'), 'listening');
  const variables = { AWS_ENDPOINT_URL: `http://127.0.0.1:${(relay.address() as AddressInfo).port}` };
  const { err } = await runCommand(['checkpoint', 'commit', 's3://bucket/a/', '--copied'], variables);
  expect(await list()).toEqual(['1 changed no-keep']);
  expect(err).toContain('step-1/shard has other content');
});

test('--copied needs --force for the commit of an earlier release', async () => {
  await save(1);
  const target = `/bucket/${commitKey('a/', 0)}`;
  await api.put(target, (await api.get(target)).text.split('{"checksums"')[0] ?? '');
  await copyIn(filesOf(1));
  const line = 'checkpoint commit s3://bucket/a/ --copied';
  expect(await run(line)).toMatchObject({ code: 3, err: expect.stringContaining('add --force') });
  expect((await run(`${line} --force`)).code).toBe(0);
  expect((await api.get(target)).text).toContain('"crc64nvme:');
});

test('--each skips a file that was cut short, until the caller or the rule allows it', async () => {
  const line = 'checkpoint commit s3://bucket/a/ --each {step}.pt --force';
  await write(['a/1.pt']);
  await write(['a/2.pt'], 'cut');
  const { err } = await run(line);
  expect(err).toMatch(/skipped: Step 2.*resumes from step 1/s);
  expect((await paste(err, '--allow-smaller')).code).toBe(0);
  await write(['a/3.pt'], 'c');
  await run(`${ruleLine} --allow-smaller --yes`);
  expect((await run(line)).err).toContain('resumes from step 3');
});

test('a mark outlasts a second upload, and a copy through a directory', async () => {
  await save(1, 2, 3);
  await run(`${ruleLine} --yes`);
  await run('checkpoint keep s3://bucket/a/step-1');
  await write(filesOf(1));
  expect(await list('a')).toContain('1 intact tag');
  const folder = await mkdtemp(join(tmpdir(), 'copyset-marks-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  for (const line of [`sync s3://bucket/a/ ${folder}`, `sync ${folder} s3://bucket/b/`]) await run(line);
  expect(await list('b')).toContain('1 intact tag');
});

test.each(['a/step-%/', 'a/step-%.pt'])('a rollback says how to move a kept %s out of the way', async (name) => {
  const pathOf = (step: number) => name.replace('%', `${step}`);
  const fileOf = (step: number) => pathOf(step).replace(/\/$/, '/shard');
  const commit = (step: number, flags = '') =>
    run(`checkpoint commit s3://bucket/${pathOf(step)} --step ${step}${flags}`);
  await write([fileOf(40)]);
  await commit(40);
  for (const content of ['best', 'next']) {
    await write([fileOf(50)], content);
    await commit(50);
    await run(`checkpoint keep s3://bucket/${pathOf(50)}`);
    const { code, err } = await commit(40, ' --rollback --force');
    expect([code, (await latest('a')).out]).toEqual([2, `s3://bucket/${pathOf(50)}\n`]);
    for (const [, line = ''] of err.matchAll(/copyset ([^`&]*)[`&]/g)) expect((await run(line.trim())).code).toBe(0);
    expect((await commit(40, ' --rollback')).code).toBe(0);
  }
  const read = async (folder: string) => (await api.get(`/bucket/${fileOf(50).replace('a/', `a/${folder}/`)}`)).text;
  expect([await read('kept-1'), await read('kept-3')]).toEqual(['best', 'next']);
  expect((await latest('a/kept-1')).code).toBe(0);
});

test('a step that a rollback has given up is kept by moving it aside', async () => {
  await save(40, 50);
  await run('checkpoint commit s3://bucket/a/step-40 --step 40 --rollback');
  const { code, err } = await run('checkpoint keep s3://bucket/a/step-50');
  expect(code).toBe(2);
  for (const [, line = ''] of err.matchAll(/copyset ([^`&]*)[`&]/g)) expect((await run(line.trim())).code).toBe(0);
  expect((await latest('a/kept-1')).out).toBe('s3://bucket/a/kept-1/step-50/\n');
});

test.each([
  ['step-2', 'step-1'],
  ['some text', 'some text'],
])("a rollback works beside DeepSpeed's files, and turns a `latest` with %j into %j", async (before, after) => {
  await save(1, 2);
  await write(['a/latest', 'a/zero_to_fp32.py', 'a/logs/events'], before);
  expect((await run('checkpoint commit s3://bucket/a/step-1 --step 1 --rollback')).code).toBe(0);
  expect([(await latest('a')).out, (await api.get('/bucket/a/latest')).text]).toEqual([
    's3://bucket/a/step-1/\n',
    after,
  ]);
  const entries = ['logs/', 'zero_to_fp32.py'].map((name) => ({ url: `s3://bucket/a/${name}` }));
  expect((await run('checkpoint ls s3://bucket/a/')).last).toMatchObject({ uncommitted: { entries } });
});

test('--each takes in the finished saves, and never rolls back', async () => {
  await write([...filesOf(900, 1000, 1100), 'a/step-1100/shard', 'a/step-1200/shard', 'a/step-7-best/done']);
  expect((await run(eachLine)).err).toMatch(/newer than done.*lacks done.*resumes from step 1000/s);
  await write(filesOf(800));
  await run(`${eachLine} --force`);
  expect(await list()).toEqual(['900 intact no-keep', '1000 intact no-keep', '1100 intact no-keep']);
  await api.delete('/bucket/a/step-1100/shard');
  expect((await run(`${eachLine} --force`)).err).toContain('lacks a file of its earlier commit');
  await run('checkpoint commit s3://bucket/a/step-900/ --step 900 --rollback --force');
  expect((await run(eachLine)).err).toContain('resumes from step 900');
});

test.each([
  [eachLine, filesOf(100, 300, 250), 'a/step-250/ was saved after s3://bucket/a/step-300/'],
  [
    'checkpoint commit s3://bucket/a/ --each step-{step}.pt',
    ['a/step-30.pt', 'a/step-2.pt'],
    'step-2.pt was saved after',
  ],
])('%s refuses a run that was rolled back before it had commits', async (line, keys, reason) => {
  await write(keys);
  expect(await run(line)).toMatchObject({ code: 2, err: expect.stringContaining(reason) });
  expect(await list()).toEqual([]);
  expect((await run(`${line} --force`)).code).toBe(0);
});

test('--each does not commit a higher step that was saved before the latest commit', async () => {
  await write(filesOf(300));
  await save(250);
  expect((await run(eachLine)).err).toContain('a/step-250/ was saved after s3://bucket/a/step-300/');
  expect((await latest('a')).out).toBe('s3://bucket/a/step-250/\n');
});

test('a rollback needs --force while --each could bring back a save that it gives up', async () => {
  await save(1, 2);
  await write([...filesOf(3), 'a/step-1/eval.json']);
  const rollback = 'checkpoint commit s3://bucket/a/step-1/ --step 1 --rollback';
  expect((await run(rollback)).err).toContain('s3://bucket/a/step-3/ is not committed');
  await run(eachLine);
  expect((await run(rollback)).code).toBe(0);
  expect((await run(eachLine)).err).toContain('resumes from step 1');
  await write(filesOf(4));
  expect((await run(`${rollback} --force`)).code).toBe(0);
});

test('--each reads the names of objects, and fails if no job could resume', async () => {
  await write(['a/epoch=0-step=20.ckpt', 'a/epoch=1-step=100.ckpt', 'a/epoch=1-step=200xckpt']);
  expect((await run('checkpoint commit s3://bucket/a --each step={step}.ckpt')).code).toBe(3);
  expect((await run('checkpoint commit s3://bucket/a --each epoch={n}-step={step}.ckpt')).code).toBe(0);
  expect((await latest('a')).out).toBe('s3://bucket/a/epoch=1-step=100.ckpt\n');
  for (const wrong of ['step/', '{step}/', '{n}{step}', 'a/{step}', '*-{step}'])
    expect((await run(`checkpoint commit s3://bucket/a --each ${wrong}`)).code).toBe(2);
});

test('ls names the commands that remove the uncommitted files, and spares a run inside', async () => {
  await save(1);
  await write(['a/step-1/eval.json', 'a/step-2/shard', 'a/step-2/done', 'a/log', 'a/inner/1.pt']);
  await run('checkpoint commit s3://bucket/a/inner/1.pt --step 1');
  const ls = async () => (await runWithText(['checkpoint', 'ls', 's3://bucket/a'], environment(), true)).out;
  expect(await ls()).toContain('4 files, 16 B');
  for (const [, line] of (await ls()).matchAll(/copyset (rm [^#]*?) +#/g)) await run(`${line} --yes`);
  expect(await ls()).not.toContain('Not committed');
  expect(await list('a')).toEqual(['1 intact no-keep', '1 intact no-keep']);
});

test('wait ends when a checkpoint is committed, and fails at once without enough sites', async () => {
  const line = 'wait s3://bucket/a/step-1/';
  expect((await run(`${line} --sites 2`)).err).toContain('is not replicated');
  await write(filesOf(1));
  const requests = api.records.length;
  const waiting = run(line);
  await api.recorded(requests + 2);
  await save(1);
  expect(await waiting).toMatchObject({
    code: 0,
    last: { bytes: 8 },
    err: expect.stringContaining('not been committed'),
  });
  expect((await run('wait s3://bucket/a/step-1')).code).toBe(0);
  await write(['a/step-1/shard'], 'more');
  expect((await run(`${line} --timeout 1s`)).err).toContain('has changed since its commit');
});

test('wait takes an object for a checkpoint only if it has a commit', async () => {
  await write(['a/1.ckpt']);
  expect((await run('wait s3://bucket/a/1.ckpt')).err).toContain('is not replicated');
  await run('checkpoint commit s3://bucket/a/1.ckpt --step 1');
  expect((await run('wait s3://bucket/a/1.ckpt')).code).toBe(0);
});

test('marks, legal holds and runs inside keep a checkpoint', async () => {
  const { store } = api.storage;
  await store.changeBucket('bucket', { versioning: 'enabled', objectLock: {} });
  await run(`${ruleLine} --yes`);
  await save(1, 2, 3, 4, 5, 6);
  await run('checkpoint keep s3://bucket/a/step-1');
  await store.changeObject('bucket', 'a/step-2/shard', { lock: { hasLegalHold: true } });
  await run('checkpoint commit s3://bucket/a/step-3/shard --step 0');
  await api.delete('/bucket/a/step-4/done');
  const reasons = ['1 intact tag', '2 intact locked', '3 intact has-run', '4 changed due'];
  expect((await list()).slice(0, 4)).toEqual(reasons);
  await store.changeObject('bucket', 'a/step-1/shard', { tags: { 'copyset-keep': '' } });
  await run('checkpoint keep s3://bucket/a/step-1/ --off');
  expect(await list()).toContain('1 intact due');
  expect((await run('checkpoint keep s3://bucket/a/step-9/')).err).toContain('no committed files');
});

test('a search for runs continues after any of them', async () => {
  const patterns = ['', '*/', 'a/*/'].map(parsePattern);
  const folders = ['', 'a-b/', 'a/', 'a/x/', 'a/y/', 'b/'];
  for (const folder of folders) await api.put(`/bucket/${folder}1.pt`, '');
  const { kv, clock } = api.storage.context;
  const { record } = await findBucket(kv, 'bucket');
  for (const [index, after] of folders.entries())
    expect(await Array.fromAsync(findRuns(kv, record, { patterns, after, clock }))).toEqual(folders.slice(index + 1));
});

test('malformed rules are refused', async () => {
  const patterns = ['*', '*/step-{step}/', 'a*/', 'a//'].map((pattern) => ({ pattern }));
  for (const mistake of [{ keep: 1 }, { keep: '3' }, { evry: 5 }, { graceMs: -1 }, ...patterns])
    expect((await putRule({ pattern: '*/', ...mistake })).status).toBe(400);
  expect((await api.put(rulesTarget, '{')).status).toBe(400);
  expect((await api.get(rulesTarget)).text).toBe('{"rules":[]}');
});

test('a key for one run can neither ask about another, nor commit there, nor try out a rule', async () => {
  await write(['a/1.pt', 'a/2/x', 'b/1.pt']);
  const Condition = { StringLike: { 's3:prefix': ['a/*', 'b/*'] } };
  const key = await api.createKey('ann', [
    { Effect: 'Allow', Action: 's3:ListBucket', Resource: '*', Condition },
    {
      Effect: 'Allow',
      Action: 's3:PutObject',
      Resource: ['arn:aws:s3:::bucket/a/*', 'arn:aws:s3:::bucket/.copyset/*'],
    },
  ]);
  const statusOf = async (method: string, query: string) =>
    (await api.ask({ method, target: `/bucket?${query}`, key })).status;
  const ask = (query: string) => statusOf('GET', `copyset-checkpoints&${query}`);
  expect(await Promise.all(['prefix=a%2F', 'prefix=c%2F', 'prefix=a%2F&rule=x'].map(ask))).toEqual([200, 403, 403]);
  const commit = (path: string) => statusOf('POST', `copyset-commit&prefix=${path}&step=1`);
  expect(await Promise.all(['a%2F1.pt', 'b%2F1.pt', 'a%2F'].map(commit))).toEqual([200, 403, 403]);
});

test('removing a rule needs --force if another rule could then delete its checkpoints', async () => {
  await save(1, 2, 3);
  for (const pattern of ['a/', 'a/b/']) await putRule({ pattern });
  await run(`${ruleLine} --yes`);
  const line = 'checkpoint rule s3://bucket/a/ --off --yes';
  expect((await run(line)).err).toMatch(/\*\/.*--force/);
  expect(await list()).toContain('1 intact no-keep');
  expect((await run('checkpoint rule s3://bucket/a/b/ --off')).code).toBe(0);
  await run(`${line} --force`);
  expect(await list()).toContain('1 intact due');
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

test('ls shows a mark in a run without a rule', async () => {
  await save(1, 2);
  await run('checkpoint keep s3://bucket/a/step-1');
  const { out } = await runWithText(['checkpoint', 'ls', 's3://bucket/a/'], environment());
  expect(out).toMatch(/step-1\/ .*keep: marked to be kept/);
  expect(out).toMatch(/step-2\/ .*keep: no rule/);
});
