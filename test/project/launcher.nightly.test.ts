import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cp, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';

const root = fileURLToPath(new URL('../..', import.meta.url));

/** Runs a program of bin/ after a line of JavaScript that simulates another machine. */
async function start(program: string, args: readonly string[], preparation = '', folder = root) {
  const preload = `--import=data:text/javascript,${encodeURIComponent(preparation)}`;
  const child = spawn(process.execPath, [preload, `${folder}bin/${program}`, ...args], {
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const ended = new Promise<number | string | null>((resolve) => {
    child.on('exit', (code, signal) => resolve(code ?? signal));
  });
  const [out, err, code] = await Promise.all([text(child.stdout), text(child.stderr), ended]);
  return { code, out, err };
}

async function text(stream: NodeJS.ReadableStream): Promise<string> {
  let all = '';
  for await (const chunk of stream) all += chunk.toString();
  return all;
}

function pretend(name: 'platform' | 'versions', value: unknown): string {
  return `Object.defineProperty(process, '${name}', { value: ${JSON.stringify(value)} });`;
}

test.each([
  ['win32', 'Windows is not supported'],
  ['sunos', 'sunos is not supported'],
])('%s is refused with one line', async (platform, reason) => {
  const { code, out, err } = await start('copyset.mjs', ['status'], pretend('platform', platform));
  expect([code, out]).toEqual([3, '']);
  expect(err).toMatch(new RegExp(`^copyset: ${reason}.*\n$`));
});

test.each([
  ['a clone', '18.20.0', 'Node 18.20.0 is too old; install Node 20 or newer.'],
  ['a clone', '20.20.2', 'Copyset needs a newer Node than 20.20.2. `npm ci` in FOLDER/ installs one.'],
  ['the npm package', '18.20.0', 'Node 18.20.0 is too old; install Node 24.15 or newer.'],
  ['the npm package', '20.20.2', 'Node 20.20.2 is too old; install Node 24.15 or newer.'],
])('%s, not installed, with Node %s: %s', async (what, node, message) => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-launcher-'));
  await cp(`${root}bin`, join(folder, 'bin'), { recursive: true });
  if (what === 'a clone') await writeFile(join(folder, 'package-lock.json'), '{}');
  const { code, err } = await start('copyset.mjs', ['status'], pretend('versions', { node }), `${folder}/`);
  await rm(folder, { recursive: true });
  expect([code, err]).toEqual([3, `copyset: ${message.replace('FOLDER', folder)}\n`]);
});

test('a port in use is reported before anything is installed, with a free one', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const { code, out, err } = await start('launch.mjs', ['start', '--listen', `127.0.0.1:${port}`]);
  server.close();
  expect([code, out]).toEqual([3, '']);
  expect(err).toMatch(/^copyset: port \d+ is already in use. Try: npm start -- --listen 127\.0\.0\.1:\d+\n$/);
});

test('the error for an unknown task lists the valid ones', async () => {
  const { code, err } = await start('launch.mjs', ['frob']);
  const tasks = 'start, test, test:ci, test:all, test:long, test:release, test:chaos, check, bench, ';
  expect([code, err]).toEqual([3, expect.stringContaining(`unknown task "frob"; known tasks: ${tasks}`)]);
});

test.each([
  ['in place of itself', ''],
  ['in a child that it mirrors, where Node is older', 'delete process.execve;'],
])('runs the command %s', async (_, preparation) => {
  const { code, out, err } = await start('copyset.mjs', ['status', '--dir', '/nowhere'], preparation);
  expect([code, out]).toEqual([3, '']);
  expect(err).toMatch(/^copyset: no server is running for \/nowhere\n/);
});

test('SIGKILL of the launcher also ends its child', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-launcher-'));
  const args = ['dev', '--json', '--dir', directory, '--listen', '127.0.0.1:0'];
  const preload = '--import=data:text/javascript,delete%20process.execve';
  const launcher = spawn(process.execPath, [preload, `${root}bin/copyset.mjs`, ...args], { stdio: 'pipe' });
  await once(launcher.stdout, 'data');
  launcher.kill('SIGKILL');
  // The output is closed only when the child has ended, too.
  await once(launcher, 'close');
  await rm(directory, { recursive: true });
});

test('an older Node starts the one that is installed as a package', async () => {
  const preparation = `delete process.execve; ${pretend('versions', { node: '20.20.2' })}`;
  expect(await start('copyset.mjs', ['--help'], preparation)).toMatchObject({ code: 0, err: '' });
});
