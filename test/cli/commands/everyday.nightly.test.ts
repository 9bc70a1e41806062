/**
 * The first steps of a new user, in the shell that `copyset dev` has prepared. Each error must lead to the next step.
 */
import { existsSync } from 'node:fs';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { output } from '../../api/s3/stock-clients/support/presence.ts';
import { CopysetProgram } from '../../support/dev-process.ts';
import { runWithText } from '../../support/run-command.ts';

let folder: string;
let dev: CopysetProgram;
let environment: Record<string, string>;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-everyday-'));
  await writeFile(join(folder, 'README.md'), 'hello');
  dev = new CopysetProgram(['dev', '--listen', '127.0.0.1:0', '--dir', join(folder, "it's mine")]);
  await dev.printed('Ctrl-C');
  const printed = dev.out.slice(dev.out.indexOf('Paste')).match(/^ {2}.*$/gm) ?? [];
  const script = [`cd ${folder}`, ...printed.map((line) => line.replace('aws s3', 'copyset')), 'env'].join('\n');
  const shown = await output('sh', ['-ec', script], {
    PATH: `${dirname(process.execPath)}:/usr/bin:/bin`,
    HOME: folder,
  });
  environment = Object.fromEntries([...shown.matchAll(/^(\w+)=(.*)$/gm)].map(([, name, value]) => [name, value]));
  environment.XDG_STATE_HOME = join(folder, 'state');
});

afterAll(async () => {
  dev.signal('SIGKILL');
  await dev.ended;
  await rm(folder, { recursive: true });
});

