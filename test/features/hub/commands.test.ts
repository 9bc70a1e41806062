import { randomBytes } from 'node:crypto';
import { readdir } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { parseHubLocation } from '../../../src/cli/client/hub/hub-location.ts';
import { hashOf } from '../../../src/contracts/hub/documents.ts';
import { hashMetadata, revisionPrefix } from '../../../src/contracts/hub/layout.ts';
import { payloadOf } from '../../../src/contracts/hub/tokens.ts';
import { bodyOf } from '../../../src/features/hub/hub-bucket.ts';
import { CommandSandbox } from '../../support/command-sandbox.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runCommand, runWithText } from '../../support/run-command.ts';
import type { Unruly } from '../../support/unruly-proxy.ts';
import { configPath, hubRequests } from './read-requests.ts';
import { storeRepository } from './stored-repository.ts';
import { lines, Uploader } from './uploader.ts';

const model = { type: 'models', id: 'team/model', isPrivate: true } as const;
/** A mirror fetches a file of more than 1 MiB only if a client asks for it. */
const weights = randomBytes(2 ** 19 + 1).toString('hex');
const contents = { 'config.json': '{}', empty: '', 'onnx/weights': weights };

test('hub token prints what a client needs, also into a pipe', async () => {
  await using sandbox = await CommandSandbox.start();
  await storeRepository(sandbox.api.storage.store, model, { 'config.json': '{}' });
  const print = async (...flags: string[]) =>
    (await runWithText(['hub', 'token', 'bucket', ...flags], sandbox.environment, false)).out;
  const { endpoint, token } = JSON.parse(await print('--json')) as Record<string, string>;
  // Each token ends with a signature and its time of issue.
  const stable = (text: string) => text.replace(/zz[0-9a-f]{32}zz\d{13}\n$/, '');
  expect(stable(await print())).toBe(stable(`${token}\n`));
  expect(stable(await print('--export'))).toBe(stable(`export HF_ENDPOINT=${endpoint} HF_TOKEN=${token}\n`));
  const headers = { authorization: `Bearer ${token}` };
  expect(await (await fetch(`${endpoint}/team/model/resolve/main/config.json`, { headers })).text()).toBe('{}');
  expect(payloadOf(token ?? '')?.expiresAtMs).toBeUndefined();

  const [beforeMs, limited, afterMs] = [Date.now(), (await print('--expires', '30d')).trim(), Date.now()];
  const issuedAtMs = (payloadOf(limited)?.expiresAtMs ?? 0) - 30 * 86_400_000;
  expect([issuedAtMs >= beforeMs - 1000, issuedAtMs <= afterMs + 1000]).toEqual([true, true]);
  expect((await hubRequests(sandbox.proxy.endpoint, limited)(configPath)).text).toBe('{}');
});

test('hub ls and hub path describe what the bucket holds and the key may read', async () => {
  await using sandbox = await CommandSandbox.start();
  const { store } = sandbox.api.storage;
  const { id } = await storeRepository(store, model, { a: '1', b: '22' });
  await storeRepository(store, { type: 'datasets', id: 'texts', isPrivate: false }, { a: '1' });
  await sandbox.client.put({ bucket: 'bucket', key: 'models/x/y/.hub/repository.json' }, Buffer.from('damaged'));
  const hub = (...args: string[]) => sandbox.run('hub', ...args, '--bucket', 'bucket');
  const path = (name: string) => runWithText(['hub', 'path', name, '--bucket', 'bucket'], sandbox.environment, false);

  expect(await hub('ls')).toMatchObject({
    err: expect.stringContaining('models/x/y/.hub/repository.json is not a document'),
    lines: [
      { repository: 'team/model', traits: ['model', 'private'], commit: id, bytes: 3, missingFiles: 0 },
      { repository: 'datasets/texts', traits: ['data set'] },
    ],
  });
  expect(await path('team/model@main')).toEqual({
    code: 0,
    out: `s3://bucket/private/models/team/model/${id}/\n`,
    err: '',
  });
  expect((await path(`team/model@${id.slice(0, 8)}`)).out).toContain(id);
  expect(await path('team/model@v9')).toMatchObject({
    code: 2,
    out: '',
    err: expect.stringContaining('no revision v9'),
  });

  await sandbox.client.delete({ bucket: 'bucket', key: `${revisionPrefix(model, id)}b` });
  expect((await path('team/model')).err).toContain('lacks 1 of 2 files');
  expect((await hub('ls', 'team/model')).last.entries).toMatchObject([{ isHere: true }, { isHere: false }]);

  const Condition = { StringLike: { 's3:prefix': 'private/models/team/*' } };
  await sandbox.usePolicy([
    { Effect: 'Allow', Action: 's3:GetObject', Resource: 'arn:aws:s3:::bucket/private/models/team/*' },
    { Effect: 'Allow', Action: 's3:ListBucket', Resource: 'arn:aws:s3:::bucket', Condition },
  ]);
  expect((await hub('ls', 'team/')).lines).toMatchObject([{ repository: 'team/model' }]);
  expect((await path('datasets/texts')).code).toBe(2);
});

