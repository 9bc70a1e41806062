/** Runs the everyday commands from their bundle, in a copy of the sources that the tests may change. */
import { execFile } from 'node:child_process';
import {
  chmod,
  cp,
  mkdir,
  mkdtemp,
  readdir,
  readFile,
  rename,
  rm,
  stat,
  symlink,
  truncate,
  utimes,
  writeFile,
} from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { type Server, startServer } from '../../src/server/library/index.ts';
import { root } from '../../tools/process.ts';

/** A second start of Node would lose this preload, and print no report. */
const reporter = `
  const { createRequire } = process.getBuiltinModule('module');
  const v8 = process.getBuiltinModule('v8');
  const [setFlags, flags] = [v8.setFlagsFromString, []];
  v8.setFlagsFromString = (flag) => (flags.push(flag), setFlags(flag));
  process.on('exit', () => {
    const required = Object.keys(createRequire(process.execPath).cache);
    const { moduleLoadList, env } = process;
    console.error(JSON.stringify({ required, moduleLoadList, flags, poolThreads: env.UV_THREADPOOL_SIZE }));
  });
`;

type Report = { readonly required: string[]; readonly moduleLoadList: string[]; readonly poolThreads: string };

let clone: string;
let server: Server;

const cached = (name: string) => join(clone, 'node_modules/.cache/copyset', name);

/** `report` is undefined unless the command has run from the bundle. */
async function copyset(line: string, env: NodeJS.ProcessEnv = {}) {
  const preload = `--import=data:text/javascript,${encodeURIComponent(reporter)}`;
  const args = [preload, join(clone, 'bin/copyset.mjs'), ...line.split(' ')];
  const { stdout, stderr } = await promisify(execFile)(process.execPath, args, { cwd: clone, env });
  return { out: stdout, report: stderr === '' ? undefined : (JSON.parse(stderr) as Report) };
}

/** A bundle of files that have just changed is not trusted. */
async function untilBundled(): Promise<void> {
  await vi.waitUntil(async () => (await copyset('ls --help')).report, { timeout: 60_000 });
}

beforeAll(async () => {
  clone = await mkdtemp(join(tmpdir(), 'copyset-bundle-'));
  const filter = (path: string) => !/\.test\.ts$|\.md$/.test(path);
  for (const name of ['bin', 'src', 'planner', 'deploy/npm', 'package.json'])
    await cp(join(root, name), join(clone, name), { recursive: true, filter });
  await mkdir(join(clone, 'node_modules'));
  for (const name of await readdir(join(root, 'node_modules')))
    if (name !== '.cache') await symlink(join(root, 'node_modules', name), join(clone, 'node_modules', name));
  server = await startServer({ buckets: ['models'] });
  await untilBundled();
}, 120_000);

afterAll(async () => {
  await server.stop();
  await rm(clone, { recursive: true });
});

function variables(): NodeJS.ProcessEnv {
  const { accessKeyId, secretAccessKey } = server.credentials;
  return { AWS_ENDPOINT_URL: server.endpoint, AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey };
}

test('`ls` runs in the first process, without native packages and without the slow modules of Node', async () => {
  const { out, report } = await copyset('ls', variables());
  expect(out).toContain('"name":"models"');
  expect(report).toMatchObject({
    required: [],
    poolThreads: '128',
    flags: expect.arrayContaining(['--no-turbo-fast-api-calls']),
  });
  const slow =
    /^NativeModule (?:tls|http2|zlib|sqlite|child_process|fs\/promises|worker_threads|.*(?:amaro|undici).*)$/;
  expect(report?.moduleLoadList).toContain('NativeModule http');
  expect(report?.moduleLoadList.filter((name) => slow.test(name))).toEqual([]);
});

test('a local store is not asked for its status', async () => {
  const statusCalls = async () => {
    const metrics = await (await fetch(`${(await server.admin.status()).metrics}`)).text();
    return Number(/^copyset_admin_calls_total\{op="status",result="ok"\} (\d+)/m.exec(metrics)?.[1]);
  };
  const before = await statusCalls();
  expect((await copyset(`ls --dir ${server.directory}`)).out).toContain('"name":"models"');
  expect(await statusCalls()).toBe(before + 1);
});

test('a file is copied to the store and back', async () => {
  await copyset('cp package.json s3://models/', variables());
  expect((await copyset('cp s3://models/package.json copy.json', variables())).report).toBeDefined();
  expect(await readFile(join(clone, 'copy.json'))).toEqual(await readFile(join(clone, 'package.json')));
});

test('compiled code is used again, and replaced if it is damaged', async () => {
  await copyset('du', variables());
  const first = await stat(cached('du.code'));
  await copyset('du', variables());
  expect((await stat(cached('du.code'))).ino).toBe(first.ino);

  const damaged = (await readFile(cached('du.code'))).fill(0xff, first.size >> 1);
  await writeFile(cached('du.code'), damaged);
  expect((await copyset('du', variables())).out).toContain('"where":"s3://models/"');
  expect((await readFile(cached('du.code'))).equals(damaged)).toBe(false);
});

test('the compiled code of another kind of machine is replaced', async () => {
  const preload = encodeURIComponent("Object.defineProperty(process, 'arch', { value: 'other' })");
  const env = { NODE_OPTIONS: `--import=data:text/javascript,${preload}` };
  await copyset('wait --help', env);
  const { ino } = await stat(cached('wait.code'));
  await copyset('wait --help', { NODE_OPTIONS: env.NODE_OPTIONS.replace('other', 'third') });
  expect((await stat(cached('wait.code'))).ino).not.toBe(ino);
});

test("a read-only installation keeps compiled code in the user's folder, unless others may write to that", async () => {
  // A file in the place of the folder stops root, too.
  await using undo = new AsyncDisposableStack();
  const [folder, aside] = [join(clone, 'node_modules/.cache'), join(clone, 'aside')];
  await cp(cached('commands.bundle'), join(clone, 'bin/commands.bundle'));
  undo.defer(() => rm(join(clone, 'bin/commands.bundle')));
  await rename(folder, aside);
  await writeFile(folder, '');
  undo.defer(() => rm(folder).then(() => rename(aside, folder)));

  const own = join(clone, '.cache/copyset');
  await copyset('ls --help', { HOME: clone });
  await chmod(own, 0o777);
  expect((await copyset('du --help', { HOME: clone })).report).toBeDefined();
  expect(await readdir(own)).toEqual(['ls.code']);
});

test('a bundle that is cut off is built again', async () => {
  await truncate(cached('commands.bundle'), 1_000_000);
  expect((await copyset('ls --help')).report).toBeDefined();
});

test('a change of the sources takes effect at once, even with the same size and modification time', async () => {
  const path = join(clone, 'src/cli/client/commands/ls.ts');
  const { atime, mtime } = await stat(path);
  await writeFile(path, (await readFile(path, 'utf8')).replace('list buckets', 'LIST BUCKETS'));
  await utimes(path, atime, mtime);
  expect((await copyset('ls --help')).out).toContain('LIST BUCKETS');
  await untilBundled();
  expect((await copyset('ls --help')).out).toContain('LIST BUCKETS');
}, 120_000);

test('a server gets a process with its own settings', async () => {
  expect(await copyset('serve --help')).toEqual({ out: expect.stringContaining('copyset serve'), report: undefined });
});
