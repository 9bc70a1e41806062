import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { CopysetError } from '../../../src/base/errors.ts';
import { MiB } from '../../../src/base/units.ts';
import { commitKey } from '../../../src/contracts/hub/layout.ts';
import { bodyOf } from '../../../src/features/hub/hub-bucket.ts';
import { incomingKey, storeIncoming } from '../../../src/features/hub/incoming.ts';
import { startTestS3Api } from '../../support/s3-api.ts';
import { allow, model } from './read-requests.ts';
import { bucketOf, leftoversIn } from './stored-state.ts';
import { lines, pointerOf, startWithModel, Uploader } from './uploader.ts';

test('a commit adds, replaces and deletes files, and older revisions stay as they were', async () => {
  await using api = await startTestS3Api();
  const hub = Uploader.of(api);
  expect((await hub.create()).body.url).toBe(`${hub.endpoint}/models/team/model`);
  expect((await hub.create()).status).toBe(409);
  expect((await hub.read())?.files).toEqual({});
  const files = { a: '1', b: '', 'c/d': '3', 'c/e/f': '4', cc: '5', 'ü ü': '6' };
  const first = await hub.commit(Object.entries(files).map(([path, content]) => lines.file(path, content)));
  await hub.commit([lines.file('a', '7'), lines.deletedFile('b'), lines.deletedFolder('c/'), lines.file('c', '8')]);
  expect((await hub.read())?.files).toEqual({ a: '7', c: '8', cc: '5', 'ü ü': '6' });
  expect((await hub.read(first.body.commitOid))?.files).toEqual(files);
});

test('concurrent commits all end up in the branch, and a repeated one adds nothing', async () => {
  await using hub = await startWithModel();
  const names = ['a', 'b', 'c', 'd', 'e', 'f'];
  await Promise.all(names.map((name) => hub.commit([lines.file(name, name)])));
  const { commit: parentCommit = '', files } = (await hub.read()) ?? {};
  expect(files).toEqual(Object.fromEntries(names.map((name) => [name, name])));
  const remove = (path: string) => hub.commit([lines.deletedFile(path)], { parentCommit });
  const first = await remove('a');
  expect([first.status, await remove('a'), (await remove('b')).status]).toEqual([200, first, 412]);
  expect(await leftoversIn(hub.store)).toEqual([]);
});

test('a bad commit gets a clear error, and leaves nothing behind', async () => {
  await using hub = await startWithModel();
  await hub.commit([lines.file('a/b', '1')]);
  for (const [line, status, message] of [
    ...['../x', '/x', 'x//y', '.git/config', 'x\\y'].map((path) => [lines.file(path, ''), 400, 'not valid'] as const),
    [lines.file('é'.repeat(490), ''), 400, 'at most 965 bytes'],
    [lines.file('a', ''), 400, 'both a file and a folder'],
    [lines.file('a/b/c', ''), 400, 'both a file and a folder'],
    [lines.deletedFile('a'), 404, "file with this name doesn't exist"],
    [lines.deletedFolder('b/'), 404, "folder with this name doesn't exist"],
    [lines.large('x', 'never uploaded'), 400, 'Upload the file again'],
    [{ key: 'file', value: { path: 'x', content: 'a*b=', encoding: 'base64' } }, 400, 'base64'],
    [{ key: 'symlink', value: {} }, 400, 'Invalid key'],
    [lines.file('x', 'x'.repeat(11 * MiB)), 413, 'Git LFS'],
  ] as const) {
    const reply = await hub.commit([lines.file('good', 'good'), line]);
    expect([reply.status, reply.body.error]).toEqual([status, expect.stringContaining(message)]);
  }
  expect([(await hub.read())?.files, await leftoversIn(hub.store)]).toEqual([{ 'a/b': '1' }, []]);
});

test('requests that Copyset does not support say so', async () => {
  await using hub = await startWithModel();
  await hub.send('POST', 'tag/main', { tag: 'v1' });
  for (const [reply, message] of [
    [hub.send('POST', 'preupload/main?create_pr=1', { files: [] }), 'no pull requests'],
    [hub.commit([], { branch: 'v1' }), 'Only a branch'],
    [hub.create({ type: 'space' }), 'model, dataset and kernel'],
    [hub.create({ type: 'kernel' }), 'only mirrors kernels'],
    [hub.create({ organization: 'datasets' }), 'reserved'],
    [hub.create({ name: 'a--b' }), 'not a valid name'],
    [hub.create({ visibility: 'private' }), 'is not private'],
    [hub.send('PUT', 'settings', { gated: 'auto' }), 'cannot gate'],
    [hub.send('POST', 'branch/v1'), 'cannot both'],
    [hub.send('POST', 'branch/..%2Fx'), 'not a valid name'],
    [hub.send('POST', `branch/${'0'.repeat(40)}`), 'not a valid name'],
    [hub.send('POST', 'tag/main', { tag: 'v1' }), 'already has'],
    [hub.send('DELETE', 'branch/main'), 'cannot be deleted'],
  ] as const)
    expect((await reply).body.error).toContain(message);
  await hub.changeDocument({ upstream: 'https://example.com' });
  expect((await hub.commit([])).body.error).toContain('is a mirror');
});

