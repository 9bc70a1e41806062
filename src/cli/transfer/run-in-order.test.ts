/** Copies and deletions never leave a folder that only looks complete. */
import { mkdir } from 'node:fs/promises';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { CommandSandbox } from '../../../test/support/command-sandbox.ts';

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

test('an upload leaves an unchanged last file alone, so that it keeps its tags', async () => {
  await box.putObjects(filesOf('to'));
  await box.writeFiles({ ...filesOf('from'), 'from/a': 'new' });
  await box.client.putTags(box.object('to/meta.pt'), { kept: 'yes' });
  expect((await run('sync ./from s3:to')).last).toMatchObject({ failed: 0, objects: 1 });
  expect(await box.client.getTags(box.object('to/meta.pt'))).toEqual({ kept: 'yes' });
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

test('a download keeps a last file that the source lacks, or that is excluded', async () => {
  await box.putObjects({ 'from/a': 'new', 'from/meta.pt.old': '', 'from/_SUCCESS': '' });
  const kept = { 'to/meta.pt': 'data', 'to/_SUCCESS': 'data' };
  await box.writeFiles({ ...kept, 'to/a': 'data' });
  expect((await run('sync s3:from ./to --exclude _SUCCESS')).code).toBe(0);
  expect(await box.files()).toMatchObject({ ...kept, 'to/a': 'new' });
});

test.each(['rm -r --yes s3:to', 'sync --delete ./from s3:to'])('%s keeps the files of a last file', async (line) => {
  await box.putObjects({ ...filesOf('to/1'), ...filesOf('to/2') });
  await mkdir(box.path('from'), { recursive: true });
  await box.usePolicy([
    { Effect: 'Allow', Action: 's3:*', Resource: 'arn:aws:s3:::*' },
    { Effect: 'Deny', Action: 's3:DeleteObject', Resource: 'arn:aws:s3:::bucket/*1/meta.pt' },
  ]);
  expect((await run(line)).code).toBe(3);
  expect(await box.objects()).toEqual(filesOf('to/1'));
});