test('a revision whose files were overwritten or deleted over S3 is shown as damaged', async () => {
  await using sandbox = await CommandSandbox.start();
  const uploader = Uploader.of(sandbox.api);
  await uploader.create();
  const names = 'abcdefgh'.split('');
  const { commitOid } = (await uploader.commit(names.map((name) => lines.file(name, 'good')))).body;
  const at = (name: string) => ({ bucket: 'bucket', key: `models/team/model/${commitOid}/${name}` });
  const run = (...args: string[]) => runWithText(['hub', ...args, '--bucket', 'bucket'], sandbox.environment, true);
  expect((await run('ls', 'team/model')).out).toContain('Safe in: this site');

  for (const name of names.slice(2)) await sandbox.client.put(at(name), Buffer.from('evil'));
  expect((await run('ls', 'team/model')).out).toContain('Files here: 2 of 8. DAMAGED');
  await sandbox.client.delete(at('b'));
  expect((await run('ls')).out).toMatch(/1 of 8 +DAMAGED/);
  expect((await sandbox.run('hub', 'ls', '--bucket', 'bucket')).last).toMatchObject({ isDamaged: true, durableIn: [] });
  expect(await run('path', 'team/model')).toMatchObject({ code: 3, out: '', err: expect.stringContaining('7 of 8') });
});

test.each(['prune team/model --keep 0', 'rm team/model'])('hub %s deletes only what was confirmed', async (line) => {
  await using sandbox = await CommandSandbox.start();
  const args = ['hub', ...line.split(' '), '--bucket', 'bucket'];
  const answer = (text: string) => runWithText(args, sandbox.environment, true, async () => text);
  const uploader = Uploader.of(sandbox.api);
  await uploader.create();
  const old = (await uploader.commit([lines.file('a', '1')])).body.commitOid;
  const head = (await uploader.commit([lines.file('a', '2')])).body.commitOid;

  expect(await answer('n')).toMatchObject({ code: 3, err: expect.stringContaining('This would delete') });
  expect(await uploader.read(old)).toBeDefined();
  await runWithText(args, sandbox.environment, true, () => uploader.commit([lines.file('a', '3')]).then(() => 'y'));
  expect(await uploader.read(head)).toBeDefined();
  expect((await answer('y')).code).toBe(0);
  expect(await uploader.read(old)).toBeUndefined();
});

test('hub prune and hub rm delete only with --yes', async () => {
  await using sandbox = await CommandSandbox.start();
  const hub = (...args: string[]) => sandbox.run('hub', ...args, '--bucket', 'bucket');
  const uploader = Uploader.of(sandbox.api);
  await uploader.create();
  const old = (await uploader.commit([lines.file('a', '1')])).body.commitOid;
  await uploader.commit([lines.file('a', '2')]);

  const prune = ['prune', 'team/model', '--keep', '0'];
  expect(await hub(...prune)).toMatchObject({ code: 3, last: { wouldDelete: [{}, {}], kept: 1 } });
  expect(await uploader.read(old)).toBeDefined();
  expect(await hub(...prune, '--yes')).toMatchObject({ code: 0, last: { deleted: [{}, {}] } });
  expect(await uploader.read(old)).toBeUndefined();

  expect(await hub('rm', 'team/model')).toMatchObject({ code: 3, last: { wouldDelete: 'team/model' } });
  expect(await hub('rm', 'team/typo')).toMatchObject({ code: 2, err: expect.stringContaining('no repository') });
  expect((await hub('rm', 'team/model@main', '--yes')).code).toBe(2);
  expect((await uploader.read())?.files).toEqual({ a: '2' });
  expect((await hub('rm', 'team/model', '--yes')).code).toBe(0);
  expect(await sandbox.api.keys()).toEqual([]);
  expect((await hub('rm', 'team/model', '--yes')).err).toContain('does not exist');
});