test('preupload chooses how to send each file, and applies .gitignore', async () => {
  await using hub = await startWithModel();
  await hub.commit([lines.file('.gitignore', '*.log\n!keep.log'), lines.file('old.log', '')]);
  const sizes = { 'a/new.log': 1, 'keep.log': 2 * MiB, 'old.log': 0 };
  const files = [
    ...Object.entries(sizes).map(([path, size]) => ({ path, size })),
    { path: 'x', size: 1, sample: 'AA==' },
  ];
  expect((await hub.send('POST', 'preupload/main', { files })).body).toMatchObject({
    files: [
      { uploadMode: 'regular', shouldIgnore: true },
      { uploadMode: 'lfs', shouldIgnore: false },
      { shouldIgnore: false, oid: 'e69de29bb2d1d6434b8b29ae775ad8c2e48c5391' },
      { uploadMode: 'lfs' },
    ],
  });
});

test('a large file is stored only with the right hash, and is not sent twice', async () => {
  await using hub = await startWithModel();
  const href = (await hub.actionsFor('right'))?.upload.href ?? '';
  const put = async (url: string, body: string) => (await fetch(url, { method: 'PUT', body })).status;
  for (const body of ['wrong', 'righ', 'rightt']) expect(await put(href, body)).toBe(400);
  expect(await put(href.replace(pointerOf('right').oid, pointerOf('wrong').oid), 'wrong')).toBe(401);
  expect([await leftoversIn(hub.store), await put(href, 'right')]).toEqual([[], 200]);
  await hub.commit([lines.large('a', 'right')]);
  expect([await hub.actionsFor('right'), await leftoversIn(hub.store)]).toEqual([undefined, []]);
  await hub.commit([lines.deletedFile('a')]);
  await hub.commit([{ key: 'lfsFile', value: { path: 'copy', oid: pointerOf('right').oid } }]);
  expect((await hub.read())?.files).toEqual({ copy: 'right' });
});

test('a file that is too large for one write is stored in parts', async () => {
  await using hub = await startWithModel();
  const content = randomBytes(50_000);
  const file = { sha256: pointerOf(content).oid, size: content.byteLength, partBytes: 20_000 };
  const call = { bucket: bucketOf(hub.store), require: async () => undefined };
  for (const wrong of [randomBytes(50_000), content.subarray(0, 40_000), Buffer.concat([content, content])])
    await expect(storeIncoming(call, model, file, bodyOf(wrong).buffers)).rejects.toThrow('SHA-256');
  expect(await leftoversIn(hub.store)).toEqual([]);
  await storeIncoming(call, model, file, bodyOf(content).buffers);
  expect((await hub.store.head('bucket', incomingKey(model, file.sha256))).partBytes).toEqual([20_000, 20_000, 10_000]);
  await hub.commit([lines.large('a', content)]);
  expect(content.equals(await (await hub.fetch('/team/model/resolve/main/a')).bytes())).toBe(true);
});

test('a key needs the permission for every key that its request reads, writes or deletes', async () => {
  await using hub = await startWithModel();
  await hub.upload('secret');
  await hub.commit([lines.large('secret', 'secret'), lines.file('a', '1')]);
  await hub.commit([lines.file('a', '2')]);
  const deny = async (action: string, key: string) => {
    const statements = [allow('s3:*', '*'), { ...allow(action, key), Effect: 'Deny' }];
    return Uploader.of(hub.api, await hub.api.createKey(`key${hub.api.records.length}-${key.length}`, statements));
  };
  const before = await hub.api.keys();
  const noCode = await deny('s3:PutObject', '*.py');
  expect((await noCode.commit([lines.file('b', ''), lines.file('run.py', '')])).status).toBe(403);
  expect((await noCode.commit([lines.large('run.py', 'secret')])).status).toBe(403);
  const blind = await deny('s3:GetObject', '*/secret');
  expect((await blind.commit([lines.deletedFile('secret'), lines.large('open', 'secret')])).status).toBe(400);
  expect((await blind.commit([lines.file('b', '')])).status).toBe(403);
  const keeper = await deny('s3:DeleteObject', '*/a');
  expect([(await keeper.remove()).status, (await keeper.send('POST', 'prune', { keep: 0 })).status]).toEqual([
    403, 403,
  ]);
  const reader = await deny('s3:PutObject', '*');
  for (const reply of [reader.create(), reader.commit([]), reader.send('POST', 'branch/x'), reader.remove()])
    expect((await reply).status).toBe(403);
  expect(await hub.api.keys()).toEqual(before);
});

