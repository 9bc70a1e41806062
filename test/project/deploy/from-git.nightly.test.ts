/**
 * Installs Copyset from a git URL with the commands of the guides, and compares it with the built package. The
 * repository is a copy of the work tree, so it has the changes that are not committed yet.
 *
 * @module-tag release
 */
import { cp, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import manifest from '../../../package.json' with { type: 'json' };
import { root } from '../../../tools/process.ts';
import { output } from '../../api/s3/stock-clients/support/presence.ts';
import { followFirstSteps, shell, Terminal } from '../first-steps.ts';
import { releaseFile } from './release-files.ts';

const guide = await readFile(join(root, 'docs/operating/install.md'), 'utf8');
let folder: string;

/** Returns the command of the guide that begins with these words and names a git URL. */
function documented(start: string): string {
  const command = guide.split('\n').find((line) => line.startsWith(`    ${start}`) && line.includes('git+URL'));
  if (command === undefined) throw new Error(`The guide has no command "${start}" with a git URL.`);
  return command.trim().replace('git+URL', `git+file://${folder}/repository`);
}

/** Runs the lines in the temporary folder, and returns what they print. */
async function enter(...lines: readonly string[]): Promise<string> {
  const { code, out, err } = await shell(folder, lines);
  expect(code, out + err).toBe(0);
  return out;
}

/** The command `copyset` of a prefix follows the README in an empty folder, and serves the console. */
async function expectWorkingCommand(prefix: string): Promise<void> {
  const home = await mkdtemp(join(folder, 'home-'));
  await cp(join(root, 'README.md'), join(home, 'README.md'));
  await using terminal = new Terminal(home, join(folder, prefix, 'bin/copyset'), ['dev', '--listen', '127.0.0.1:0']);
  await followFirstSteps(terminal);

  const [link = ''] = /http:\S+#link=\S+/.exec(terminal.shown) ?? [];
  const [, script = ''] = /src="(\/assets\/.*?)"/.exec(await (await fetch(link)).text()) ?? [];
  const response = await fetch(new URL(script, link));
  expect([response.status, response.headers.get('content-type')]).toEqual([200, expect.stringContaining('javascript')]);
}

/** Compares all files, including those of the dependencies. Only Node's cache of compiled code may differ. */
async function expectSameAsPackage(prefix: string): Promise<void> {
  expect(await enter(`diff -rq --exclude=.cache package/lib ${prefix}/lib`)).toBe('');
}

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-git-'));
  await enter(
    'git init -q repository && cd repository',
    `git --work-tree=${root} add --all`,
    'git -c user.name=Test -c user.email=test@example.com -c commit.gpgsign=false commit -qm Copyset',
  );
  await enter(`npm install --global --prefix ${folder}/package ${await releaseFile('npm', folder)}`);
});

afterAll(async () => {
  await rm(folder, { recursive: true, force: true });
});

test("the README's first steps work with the package", async () => {
  await expectWorkingCommand('package');
});

test("the README's first steps work with an installation from git, which has the files of the package", async () => {
  await enter(`${documented('npm install --global')} --prefix ${folder}/git`);
  await expectSameAsPackage('git');
  await expectWorkingCommand('git');
});

test('an installation from git replaces an earlier one', async () => {
  await enter('cp -a package earlier', 'touch earlier/lib/node_modules/copyset/src/obsolete.js');
  await enter(`${documented('npm install --global')} --prefix ${folder}/earlier`);
  await expectSameAsPackage('earlier');
  expect(await enter('earlier/bin/copyset --version')).toBe(`${manifest.version}\n`);
});

test('a project gets the library from git', async () => {
  const program = `
    import { startServer } from 'copyset';
    import 'copyset/cache';
    import 'copyset/locks';
    await using server = await startServer();
    console.log((await server.admin.status()).state);`;
  await mkdir(join(folder, 'project'));
  await writeFile(join(folder, 'project/package.json'), '{ "type": "module" }');
  await writeFile(join(folder, 'project/main.js'), program);
  await enter('cd project', documented('npm install --save-dev'));
  expect(await enter('node project/main.js')).toBe('serving\n');
});

test('pip installs the Python package from git', async () => {
  await output('python3', ['-m', 'venv', join(folder, 'venv')], process.env);
  await output('sh', ['-ec', `. ${folder}/venv/bin/activate; ${documented('pip install')}`], process.env);
  const program = 'import copyset, importlib.metadata as m; print(copyset.commit.__name__, m.version("copyset"))';
  expect(await enter(`venv/bin/python -c '${program}'`)).toBe(`commit ${manifest.version}\n`);
});