/** Returns everything that a terminal shows. `./` is the folder of the test. */
async function run(line: string, variables: Readonly<Record<string, string>> = {}) {
  const args = line.split(' ').map((word) => word.replace(/^\.\//, `${folder}/`));
  const { code, out, err } = await runWithText(args, { ...environment, ...variables });
  return { code, shown: (out + err).replaceAll('\r\x1b[K', '') };
}

const succeeds = (text: string) => ({ code: 0, shown: expect.stringContaining(text) as unknown });

test('the printed lines are enough for the commands of objects and for those of the store', async () => {
  expect(await run('cat s3://models/README.md')).toEqual({ code: 0, shown: 'hello' });
  expect(await run('bucket create s3://second')).toEqual(succeeds('second'));
  expect((await run('bucket ls')).shown).toMatch(/^models .* 1 +5 B /m);
  expect(await run('bucket quota second 20MB')).toEqual(succeeds('19 MiB'));
  expect((await run('rb s3://second')).shown).toContain('`copyset bucket quota second none`');
  await run('bucket quota second none');
  expect(await run('rb s3://second')).toEqual(succeeds('deleted'));
});

test('a healthy store fits on a few lines, and its volumes have short names', async () => {
  await expect.poll(async () => (await run('status')).shown).toMatch(/^Your data is intact: every block has 3 copies/);
  const { shown } = await run('status');
  const lines = shown.trimEnd().split('\n');
  expect(lines.length).toBeLessThanOrEqual(5);
  expect(lines.filter((line) => line.length > 100)).toEqual([]);
  expect(shown).toContain('(v1, v2, v3, v4)');
  expect(await run('volume heal v2')).toEqual(succeeds('scrub of v2 done'));
});

test.each([
  '{"PolicyName":"readonly","Policy":DOCUMENT}',
  '{"status":"success","policy":"readonly","policyInfo":{"PolicyName":"readonly","Policy":DOCUMENT},"isGroup":false}',
])('a key can be made from what `mc admin policy info` prints, and commands then use it: %s', async (printed) => {
  const statement = { Effect: 'Allow', Action: ['s3:GetObject'], Resource: ['arn:aws:s3:::*'] };
  const document = JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
  await writeFile(join(folder, 'policy'), printed.replace('DOCUMENT', document));
  const { shown } = await run('key create reader --policy ./policy');
  const [AWS_ACCESS_KEY_ID = '', AWS_SECRET_ACCESS_KEY = ''] = shown.match(/\w{20,}/g) ?? [];
  const key = { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY };
  expect(await run('cat s3://models/README.md', key)).toEqual({ code: 0, shown: 'hello' });
  expect((await run('rm s3://models/README.md', key)).shown).toContain('`copyset key set` changes it');
});

test('versioning can be enabled, and a deleted object read again', async () => {
  await run('mb s3://history');
  expect(await run('bucket versioning history')).toEqual(succeeds('is off'));
  expect(await run('bucket versioning history on')).toEqual(succeeds('is on'));
  await run('cp ./README.md s3://history/a');
  const version = (await run('ls --versions s3://history')).shown.trim().split(' ').at(-1);
  await run('rm s3://history/a');
  expect((await run('cat s3://history/a')).shown).toContain('`copyset ls --versions s3://history/a`');
  expect(await run(`cat s3://history/a --version-id ${version}`)).toEqual({ code: 0, shown: 'hello' });
  await run(`cp s3://history/a ./old --version-id ${version}`);
  expect(await readFile(join(folder, 'old'), 'utf8')).toBe('hello');
  await run(`cp s3://history/a s3://history/a --version-id ${version}`);
  expect(await run('cat s3://history/a')).toEqual({ code: 0, shown: 'hello' });
  expect(await run('bucket versioning history off')).toEqual(succeeds('is suspended'));
});

test.skipIf(!existsSync('/dev/full')).each(['ls', 'cat s3://models/README.md'])(
  '`%s` says in plain words that its output is full',
  async (line) => {
    const script = `node src/cli/main.ts ${line} 2>&1 >/dev/full; echo $?`;
    expect(await output('sh', ['-c', script], environment)).toBe(
      'copyset: cannot write the output: no space left on device\n  send the output to another file\n3\n',
    );
  },
);

test.each<[string, string, Record<string, string>?]>([
  ['cp ./README.md s3://missing/', '`copyset mb s3://missing` creates this bucket'],
  ['bucket quota missing 1GB', '`copyset mb s3://missing` creates this bucket'],
  ['bucket placement missing', '`copyset mb s3://missing` creates this bucket'],
  ['rb s3://models', '`copyset rm -r --versions s3://models`'],
  ['mb s3://models/key', 'without a key'],
  ['warmup s3://models', 'start the server with --cache'],
  ['warmup s3://models --pin', 'start the server with --cache'],
  ['warmup s3://models --pin', 'name its admin API with --admin-url', { COPYSET_DIR: '/nowhere' }],
  ['status --dir /nowhere', 'name yours with --dir, --config or --admin-url'],
  ['cp s3://models/README.md -', 'use `copyset cat`'],
  ['sync s3://models/README.md ./to', 'with `copyset cp`, without -r'],
  ['sync ./README.md s3://models', 'with `copyset cp`, without -r'],
  ['cat s3://models/README.md', 'the secret is wrong', { AWS_SECRET_ACCESS_KEY: 'mistyped' }],
  ['status --dir /nowhere', '`copyset dev --dir /nowhere`'],
  ['bucket frob', '(see `copyset bucket --help`)'],
  ['bucket quota models 0', '`none` removes the limit'],
  ['rm README.md', 'does not delete local files'],
  ['rm -r s3://models', 'delete 1 object under'],
  ['rm -r --yes s3://models/typo', 'Nothing matched; `copyset ls s3://models/`'],
  ['mv s3://models/README.md ./to --dry-run', 'would delete s3://models/README.md'],
  ['cp -r s3://models ./to --version-id 1', 'one version of one object'],
  ['export s3://models ./to', '`copyset sync s3://models/ '],
  ['export s3://models hdfs://nn:9870/to', '`copyset target add NAME s3://models/ hdfs://nn:9870/to`'],
  ['help cp', 'Usage: copyset cp'],
  ['cp a b s3://models', '(see `copyset cp --help`)'],
  ['cp - s3://models/a', 'save it to a file first'],
  ['cp s3://models/* ./', '--include PATTERN'],
  ['cp -r s3://models ./to --dry-run', 'nothing was changed'],
  ['cat s3://models/dir/missing', '`copyset ls s3://models/dir/`'],
  ['ls s3://models/missing', 'No object begins with'],
  ['mb s3://models', 'exists already'],
  ['bucket quota models 20', 'one of B, KiB, MiB'],
  ['key create bob', '"Effect": "Allow"'],
  ['key rm bob', '`copyset key ls`'],
  ['volume forget v1', '`copyset volume drain v1`'],
  ['ls --endpoint http://127.0.0.1:1', 'at 127.0.0.1:1'],
  ['import s3://one s3://two --from-endpoint http://127.0.0.1:1', 'check --from-endpoint'],
  ['ls', 'this key is unknown', { AWS_ACCESS_KEY_ID: 'MISTYPED' }],
])('`%s` says: %s', async (line, advice, variables) => {
  expect((await run(line, variables)).shown).toContain(advice);
});