test('hub pull fetches the chosen files that a mirror lacks', async () => {
  await using upstream = await CommandSandbox.start();
  await storeRepository(upstream.api.storage.store, { ...model, isPrivate: false }, contents);
  await upstream.writeFiles({ token: Uploader.of(upstream.api).token });
  const hubUpstream = `${upstream.proxy.endpoint}/_hf/bucket`;
  await using site = await TestSite.start('mirror', {
    hubUpstream,
    hubTokenFile: upstream.path('token'),
    hubTokenNamespaces: 'team',
  });
  await site.admin.createBucket({ bucket: 'hub' });
  const hub = (...args: string[]) => runCommand(['hub', ...args, '--dir', site.directory]);

  expect((await hub('pull', 'team/model', '--include', '*.json', '--include', 'empty')).last).toMatchObject({
    objects: 2,
    failed: 0,
  });
  expect((await hub('ls')).last).toMatchObject({ traits: ['model', 'mirror'], missingBytes: weights.length });
  expect((await hub('path', 'team/model', '--json')).err).toContain('`copyset hub pull team/model@');
  expect((await hub('pull', 'team/model')).last).toMatchObject({ objects: 1, unchanged: 2 });
  expect((await hub('ls')).last).toMatchObject({ missingFiles: 0 });
  expect(await hub('pull', 'team/other')).toMatchObject({ code: 2, err: expect.stringContaining('hub-upstream') });
});

test('hub pull repeats a request that was cut or throttled', async () => {
  await using sandbox = await CommandSandbox.start();
  await storeRepository(sandbox.api.storage.store, model, { a: '1' });
  const faults: Unruly[] = ['lose', 'throttle'];
  // A key that cannot list the files makes the command ask for all of them.
  await sandbox.usePolicy([{ Effect: 'Allow', Action: 's3:GetObject', Resource: 'arn:aws:s3:::bucket/*' }]);
  sandbox.proxy.decide = (asked) => (asked.target.includes('/resolve/') ? faults.shift() : undefined);
  expect(await sandbox.run('hub', 'pull', 'team/model', '--bucket', 'bucket')).toMatchObject({ code: 0 });
  expect(faults).toEqual([]);
});

test.for([
  ['hf://gpt2', { type: 'models', id: 'gpt2', revision: undefined, path: '' }],
  ['hf://models/a/b/c', { type: 'models', id: 'a/b', path: 'c' }],
  ['hf://gpt2@main/a/b', { id: 'gpt2', revision: 'main', path: 'a/b' }],
  ['hf://a/b/c@d', { id: 'a/b', revision: undefined, path: 'c@d' }],
  ['hf://datasets/a/b@x%2Fy/', { type: 'datasets', id: 'a/b', revision: 'x/y', path: '' }],
  ['hf://datasets/a/b@refs/convert/parquet/c', { revision: 'refs/convert/parquet', path: 'c' }],
] as const)('parses %s', ([text, expected]) => expect(parseHubLocation(text)).toMatchObject(expected));

/** The source is a second store, so that its requests can be told from those to the target. */
async function startSource(target: CommandSandbox, files: Record<string, string> = contents) {
  const source = await CommandSandbox.start();
  const commit = await storeRepository(source.api.storage.store, model, files);
  const variables = { HF_ENDPOINT: `${source.proxy.endpoint}/_hf/bucket`, HF_TOKEN: Uploader.of(source.api).token };
  const cp = (...args: string[]) =>
    runCommand(['cp', '--part-bytes', '5MiB', ...args], { ...target.environment, ...variables });
  const downloads = () => source.proxy.asked.filter((each) => each.target.includes('/resolve/')).length;
  return Object.assign(source, { commit, cp, downloads });
}

test('cp writes the last files of folders from a hub last', async () => {
  await using target = await CommandSandbox.start();
  const order = ['step-9/a', 'step-9/.metadata'];
  await using source = await startSource(target, Object.fromEntries(order.map((name) => [name, name])));
  await source.cp('-r', 'hf://team/model', target.url('m'), '--parallel', '1');
  const written = target.proxy.asked.filter(({ method }) => method === 'PUT');
  expect(written.map((asked) => asked.target.split('/m/')[1])).toEqual(order);
});

