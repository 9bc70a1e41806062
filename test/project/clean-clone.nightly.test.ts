import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { pythonTool } from '../api/s3/stock-clients/python-tool.ts';
import type { Ready } from '../support/dev-process.ts';
import { followFirstSteps, shell, Terminal, userEnvironment } from './first-steps.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const installTimeoutMs = 600_000;
let folder: string;
let clone: string;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-clone-'));
  clone = join(folder, 'clone');
  await promisify(execFile)('git', ['clone', '-q', '--depth=1', `file://${root}`, clone]);
});

afterAll(async () => {
  await rm(folder, { recursive: true });
});

/** Runs `npm start` without a terminal, then sends SIGTERM. Returns the ready message and the exit code. */
async function npmStart(): Promise<{ ready: Ready; err: string; code: unknown }> {
  const args = ['start', '--silent', '--', '--json', '--listen', '127.0.0.1:0', '--dir', join(folder, 'data')];
  const npm = spawn('npm', args, { cwd: clone, env: userEnvironment, stdio: ['ignore', 'pipe', 'pipe'] });
  let err = '';
  npm.stderr.on('data', (chunk: Buffer) => {
    err += chunk.toString();
  });
  const closed = once(npm, 'close');
  const lines: string[] = [];
  for await (const line of createInterface({ input: npm.stdout })) {
    lines.push(line);
    process.kill((JSON.parse(line) as Ready).pid, 'SIGTERM');
  }
  const [code] = await closed;
  expect(lines, err).toHaveLength(1);
  return { ready: JSON.parse(lines[0] ?? '') as Ready, err, code: code as unknown };
}

test('npm start works in a fresh clone and installs only once', { timeout: installTimeoutMs }, async () => {
  const first = await npmStart();
  expect(first.code).toBe(0);
  expect(first.err).toMatch(/installing dependencies.*building the web console \.\.\.\n$/s);
  const second = await npmStart();
  expect([second.code, second.err]).toEqual([0, '']);
  expect(second.ready.accessKeyId).toBe(first.ready.accessKeyId);
  expect(await shell(clone, ['git status --porcelain'])).toMatchObject({ code: 0, out: '' });
});

test('npm install and npm pack leave the sources of a clone as they are', { timeout: installTimeoutMs }, async () => {
  const lines = ['npm install --no-audit >&2', 'npm pack --dry-run --silent >&2', 'git status --porcelain'];
  expect(await shell(clone, lines)).toMatchObject({ code: 0, out: '' });
});

test("the README's first commands store an object and lead to a repair", { timeout: installTimeoutMs }, async () => {
  await using terminal = new Terminal(clone, 'npm', ['start', '--', '--listen', '127.0.0.1:0']);
  await followFirstSteps(terminal);
});

const tools = [await pythonTool('awscli'), await pythonTool('boto3')] as const;
const missing = tools.flatMap((tool) => ('missing' in tool ? tool.missing : []));
const title = ['the lines that it prints are all that a stranger needs', ...missing].join(', skipped: ');

test.skipIf(missing.length > 0)(title, { timeout: 600_000 }, async () => {
  const [aws = '', boto3 = ''] = tools.map((tool) => ('python' in tool ? tool.python : ''));
  await using terminal = new Terminal(clone, 'npm', [
    'start',
    '--',
    '--listen',
    '127.0.0.1:0',
    '--dir',
    join(folder, 'pasted'),
  ]);
  const [settings = '', ...commands] = await terminal.linesToPaste();

  const see = 'aws s3 ls s3://models; aws s3 rb --force s3://models; echo $HF_ENDPOINT';
  const pasted = await shell(clone, [`PATH=${dirname(aws)}:$PATH`, settings, ...commands, see]);
  expect(pasted).toMatchObject({ code: 0, out: expect.stringContaining(' README.md\n') as unknown });
  expect(pasted.out).toMatch(/\/_hf\/hub\n$/);

  const listBuckets = `${boto3} -c 'import boto3; boto3.client("s3").list_buckets()'`;
  expect(await shell(clone, [settings, listBuckets])).toMatchObject({ code: 0 });

  const status = [settings, commands[0], 'copyset status'].join('\n');
  expect(JSON.parse((await shell(clone, [status])).out)).toMatchObject({ state: 'serving', underReplicatedBlocks: 0 });
  await terminal.interrupt();
  expect(await shell(clone, [status])).toMatchObject({
    code: 3,
    err: expect.stringContaining('no server is running') as unknown,
  });
});
