/** Every kind of import leaves no folder that only looks complete, also if it is interrupted. */
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { contentOf } from '../../../../test/support/bucket-content.ts';
import { CommandSandbox } from '../../../../test/support/command-sandbox.ts';
import { setVersioning } from './s3-objects.ts';

let source: CommandSandbox;
let target: CommandSandbox;

beforeEach(async () => {
  [source, target] = await Promise.all([CommandSandbox.start(), CommandSandbox.start()]);
});

afterEach(async () => {
  for (const box of [source, target]) await box[Symbol.asyncDispose]();
});

const saved = (text: string) => ({ 't/A': text, 't/b': text, 't/_SUCCESS': text });

async function importWith(...flags: readonly string[]) {
  const from = ['--from-endpoint', source.proxy.endpoint, '--from-credentials', await source.credentialsFile()];
  return target.run('import', source.url(), target.url(), ...from, ...flags);
}

function denyAtSource(ending: string): void {
  source.proxy.decide = (asked) => (asked.target.endsWith(ending) ? 'deny' : undefined);
}

/** A full disk ends an import at once, and it cleans up no more than a killed one. */
function stopAt(method: string, name: string): void {
  target.proxy.next(1, 'full', (asked) => asked.method === method && asked.target.includes(name));
}

describe.each([
  { kind: 'without versions', flags: [] },
  { kind: 'with versions', flags: [], versioned: () => [source] },
  {
    kind: 'of current objects into a bucket with versions',
    flags: ['--current-only'],
    versioned: () => [source, target],
  },
  { kind: 'as a cache', flags: ['--as-cache'] },
])('an import $kind', ({ flags, versioned }) => {
  beforeEach(async () => {
    for (const { client } of versioned?.() ?? []) await setVersioning(client, 'bucket', 'Enabled');
  });

  const runImport = (...more: readonly string[]) => importWith(...flags, ...more);

  test('hides a last file while the others are replaced, also if it is interrupted', async () => {
    await source.putObjects(saved('old'));
    expect((await runImport()).code).toBe(0);
    await source.putObjects({ 't/A': 'new' });
    for (const name of ['t/A', 't/_SUCCESS']) {
      stopAt('PUT', name);
      expect((await runImport()).code).toBe(3);
      expect(await target.api.keys()).not.toContain('home/t/_SUCCESS');
    }
    expect((await runImport()).code).toBe(0);
    expect(await target.objects()).toEqual(await source.objects());
    expect(await runImport()).toMatchObject({ code: 0, last: { copied: 0, hidden: 0, gone: 0 } });
    if (flags.length === 0)
      expect(await contentOf(target.client, 'bucket')).toEqual(await contentOf(source.client, 'bucket'));
  });

  test('holds back a last file after a failure, and deletes it first', async () => {
    await source.putObjects({ ...saved('old'), other: '' });
    source.proxy.next(1, 'deny', (asked) => /t\/b(?!.*tagging)/.test(asked.target));
    expect((await runImport()).code).toBe(3);
    expect(await target.api.keys()).not.toContain('home/t/_SUCCESS');
    expect((await runImport()).code).toBe(0);
    for (const name of Object.keys(saved(''))) await source.client.delete(source.object(name));
    stopAt('DELETE', 't/_SUCCESS');
    expect((await runImport('--delete')).code).toBe(3);
    expect(await target.objects()).toEqual({ ...saved('old'), other: '' });
    expect((await runImport('--delete')).code).toBe(0);
    expect(await target.objects()).toEqual({ other: '' });
  });
});

test.each(['--delete', '--as-cache'])('%s deletes no commit', async (flag) => {
  const commit = 'run/.copyset/commits/999999999999.json';
  await source.putObjects({ [commit]: '{}', gone: '', other: '' });
  await importWith();
  for (const name of [commit, 'gone']) await source.client.delete(source.object(name));
  expect((await importWith(flag)).code).toBe(0);
  expect(await target.objects()).toEqual({ [commit]: '{}', other: '' });
});

test.each(['t/A', 't/_SUCCESS'])('a folder stays whole if the source cannot send %s', async (name) => {
  await source.putObjects(saved('old'));
  await importWith();
  await source.putObjects(saved('new'));
  denyAtSource(name);
  expect((await importWith('--parallel', '1')).code).toBe(3);
  expect(await target.objects()).toEqual(saved('old'));
});

test.each([
  { denied: '/b', left: { a: 'new', b: 'b' } },
  { denied: '/_SUCCESS', left: { a: 'old', b: 'b', _SUCCESS: '' } },
])('a deleted _SUCCESS vouches for no new file if the check of $denied fails', async ({ denied, left }) => {
  await source.putObjects({ a: 'old', b: 'b', _SUCCESS: '' });
  await importWith();
  for (const name of ['b', '_SUCCESS']) await source.client.delete(source.object(name));
  await source.putObjects({ a: 'new' });
  denyAtSource(denied);
  for (const flag of ['--delete', '--as-cache']) {
    expect((await importWith(flag, '--parallel', '1')).code).toBe(3);
    expect(await target.objects()).toEqual(left);
  }
});

test('no file is replaced if its last file may not be deleted', async () => {
  await source.putObjects(saved('old'));
  await importWith();
  await source.putObjects(saved('new'));
  target.proxy.decide = (asked) => (asked.method === 'DELETE' ? 'deny' : undefined);
  expect(await importWith()).toMatchObject({ code: 3, last: { copied: 0 } });
  expect(await target.objects()).toEqual(saved('old'));
});

test('--delete refuses a source without files, unless --force is given', async () => {
  await source.putObjects(saved('old'));
  await importWith();
  for (const name of Object.keys(saved(''))) await source.client.delete(source.object(name));
  await source.putObjects({ 't/': '' });
  const err = expect.stringMatching(/has no files.*\n {2}check the source/);
  expect(await importWith('--delete')).toMatchObject({ code: 3, err });
  expect(await target.objects()).toMatchObject(saved('old'));
  expect(await importWith('--delete', '--force')).toMatchObject({ code: 0, last: { deleted: 3 } });
  expect((await importWith('--delete')).code).toBe(0);
});

test('an import fails if a listed object never arrives', async () => {
  await source.putObjects({ a: 'a' });
  source.proxy.before = async (asked) => {
    if (asked.target.includes('list-type')) source.proxy.changeHeaders = () => ({ etag: '"other"' });
  };
  expect(await importWith()).toMatchObject({ code: 3, last: { failed: 1 } });
});