test('cp copies from a hub to a bucket, continues after a failure, and skips what is there', async () => {
  await using target = await CommandSandbox.start();
  const twoParts = weights.repeat(5);
  await using source = await startSource(target, { ...contents, 'onnx/weights': twoParts });
  target.proxy.next(1, 'deny', (asked) => asked.target.includes('partNumber=2'));
  expect((await source.cp('-r', 'hf://team/model', target.url('m'))).err).toContain('no permission');
  const again = await source.cp('-r', 'hf://team/model', target.url('m'));
  expect(again.last).toMatchObject({ objects: 1, unchanged: 2, failed: 0 });
  expect(source.downloads()).toBe(2);
  expect(await target.objects()).toEqual({ 'm/config.json': '{}', 'm/empty': '', 'm/onnx/weights': twoParts });
  expect(await readdir(`${target.environment.XDG_STATE_HOME}/copyset/from-hub`)).toEqual([]);

  await target.putObjects({ 'm/config.json': '[]' });
  expect((await source.cp('-r', 'hf://team/model', target.url('m'))).last).toMatchObject({ objects: 1, unchanged: 2 });
});

test('cp does not fill the state directory with files that the bucket refuses', async () => {
  await using target = await CommandSandbox.start();
  await using source = await startSource(target);
  target.proxy.decide = (asked) => (asked.method === 'HEAD' ? undefined : 'deny');
  expect((await source.cp('-r', 'hf://team/model', target.url('m'), '--parallel', '1')).code).not.toBe(0);
  expect(await readdir(`${target.environment.XDG_STATE_HOME}/copyset/from-hub`)).toHaveLength(1);
});

test('cp copies a folder or one file of a hub to local paths', async () => {
  await using target = await CommandSandbox.start();
  await using source = await startSource(target);
  const faults: Unruly[] = ['cut', 'deny'];
  source.proxy.decide = (asked) => (asked.target.endsWith('/weights') ? faults.shift() : undefined);
  expect((await source.cp('-r', 'hf://team/model@main/onnx', target.path('a'))).code).toBe(3);
  expect((await source.cp('-r', 'hf://team/model@main/onnx', target.path('a'))).last.resumedBytes).toBeGreaterThan(0);
  await source.cp('hf://team/model/config.json', target.path('b/'));
  await source.cp('-r', 'hf://team/model', target.path('c'), '--include', 'e*');
  expect(await target.files()).toEqual({ 'a/weights': weights, 'b/config.json': '{}', 'c/empty': '' });
  expect((await source.cp('-r', 'hf://team/model/onnx', target.path('a'))).last).toMatchObject({ unchanged: 1 });
  expect((await source.cp('hf://team/model', target.path())).err).toContain('use -r');
  expect((await source.cp('-r', 'hf://team/other', target.path())).err).toContain('HF_TOKEN');
  expect((await target.run('sync', 'hf://team/model/empty', target.url())).err).toContain('only be the source');
});

test('cp stores nothing that does not match the hash of the hub', async () => {
  await using target = await CommandSandbox.start();
  await using source = await startSource(target);
  for (const file of source.commit.files.filter(({ size }) => size > 0)) {
    const key = revisionPrefix(model, source.commit.id) + file.path;
    const object = { body: bodyOf(Buffer.alloc(file.size)), headers: { metadata: { [hashMetadata]: hashOf(file) } } };
    await source.api.storage.store.put('bucket', key, object, { isInternal: true });
  }
  for (const path of ['config.json', 'onnx/weights'])
    expect((await source.cp(`hf://team/model/${path}`, target.url())).err).toContain('does not match');
  expect(await source.cp('-r', 'hf://team/model', target.path())).toMatchObject({ code: 3, last: { failed: 2 } });
  expect([await target.objects(), await target.files()]).toEqual([{}, { empty: '' }]);
});

test('hub-api-buckets reaches the data threads and status, and must not exclude a mirror', async () => {
  await using site = await TestSite.start('limited', { hubApiBuckets: ['models'], threads: 1 });
  const create = async (bucket: string) => {
    await site.admin.createBucket({ bucket });
    return (await new Uploader(`${site.server.endpoint}/_hf/${bucket}`, site.server.credentials).create()).status;
  };
  expect([await create('models'), await create('other')]).toEqual([200, 403]);
  expect((await runWithText(['status', '--dir', site.directory])).out).toContain('The Hub API is on only for models');
  const mirror = TestSite.start('mirror', { hubApi: 'off', hubUpstream: 'http://127.0.0.1:9' });
  await expect(mirror).rejects.toThrow("the Hub API is off for the mirror's bucket");
});
