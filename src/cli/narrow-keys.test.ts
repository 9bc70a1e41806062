/** Each command works with the permissions that the AWS CLI needs for the same job, on one prefix. */
import { readFile } from 'node:fs/promises';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { CommandSandbox } from '../../test/support/command-sandbox.ts';
import { setVersioning } from './client/import/s3-objects.ts';

const large = 'x'.repeat(6 * 2 ** 20);
const tree = { 'tree/a': 'one', 'tree/deep/b': 'two' };

let box: CommandSandbox;

beforeEach(async () => {
  box = await CommandSandbox.start();
  await box.putObjects(tree);
  await box.writeFiles({ 'from/a': 'new', 'from/b': 'other' });
});

afterEach(() => box[Symbol.asyncDispose]());

/** `./NAME` is a file of the sandbox, and `s3:NAME` one of its objects. */
function run(line: string) {
  const argumentOf = (word: string) =>
    word.startsWith('./') ? box.path(word) : word.startsWith('s3:') ? box.url(word.slice(3)) : word;
  return box.run(...line.split(' ').map(argumentOf));
}

test.each([
  ['cp ./from/a s3:a', 'PutObject'],
  ['cp -r ./from s3:tree --part-bytes 5MiB', 'PutObject'],
  ['mv -r ./from s3:new', 'PutObject'],
  ['sync ./from s3:tree', 'ListBucket PutObject'],
  ['sync ./from s3:tree --delete', 'ListBucket PutObject DeleteObject'],
  ['cp s3:tree/a ./a', 'GetObject'],
  ['cp s3:tree/a s3:b', 'GetObject PutObject'],
  ['mv s3:tree/a ./a', 'GetObject DeleteObject'],
  ['mv s3:tree/a s3:b', 'GetObject PutObject DeleteObject'],
  ['cp -r s3:tree ./to', 'ListBucket GetObject'],
  ['sync s3:tree ./from --delete', 'ListBucket GetObject'],
  ['cp -r s3:tree s3:other', 'ListBucket GetObject PutObject'],
  ['warmup s3:tree', 'ListBucket GetObject'],
  ['ls s3:tree/', 'ListBucket'],
  ['du s3:tree', 'ListBucket'],
  ['rm s3:tree/a', 'DeleteObject'],
  ['rm -r --yes s3:tree', 'ListBucket DeleteObject'],
])('%s needs only %s', async (line, actions) => {
  if (line.includes('--part-bytes')) await box.writeFiles({ 'from/large': large });
  await box.allowOnly(...actions.split(' '));
  const { code, err, lines } = await run(line);
  expect(code, err + JSON.stringify(lines)).toBe(0);
});

test('ls says so if only a slash is missing', async () => {
  await box.allowOnly('ListBucket');
  expect((await box.run('ls', box.url().slice(0, -1))).err).toContain(`\`copyset ls ${box.url()}\``);
  expect((await box.run('ls', 's3://bucket/other')).err).toContain('no permission');
});

test('an interrupted upload begins again if the key may not list its parts', async () => {
  await box.writeFiles({ 'from/large': large });
  await box.allowOnly('PutObject');
  box.proxy.next(1, 'full', ({ target }) => target.includes('partNumber=2'));
  expect((await run('cp ./from/large s3:large --part-bytes 5MiB')).code).toBe(3);
  expect((await run('cp ./from/large s3:large --part-bytes 5MiB')).code).toBe(0);
  expect((await box.objects()).large).toHaveLength(large.length);
});

test('import works with such keys on both sides, and says what it could not read', async () => {
  await using target = await CommandSandbox.start('a key for one prefix');
  await box.allowOnly('ListBucket', 'GetObject');
  const source = ['--from-endpoint', box.proxy.endpoint, '--from-credentials', await box.credentialsFile()];
  const runImport = () => target.run('import', box.url('tree'), target.url('tree'), ...source);
  const settings = ['Deny statements', 'old versions, tags of objects'].map((setting) => ({
    setting,
    result: 'not copied',
  }));
  expect(await runImport()).toMatchObject({ code: 0, last: { copied: 2, settings } });
  expect(await runImport()).toMatchObject({ code: 0, last: { unchanged: 2 } });
  expect(await target.objects()).toEqual(tree);
});

test('with such a key, import says how to copy a bucket that has versions', async () => {
  await using target = await CommandSandbox.start('a key for one prefix');
  await setVersioning(box.client, 'bucket', 'Enabled');
  await box.putObjects({ 'tree/a': 'newer' });
  const source = ['--from-endpoint', box.proxy.endpoint, '--from-credentials', await box.credentialsFile()];
  const runImport = (...more: string[]) =>
    target.run('import', box.url('tree'), target.url('tree'), ...source, ...more);
  expect((await runImport()).err).toContain('--current-only');
  expect((await runImport('--current-only')).code).toBe(0);
  expect(await target.objects()).toEqual({ ...tree, 'tree/a': 'newer' });
});

test('the example policy of the documentation can upload a directory', async () => {
  const page = await readFile(new URL('../../docs/operating/access-keys.md', import.meta.url), 'utf8');
  const policy = JSON.parse(/<<'END'\n(.*?)^END/ms.exec(page)?.[1] ?? '') as { readonly Statement: object[] };
  await box.client.createBucket('runs');
  await box.usePolicy(policy.Statement);
  const upload = () => box.run('cp', '-r', box.path('from'), 's3://runs/trainer/run1');
  expect(await upload()).toMatchObject({ code: 0, last: { objects: 2 } });
  expect(await upload()).toMatchObject({ code: 0, last: { unchanged: 2 } });
});
