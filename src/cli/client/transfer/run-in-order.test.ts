/** Copies and deletions never leave a folder that only looks complete. */
import { mkdir } from 'node:fs/promises';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { CommandSandbox } from '../../../../test/support/command-sandbox.ts';

let box: CommandSandbox;

beforeEach(async () => {
  box = await CommandSandbox.start('a key for one prefix');
});

afterEach(() => box[Symbol.asyncDispose]());

function filesOf(folder: string, text = 'data') {
  return Object.fromEntries(['a', 'part/z', 'meta.pt'].map((name) => [`${folder}/${name}`, text]));
}

/** `./NAME` is a file of the sandbox, and `s3:NAME` one of its objects. */
function run(line: string) {
  const argumentOf = (word: string) =>
    word.startsWith('./') ? box.path(word) : word.startsWith('s3:') ? box.url(word.slice(3)) : word;
  return box.run(...line.split(' ').map(argumentOf));
}

function deny(ending: string) {
  box.proxy.decide = ({ target }) => (target.split('?')[0]?.endsWith(ending) ? 'deny' : undefined);
}

const contents = async () => ({ ...(await box.files()), ...(await box.objects()) });

test.each(['cp -r ./from s3:to', 'cp -r s3:from s3:to', 'cp -r s3:from ./to'])(
  '%s holds back the last file of a failed file, until a second attempt',
  async (line) => {
    const files = { ...filesOf('from/1'), ...filesOf('from/2') };
    await (line.includes('./from') ? box.writeFiles(files) : box.putObjects(files));
    deny('1/part/z');
    expect((await run(line)).last).toMatchObject({ failed: 2 });
    expect(await contents()).toEqual({ ...files, 'to/1/a': 'data', ...filesOf('to/2') });
    deny('nothing');
    expect((await run(line)).last).toMatchObject({ failed: 0, objects: 2 });
    expect(await contents()).toEqual({ ...files, ...filesOf('to/1'), ...filesOf('to/2') });
  },
);

test.each(['mv -r ./from s3:to', 'mv -r s3:from s3:to', 'mv -r s3:from ./to'])(
  '%s keeps a folder with a last file whole, until a second attempt',
  async (line) => {
    const files = { ...filesOf('from/1'), 'from/single': 'data' };
    await (line.includes('./from') ? box.writeFiles(files) : box.putObjects(files));
    deny('1/part/z');
    expect((await run(line)).last).toMatchObject({ failed: 2 });
    expect(await contents()).toEqual({ ...filesOf('from/1'), 'to/1/a': 'data', 'to/single': 'data' });
    deny('nothing');
    expect((await run(line)).code).toBe(0);
    expect(await contents()).toEqual({ ...filesOf('to/1'), 'to/single': 'data' });
  },
);

test('mv keeps the files of a last file that it cannot delete', async () => {
  await box.putObjects(filesOf('from'));
  box.proxy.decide = ({ method, target }) => (method === 'DELETE' && target.includes('meta.pt') ? 'deny' : undefined);
  expect((await run('mv -r s3:from s3:to')).code).toBe(3);
  expect(await box.objects()).toEqual({ ...filesOf('from'), ...filesOf('to') });
});

test('an unchanged last file returns with its tags and its encryption', async () => {
  await box.usePolicy([{ Effect: 'Allow', Action: 's3:*', Resource: 'arn:aws:s3:::*' }]);
  await box.putObjects(filesOf('to'));
  await box.writeFiles({ ...filesOf('from'), 'from/a': 'new' });
  const last = box.object('to/meta.pt');
  await box.client.put(last, Buffer.from('data'), { tags: { kept: 'yes' }, encryption: 'AES256' });
  expect((await run('sync ./from s3:to')).last).toMatchObject({ failed: 0, objects: 2 });
  expect(await box.client.getTags(last)).toEqual({ kept: 'yes' });
  expect(await box.client.head(last)).toMatchObject({ encryption: 'AES256' });
});

test.each(['sync ./from s3:to', 'sync s3:from s3:to', 'mv -r ./from s3:to'])(
  '%s removes the old last file before it replaces a file',
  async (line) => {
    const files = { ...filesOf('from', 'new'), 'from/meta.pt': 'data' };
    await (line.includes('./from') ? box.writeFiles(files) : box.putObjects(files));
    await box.putObjects(filesOf('to'));
    deny('to/part/z');
    expect((await run(line)).code).toBe(3);
    expect(Object.keys(await box.objects()).filter((name) => name.startsWith('to/'))).toEqual(['to/a', 'to/part/z']);
    deny('nothing');
    expect((await run(line)).code).toBe(0);
    expect(await box.objects()).toMatchObject({ ...filesOf('to', 'new'), 'to/meta.pt': 'data' });
  },
);

