import { writeFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { CommandSandbox } from '../../test/support/command-sandbox.ts';
import { runWithText } from '../../test/support/run-command.ts';
import { testKey } from '../../test/support/s3-api.ts';
import { commands } from './all-commands.ts';
import { runProgram } from './program.ts';

/** The store does not exist, so a command that goes ahead fails with a message of its own. */
function run(line: string, answer?: string) {
  const readLine = answer === undefined ? undefined : async () => answer;
  return runWithText([...line.split(' '), '--dir', '/nowhere'], {}, true, readLine);
}

/** The arguments with which a command deletes, if it does not always do so. */
const deleting: Readonly<Record<string, string>> = {
  rm: 's3://one/a --versions',
  sync: 's3://one s3://two --delete',
  import: 's3://one s3://two --delete',
  export: 's3://one s3://two --delete',
  undo: 's3://one --forget',
  unreplicated: '--discard --force',
  'backup rm': '/backups 12345678 --force',
};

test('all commands that delete have a question', () => {
  const deletes = commands.filter(
    ({ name, options }) =>
      /\b(rm|rb|prune|forget|leave|accept)\b/.test(name) ||
      options.some((option) => ['yes', 'delete', 'discard', 'forget'].includes(option)),
  );
  // `cache rm` deletes one value, and `target add --delete` only changes a setting.
  expect(deletes.filter(({ question }) => !question).map(({ name }) => name)).toEqual(['target add', 'cache rm']);
});

const askingFirst = commands.filter(({ name, question, previews }) => name in deleting || (question && !previews));

describe.each(askingFirst)('$name', ({ name, arguments: taken }) => {
  const args = deleting[name] ?? taken.filter(({ optional }) => !optional).map(() => 'name');
  const line = [name, args].flat().join(' ');

  test('stops unless the answer is yes', async () => {
    const { code, err } = await run(line, '');
    expect([code, err]).toEqual([3, expect.stringMatching(/^.*\? \[y\/N\] Nothing was changed.\n$/)]);
  });

  test('does the same after yes, with --yes, and without a terminal', async () => {
    const inScript = await run(line);
    expect(inScript.err).toMatch(/^copyset: /);
    expect(await run(`${line} --yes`, 'no')).toEqual(inScript);
    expect((await run(line, 'y')).err.split('[y/N] ')[1]).toBe(inScript.err);
  });
});

test.each([
  'key rm KEY --json',
  'node forget n1 --dry-run',
  'rm s3://one/a',
  'sync s3://one s3://two',
  'undo s3://one --since 1h',
  'unreplicated --discard',
  'backup rm /backups 12345678',
])('`%s` does not ask', async (line) => {
  expect(await run(line, 'no')).toEqual(await run(line));
});

test.each([
  ['rm -r s3://bucket/to', ['to/changed', 'to/new']],
  ['rm -r --versions s3://bucket/to', ['to/changed', 'to/new']],
  ['rm --versions s3://bucket/to/changed', ['to/changed', 'to/new', 'to/old']],
  ['sync --delete s3://bucket/from s3://bucket/to', ['to/changed', 'to/new', 'to/old']],
])('`%s` keeps what is written while its question is open', async (line, left) => {
  await using sandbox = await CommandSandbox.start();
  const { api, environment } = sandbox;
  const answer = (readLine: () => Promise<string>) => runWithText(line.split(' '), environment, true, readLine);
  for (const key of ['from/a', 'to/changed', 'to/old']) await api.put(`/bucket/${key}`, 'old');
  const { code } = await answer(async () => {
    for (const key of ['to/changed', 'to/new']) await api.put(`/bucket/${key}`, 'new');
    return 'y';
  });
  expect([code, await api.keys()]).toEqual([3, ['from/a', ...left]]);
  expect((await answer(async () => 'y')).code).toBe(0);
  expect(await api.keys()).not.toContain('to/changed');
});

test('a confirmed `rm -r` needs no permission to read', async () => {
  await using sandbox = await CommandSandbox.start();
  await sandbox.api.put('/bucket/a', 'old');
  await sandbox.usePolicy([{ Effect: 'Allow', Action: ['s3:ListBucket', 's3:DeleteObject'], Resource: '*' }]);
  const { code } = await runWithText(['rm', '-r', 's3://bucket'], sandbox.environment, true, async () => 'y');
  expect([code, await sandbox.api.keys()]).toEqual([0, []]);
});

test('`sync --delete` accepts a source that grows while its question is open, but not one that shrinks', async () => {
  await using sandbox = await CommandSandbox.start();
  const { api, environment } = sandbox;
  const args = ['sync', '--delete', 's3://bucket/from', 's3://bucket/to'];
  const syncAfter = async (change: () => Promise<unknown>) =>
    (await runWithText(args, environment, true, () => change().then(() => 'y'))).code;
  for (const key of ['from/a', 'to/extra']) await api.put(`/bucket/${key}`, 'old');
  expect(await syncAfter(() => api.put('/bucket/from/b', 'new'))).toBe(0);
  expect(await syncAfter(() => api.storage.store.delete('bucket', 'from/a'))).toBe(3);
  expect(await api.keys()).toEqual(['from/b', 'to/a', 'to/b']);
});

test('a confirmed `sync --delete` keeps what is written while it copies', async () => {
  await using sandbox = await CommandSandbox.start();
  await sandbox.api.put('/bucket/copied', 'data');
  await sandbox.writeFiles({ 'to/extra': 'old', 'to/rewritten': 'old' });
  let hasWritten = false;
  const print = (text: string) => {
    if (hasWritten || !text.includes('bucket/copied')) return;
    hasWritten = true;
    for (const name of ['to/late', 'to/rewritten']) writeFileSync(sandbox.path(name), 'newer');
  };
  const key = { AWS_ACCESS_KEY_ID: testKey.accessKeyId, AWS_SECRET_ACCESS_KEY: testKey.secretAccessKey };
  const code = await runProgram(['sync', '--delete', 's3://bucket', sandbox.path('to')], {
    out: print,
    err: print,
    outBytes: async () => undefined,
    outIsTerminal: false,
    errIsTerminal: true,
    readLine: async () => 'y',
    environment: { ...key, ...sandbox.environment },
  });
  expect([code, await sandbox.files()]).toEqual([
    3,
    { 'to/copied': 'data', 'to/late': 'newer', 'to/rewritten': 'newer' },
  ]);
});