test('a private repository without a namespace belongs to the sender', async () => {
  await using hub = await startWithModel();
  const key = await hub.api.createKey('ann@example.com', [allow('s3:*', 'private/datasets/ann-example.com/*')]);
  const created = await Uploader.of(hub.api, key).create({ organization: null, type: 'dataset', private: true });
  expect(created.body.url).toBe(`${hub.endpoint}/datasets/ann-example.com/model`);
});

test('a slow commit sends white space, and a late failure cannot be taken for a success', async () => {
  await using hub = await startWithModel({ limits: { lateReplyMs: 1 } });
  const put = hub.store.put.bind(hub.store);
  let outcome = Promise.withResolvers<void>();
  const slowPut: typeof put = async (bucket, key, ...rest) => {
    if (key.includes('/.hub/commits/')) await outcome.promise;
    return await put(bucket, key, ...rest);
  };
  Object.assign(hub.store, { put: slowPut });
  const start = (content: string) => {
    const body = [{ key: 'header', value: { summary: 'Slow' } }, lines.file('a', content)];
    const init = { method: 'POST', body: body.map((line) => JSON.stringify(line)).join('\n') };
    return hub.fetch('/api/models/team/model/commit/main', init);
  };
  const first = await start('1');
  outcome.resolve();
  expect(await first.text()).toMatch(/^ +\{.*"commitOid"/);
  outcome = Promise.withResolvers<void>();
  outcome.promise.catch(() => undefined);
  const second = await start('2');
  outcome.reject(new CopysetError('timeout', 'planted'));
  await expect(second.text()).rejects.toThrow('terminated');
  expect([(await hub.read())?.files, await leftoversIn(hub.store)]).toEqual([{ a: '1' }, []]);
});

test('a large file that is stored long after its last byte, as with a standby, keeps its connection busy', async () => {
  await using hub = await startWithModel({ limits: { lateReplyMs: 1 } });
  const { href = '' } = (await hub.actionsFor('weights'))?.upload ?? {};
  const put = hub.store.put.bind(hub.store);
  const confirmed = Promise.withResolvers<void>();
  const slowPut: typeof put = async (...call) => (await Promise.all([put(...call), confirmed.promise]))[0];
  Object.assign(hub.store, { put: slowPut });
  const response = await fetch(href, { method: 'PUT', body: 'weights' });
  confirmed.resolve();
  expect(await response.text()).toMatch(/^ +\{\}$/);
});

test('a commit is known by its first seven digits, which no tag can take over', async () => {
  await using hub = await startWithModel();
  const first = (await hub.commit([lines.file('a', '1')])).body.commitOid;
  const second = (await hub.commit([lines.file('a', '2')])).body.commitOid;
  const short = first.slice(0, 7);
  expect(await hub.read(short)).toEqual({ commit: first, files: { a: '1' } });
  expect(await (await hub.fetch(`/team/model/resolve/${first.slice(0, 8)}/a`)).text()).toBe('1');
  for (const id of [first.slice(0, 39), first]) expect((await hub.read(id.toUpperCase()))?.commit).toBe(first);
  expect(await hub.read(first.slice(0, 6))).toBeUndefined();
  await hub.send('POST', 'branch/old', { startingPoint: short });
  expect((await hub.read('old'))?.commit).toBe(first);

  expect((await hub.send('POST', 'tag/main', { tag: short })).body.error).toContain('beginning of a commit id');
  await hub.changeDocument({ tags: [short, '20240101'].map((name) => ({ name, commit: second })) });
  expect([(await hub.read(short))?.commit, (await hub.read('20240101'))?.commit]).toEqual([first, second]);

  const [from, to] = [commitKey(model, first), commitKey(model, short.padEnd(40, '0'))];
  await hub.store.copy({ bucket: 'bucket', key: from }, { bucket: 'bucket', key: to });
  expect((await hub.send('GET', `revision/${short}`)).body.error).toContain('use more digits');
});
