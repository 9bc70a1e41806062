/** What people type or paste is understood or refused, and never becomes something else. */
import { execFileSync } from 'node:child_process';
import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { freePort } from '../../tools/engines/child.ts';
import { TestSite } from '../support/joined-sites.ts';
import { runHere, runWithText } from '../support/run-command.ts';

const variable = ['$', '{ROOT_SECRET}'].join('');

async function scratch(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-typed-'));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  return folder;
}

/** Resolves with a site that has never started. */
async function emptySite(): Promise<TestSite> {
  const site = await TestSite.start('a');
  await site.stop();
  await site.erase();
  return site;
}

test('a shorthand never becomes a new directory, but an existing directory keeps its name', async () => {
  const folder = await scratch();
  await using site = await emptySite();
  for (const name of ['disk{1...4}', `a ${folder}/b`, '~/x', variable, 'disk*', 'S3://bucket'])
    await expect(site.start({ volumes: `${folder}/${name}` }), name).rejects.toThrow('would create a directory');
  expect(await readdir(folder)).toEqual([]);
  await mkdir(join(folder, 'disk{1...4}'));
  await site.start({ volumes: join(folder, 'disk{1...4}') });
  await site.stop();
  await site.start();
  const added = await runHere('volume', 'add', `${folder}/disk{5...8}`, '--dir', site.directory);
  expect(added.err).toContain('not expand patterns');
  expect((await runHere('serve', '--dir', `${folder}/~/x`)).err).toContain('not expand ~');
});

test('the name of a variable never becomes the secret of a store', async () => {
  await using site = await emptySite();
  await expect(site.start({ rootAccessKeyId: 'root', rootSecretKey: variable })).rejects.toThrow('name of a variable');
  await site.start({ rootSecretKey: 'a-real-secret' });
  await expect(site.admin.replaceRootKey({ secretAccessKey: variable })).rejects.toThrow('name of a variable');
  await site.stop();
  await expect(site.start({ rootSecretKey: variable })).rejects.toThrow('name of a variable');
  await site.start({ rootSecretKey: 'a-real-secret' });
});

test('the name of a variable never becomes the key of a new site', async () => {
  const [folder, key] = [await scratch(), variable.replace('ROOT', 'THE_LONG_NAME_OF_THE_SITES')];
  const [refusal, address] = ['the site key is the name of a variable', `127.0.0.1:${await freePort()}`];
  expect((await runHere('node', 'rekey', key, '--dir', folder)).err).toContain(refusal);
  const peers = ['--node-peers', address, '--node-address', address, '--catalog', 'managed', '--listen', '127.0.0.1:0'];
  const served = await runWithText(['serve', '--dir', folder, ...peers], { COPYSET_SITE_KEY: key });
  expect(served.err).toContain(refusal);
});

test('a shorthand never becomes the directory of uploads, of plots or of a target', async () => {
  const folder = await scratch();
  await using site = await TestSite.start('a', { buckets: 'models' });
  const [path, dir] = [join(folder, '~'), ['--dir', site.directory]];
  for (const args of [
    ['sync', folder, 's3://models', '--state-dir', path, ...dir],
    ['plan', 'model', '--out', path],
    ['target', 'add', 'nas', 's3://models', path, ...dir],
  ])
    expect((await runHere(...args)).err, args[0]).toContain('not expand ~');
  expect(await readdir(folder)).toEqual([]);
});

test('a secret and a policy may have a byte order mark, and UTF-16 is named', async () => {
  const folder = await scratch();
  const [secret, policy] = [join(folder, 'secret'), join(folder, 'policy')];
  await using site = await emptySite();
  await writeFile(secret, '\ufeffa-real-secret\r\n', 'utf16le');
  await expect(site.start({ rootAccessKeyId: 'root', rootSecretKeyFile: secret })).rejects.toThrow('is in UTF-16');
  await writeFile(secret, '\ufeffa-real-secret\r\n');
  await site.start();
  expect(site.server.credentials.secretAccessKey).toBe('a-real-secret');
  const Statement = [{ Effect: 'Allow', Action: 's3:GetObject', Resource: 'arn:aws:s3:::models/*' }];
  await writeFile(policy, `\ufeff${JSON.stringify({ Version: '2012-10-17', Statement })}`);
  const created = await runHere('key', 'create', 'reader', '--policy', policy, '--dir', site.directory);
  expect(created).toMatchObject({ code: 0 });
});

/** Pastes the command that begins with these words into a shell, and returns the argument after them. */
function pastedArgument(message: string, words: string): string {
  const line = message.split('`').find((part) => part.startsWith(`copyset ${words} `)) ?? expect.unreachable(message);
  const script = `copyset() { shift ${words.split(' ').length}; printf %s "$1"; }; ${line}`;
  return execFileSync('bash', ['-c', script], { encoding: 'utf8' });
}

test.each(['$(echo x)', 'a\u001b`b`'])('the hints of `cat` and `volume add` keep the name %j', async (name) => {
  const path = join(await scratch(), name);
  await using site = await TestSite.start('a', { buckets: 'models' });
  const folder = `s3://models/${name}/`;
  const missing = await runHere('cat', `${folder}missing`, '--dir', site.directory);
  expect(pastedArgument(missing.err, 'ls')).toBe(folder);
  const added = await runHere('volume', 'add', path, '--dir', site.directory);
  expect(pastedArgument(added.err, 'volume drain')).toBe(path);
});

test('a relative directory of this machine never becomes a target on another one', async () => {
  await using site = await TestSite.start('a');
  const add = ['target', 'add', 'nas', 's3://models', 'copies', '--admin-url', site.server.endpoint];
  const { err } = await runWithText(add, { AWS_ACCESS_KEY_ID: 'root', AWS_SECRET_ACCESS_KEY: 'a-real-secret' });
  expect(err).toContain('it must be absolute');
});

test('`config show` reads a list with spaces, and hides a password among the parameters', async () => {
  const { out } = await runHere('config', 'show', '--buckets', 'a1a, b2b', '--catalog', 'postgres://h/db?password=xyz');
  expect(out).toContain('"a1a,b2b"');
  expect(out).toContain('"postgres://h/db?password=…"');
});

test.each([
  [['--volumes', '/mnt/a', '--volumes', '/mnt/b'], '"/mnt/a,/mnt/b"'],
  [['--volumes', '2', '--volumes', '/mnt/a'], '"/mnt/a"'],
  [['--volumes', 'hdfs://h1,h2/a, /mnt/b'], '"hdfs://h1,h2/a,/mnt/b"'],
  [['--volumes', 'hdfs://h1/a  hdfs://h2/a'], '"hdfs://h1/a,hdfs://h2/a"'],
  [['--webhooks', 'a=http://h1/x,y, b=http://h2/x'], '"a=http://h1,b=http://h2"'],
  [['--cache', 'redis://h1?ttl=1h, redis://h2'], '"redis://h1,redis://h2"'],
])('no item of a list is lost: %j', async (flags, shown) => {
  expect((await runHere('config', 'show', ...flags)).out).toContain(shown);
});
