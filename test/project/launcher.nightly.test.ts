import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';

const root = fileURLToPath(new URL('../..', import.meta.url));

/** Runs a program of bin/ after a line of JavaScript that simulates another machine. */
async function start(program: string, args: readonly string[], preparation = '') {
  const preload = `--import=data:text/javascript,${encodeURIComponent(preparation)}`;
  const child = spawn(process.execPath, [preload, `${root}bin/${program}`, ...args], {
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

test('an old Node is refused with the version to install', async () => {
  const { code, err } = await start('copyset.mjs', ['status'], pretend('versions', { node: '24.21.0' }));
  expect([code, err]).toEqual([3, 'copyset: Node 24.21.0 is too old; install Node 26 or newer.\n']);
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

test('the command gets the arguments, and its exit code is passed on', async () => {
  const { code, out, err } = await start('copyset.mjs', ['status', '--dir', '/nowhere']);
  expect([code, out]).toEqual([3, '']);
  expect(err).toMatch(/^copyset: no server is running for \/nowhere\n/);
});

test("programs run without V8's fast API calls, in which Node 26 can abort", async () => {
  const report = encodeURIComponent('console.error(process.execArgv.join(" "))');
  const preparation = `process.env.NODE_OPTIONS = '--import=data:text/javascript,${report}';`;
  expect((await start('copyset.mjs', ['--version'], preparation)).err).toContain('--no-turbo-fast-api-calls');
});
