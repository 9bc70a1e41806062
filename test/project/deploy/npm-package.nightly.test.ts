/**
 * Installs the npm package into an empty project, and uses it as a user would.
 *
 * @module-tag release
 */
import { execFile } from 'node:child_process';
import { glob, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { packaged, root } from '../../../tools/process.ts';
import { parseSource } from '../../../tools/tidy/source.ts';
import { S3Client } from '../../support/client.ts';
import { CopysetProgram, whenReady } from '../../support/dev-process.ts';
import { releaseFile } from './release-files.ts';

type LockedPackages = Readonly<Record<string, { readonly version: string; readonly dev?: true }>>;

const execute = promisify(execFile);
const env = { ...process.env, PATH: `${dirname(process.execPath)}${delimiter}${process.env.PATH}` };
const locked = (await readJson<{ packages: LockedPackages }>(join(root, 'package-lock.json'))).packages;
/** These modules are started, not imported. */
const programs = [
  'src/cli/main.js',
  'src/cli/bundled.js',
  'src/cli/server/dev-site/node-main.js',
  'src/store/replica/layout-planner-main.js',
  'src/server/threads/thread-main.js',
];
let folder: string;
let installed: string;
/** Everything that npm installed for the package. */
let dependencies: readonly { readonly name: string; readonly version: string; readonly inBundle: boolean }[];

async function readJson<T>(path: string): Promise<T> {
  return JSON.parse(await readFile(path, 'utf8')) as T;
}

function npm(...args: readonly string[]) {
  return execute('npm', [...args, '--no-audit', '--no-fund', '--prefer-offline'], { cwd: folder, env });
}

/** Compiles under `strict` and without `skipLibCheck`. Returns the errors. */
async function compile(name: string, text: string, ...flags: readonly string[]): Promise<string> {
  await writeFile(join(folder, name), text);
  const args = [packaged('tsc'), '--strict', '--module', 'nodenext', '--target', 'es2024', ...flags, name];
  return execute(process.execPath, args, { cwd: folder, env }).then(
    () => '',
    (error: Error & { stdout: string }) => error.stdout || error.message,
  );
}

function packagedFiles(pattern: string): Promise<string[]> {
  return Array.fromAsync(glob(`{bin,src,planner}/**/${pattern}`, { cwd: installed }));
}

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-npm-'));
  installed = join(folder, 'node_modules/copyset');
  const tarball = await releaseFile('npm', folder);
  await writeFile(join(folder, 'package.json'), '{ "type": "module" }');
  await npm('install', tarball);
  dependencies = JSON.parse((await npm('query', '#copyset *')).stdout) as typeof dependencies;
}, 600_000);

afterAll(async () => {
  await rm(folder, { recursive: true, force: true });
});

test('npx finds the command, and copyset dev serves the console and uses a worker thread', async () => {
  const args = ['dev', '--json', '--listen', '127.0.0.1:0', '--threads', '1', '--dir', join(folder, 'store')];
  const { stdout } = await execute('npx', ['--no', '--', 'copyset', '--help'], { cwd: folder, env });
  expect(stdout).toContain('dev');
  await using dev = await whenReady(new CopysetProgram(args, { root: `${installed}/` }));
  using client = new S3Client(dev.ready);
  await client.createBucket('bucket');
  await client.put('bucket', 'key', Buffer.from('abc'));
  expect((await client.get('bucket', 'key'))?.body.toString()).toBe('abc');
  const page = await (await fetch(dev.ready.admin)).text();
  const [, script = ''] = /src="(\/assets\/.*?)"/.exec(page) ?? [];
  expect((await fetch(dev.ready.admin + script)).headers.get('content-type')).toContain('javascript');
  expect(await (await fetch(`${dev.ready.admin}/licenses.md`)).text()).toContain('## react ');
  expect(await dev.end()).toBe(0);
});

test('the package contains the planner, which is loaded on demand', async () => {
  await execute(process.execPath, [join(installed, 'bin/copyset.mjs'), 'plan', 'model'], { cwd: folder });
});

test('the package contains the changelog, to which the errors about unknown names point', async () => {
  expect(await readFile(join(installed, 'CHANGELOG.md'), 'utf8')).toContain('### Upgrade steps');
});