test('sync --delete first deletes a last file that the source lacks', async () => {
  await box.putObjects(filesOf('to'));
  await box.writeFiles({ 'from/a': 'new', 'from/part/z': 'new' });
  deny('to/part/z');
  expect(await run('sync --delete ./from s3:to')).toMatchObject({ code: 3, last: { deleted: 1 } });
  expect(await box.objects()).toEqual({ 'to/a': 'new', 'to/part/z': 'data' });
});

test('a key that may not delete the last file replaces nothing in its folder', async () => {
  await box.allowOnly('ListBucket', 'GetObject', 'PutObject');
  await box.putObjects(filesOf('to'));
  await box.writeFiles(filesOf('from', 'new'));
  const { code, lines } = await run('sync ./from s3:to');
  expect([code, JSON.stringify(lines)]).toEqual([3, expect.stringContaining('may not delete it')]);
  expect(await box.objects()).toEqual(filesOf('to'));
});

test('a download removes the old last file before it replaces a file', async () => {
  await box.putObjects({ ...filesOf('from', 'new'), 'from/meta.pt': '' });
  await box.writeFiles({ ...filesOf('to'), 'to/meta.pt': '' });
  deny('part/z');
  await run('sync s3:from ./to');
  expect(await box.files()).toEqual({ 'to/a': 'new', 'to/part/z': 'data' });
  deny('nothing');
  await run('sync s3:from ./to');
  expect(await box.files()).toEqual({ ...filesOf('to', 'new'), 'to/meta.pt': '' });
});

test.each(['/a', '/meta.pt'])('a directory stays whole if the source cannot send %s', async (ending) => {
  await box.putObjects({ ...filesOf('from'), 'from/a': 'new', 'from/meta.pt': 'new' });
  await box.writeFiles(filesOf('to'));
  deny(ending);
  expect((await run('sync s3:from ./to')).code).toBe(3);
  expect(await box.files()).toEqual(filesOf('to'));
});

test.each(['sync ./from s3:to', 'mv -r s3:from s3:to', 'cp -r s3:from ./to'])(
  '%s replaces nothing beside a last file that the source lacks',
  async (line) => {
    const files = { 'from/part/z': 'new' };
    await (line.includes('./from') ? box.writeFiles(files) : box.putObjects(files));
    await (line.includes('./to') ? box.writeFiles(filesOf('to')) : box.putObjects(filesOf('to')));
    const { code, lines } = await run(line);
    expect([code, JSON.stringify(lines)]).toEqual([3, expect.stringContaining('the source has no such file')]);
    expect(await contents()).toEqual({ ...files, ...filesOf('to') });
  },
);

test.each(['mv -r ./from s3:to', 'mv -r s3:from s3:to', 'mv -r s3:from ./to'])(
  '%s finishes a move that has already deleted the last file of the source',
  async (line) => {
    const files = { 'from/a': 'data' };
    await (line.includes('./from') ? box.writeFiles(files) : box.putObjects(files));
    await (line.includes('./to') ? box.writeFiles(filesOf('to')) : box.putObjects(filesOf('to')));
    expect((await run(line)).code).toBe(0);
    expect(await contents()).toEqual(filesOf('to'));
  },
);

test('a new name is added beside a last file that the source lacks', async () => {
  await box.putObjects(filesOf('to'));
  await box.writeFiles({ 'from/scores.json': 'new' });
  expect((await run('sync ./from s3:to')).code).toBe(0);
  expect(await box.objects()).toEqual({ ...filesOf('to'), 'to/scores.json': 'new' });
});

test('a download keeps a last file that is excluded', async () => {
  await box.putObjects({ 'from/a': 'new', 'from/meta.pt.old': '', 'from/_SUCCESS': '' });
  const kept = { 'to/meta.pt': 'data', 'to/_SUCCESS': 'data' };
  await box.writeFiles({ ...kept, 'to/a': 'data' });
  expect((await run('sync s3:from ./to --exclude _SUCCESS --exclude meta.pt')).code).toBe(0);
  expect(await box.files()).toMatchObject({ ...kept, 'to/a': 'new' });
});

test.each(['rm -r --yes s3:to', 'sync --delete --force ./from s3:to'])(
  '%s keeps the files of a last file',
  async (line) => {
    await box.putObjects({ ...filesOf('to/1'), ...filesOf('to/2') });
    await mkdir(box.path('from'), { recursive: true });
    await box.usePolicy([
      { Effect: 'Allow', Action: 's3:*', Resource: 'arn:aws:s3:::*' },
      { Effect: 'Deny', Action: 's3:DeleteObject', Resource: 'arn:aws:s3:::bucket/*1/meta.pt' },
    ]);
    expect((await run(line)).code).toBe(3);
    expect(await box.objects()).toEqual(filesOf('to/1'));
  },
);