test('a TypeScript program starts a store, uploads an object with the AWS SDK, and ends by itself', async () => {
  const tested = (name: string) => `${name}@${locked[`node_modules/${name}`]?.version}`;
  await npm('install', tested('@aws-sdk/client-s3'), tested('@types/node'));
  const page = await readFile(join(root, 'docs/library.md'), 'utf8');
  const [, example = ''] = /```ts\n(.*?)```/s.exec(page) ?? [];
  expect(await compile('example.ts', example, '--types', 'node')).toBe('');
  const ran = await execute(process.execPath, ['example.js'], { cwd: folder, timeout: 60_000 });
  expect(ran).toEqual({ stdout: 'models has 1 object\n', stderr: '' });
}, 300_000);

test('the types need no other package, and reject wrong calls', async () => {
  const program = `
    import { connectAdmin, startServer, type StoreStatus } from 'copyset';
    import { connectCache } from 'copyset/cache';
    import { connectLocks } from 'copyset/locks';
    await using server = await startServer({ volumes: 3, blockBytes: '1MiB', readAhead: 'off' });
    export const status: StoreStatus = await connectAdmin(server.directory).status();
    const cache = connectCache({ hosts: ['http://node1:9000'], credentials: server.credentials });
    export const token: number = (await connectLocks(server).acquire('models', 'job')).token;
    export const value: Uint8Array | undefined = await cache.get('results/a');
    // @ts-expect-error
    await startServer({ readAhead: 'of' });
    // @ts-expect-error
    await server.admin.createBucket();
    // @ts-expect-error
    await cache.set('results/a', 1);`;
  expect(await compile('types.ts', program, '--noEmit')).toBe('');
});

test('npm installs the versions of package-lock.json, also those of indirect dependencies', async () => {
  const tested = Object.entries(locked)
    .filter(([, { dev }]) => !dev)
    .map(([path, { version }]) => `${path.split('node_modules/').at(-1)}@${version}`);
  expect(dependencies.length).toBeGreaterThan(100);
  expect(dependencies.filter(({ name, version }) => !tested.includes(`${name}@${version}`))).toEqual([]);
  // That would also hold if the tested versions were the newest ones. So only native code may come from the registry.
  const fetched = dependencies.filter(({ inBundle }) => !inBundle).map(({ name }) => name);
  expect(fetched.filter((name) => !/koffi|blake-hash|crc32/.test(name))).toEqual([]);
  const manifest = await readJson<Record<string, object>>(join(installed, 'package.json'));
  for (const version of Object.values({ ...manifest.dependencies, ...manifest.optionalDependencies }))
    expect(version).toMatch(/^[\d.]+$/);
});

test('the package has no code that only tests use', async () => {
  const forTests = /\.(test|conformance|bench)\.|-arbitrary\.|(?<!^src\/base)\/memory\/|\/faults\//;
  const modules = await packagedFiles('*.js');
  expect(modules.filter((path) => forTests.test(path))).toEqual([]);

  const imported = new Set<string | undefined>();
  for (const path of await packagedFiles('*.d.ts')) {
    const source = path.includes('/generated/') ? path.replace(/d\.ts$/, 'js') : path.replace(/d\.ts$/, 'ts');
    const { imports } = parseSource(source, await readFile(join(root, source), 'utf8'));
    for (const { file } of imports) imported.add(file?.replace(/\.ts$/, '.js'));
  }
  expect(modules.filter((path) => !imported.has(path)).sort()).toEqual(
    ['src/server/library/index.js', ...programs].sort(),
  );
});

test('no module of the package refers to a TypeScript file', async () => {
  for (const path of await packagedFiles('*.{js,mjs}')) {
    expect(await readFile(join(installed, path), 'utf8'), path).not.toMatch(/['"][\w./-]+\.ts['"]/);
  }
});

test('all modules of the package find their dependencies', async () => {
  const program = `
    import { glob } from 'node:fs/promises';
    const programs = ${JSON.stringify(programs)};
    let loaded = 0;
    for await (const path of glob('{src,planner}/**/*.js')) {
      if (programs.includes(path)) continue;
      await import(process.cwd() + '/' + path);
      loaded += 1;
    }
    console.log(loaded);
    process.exit();`;
  const args = ['--input-type=module', '--eval', program];
  const { stdout } = await execute(process.execPath, args, { cwd: installed });
  expect(Number(stdout)).toBeGreaterThan(300);
});
