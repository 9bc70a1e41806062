import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { StoreStatus } from '../../src/contracts/admin/contract.ts';
import { readSection } from '../../tools/docs/markdown.ts';
import { pythonTool, type Ran, run } from '../api/s3/stock-clients/python-tool.ts';
import type { Ready } from '../support/dev-process.ts';
import { whole } from '../support/whole.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const installTimeoutMs = 600_000;
let folder: string;

/** A machine that has only npm and an older Node. */
const environment = {
  HOME: process.env.HOME,
  PATH: process.env.PATH?.split(':')
    .filter((each) => !each.includes('node_modules'))
    .join(':'),
  CI: 'true',
};

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-clone-'));
  await promisify(execFile)('git', ['clone', '-q', '--depth=1', `file://${root}`, join(folder, 'clone')]);
});

afterAll(async () => {
  await rm(folder, { recursive: true });
});

/** Runs `npm start` without a terminal, then sends SIGTERM. Returns the ready message and the exit code. */
async function npmStart(): Promise<{ ready: Ready; err: string; code: unknown }> {
  const args = ['start', '--silent', '--', '--json', '--listen', '127.0.0.1:0', '--dir', join(folder, 'data')];
  const npm = spawn('npm', args, { cwd: join(folder, 'clone'), env: environment, stdio: ['ignore', 'pipe', 'pipe'] });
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
});

test("the README's first commands store an object and lead to a repair", { timeout: installTimeoutMs }, async () => {
  const readme = await readFile(join(folder, 'clone/README.md'), 'utf8');
  const [start, ...commands] = indentedLines(readSection('README.md', 'Start'), 4);
  const status = commands.pop() ?? '';
  expect(start).toBe('npm start');
  await using terminal = new Terminal(['start', '--', '--listen', '127.0.0.1:0']);
  const setup = (await terminal.linesToPaste()).slice(0, 2);

  expect(await shell([...setup, ...commands])).toMatchObject({
    code: 0,
    out: expect.stringContaining(readme) as unknown,
  });

  // The store also looks safe before it has noticed the loss, so the volume must be lost in the same answer.
  const repair = async () => {
    const { safety, underReplicatedBlocks, volumes } = JSON.parse((await shell([...setup, status])).out) as StoreStatus;
    return {
      safety,
      underReplicatedBlocks,
      lost: volumes.filter(({ isLost }) => isLost).map(({ name }) => name),
      copies: volumes.filter(({ state, blocks }) => state === 'active' && blocks > 0).length,
    };
  };
  await expect
    .poll(repair, { timeout: 120_000, interval: 1000 })
    .toEqual({ safety: whole, underReplicatedBlocks: 0, lost: ['v2'], copies: 3 });
});

const tools = [await pythonTool('awscli'), await pythonTool('boto3')] as const;
const missing = tools.flatMap((tool) => ('missing' in tool ? tool.missing : []));
const title = ['the lines that it prints are all that a stranger needs', ...missing].join(', skipped: ');

test.skipIf(missing.length > 0)(title, { timeout: 600_000 }, async () => {
  const [aws = '', boto3 = ''] = tools.map((tool) => ('python' in tool ? tool.python : ''));
  await using terminal = new Terminal(['start', '--', '--listen', '127.0.0.1:0', '--dir', join(folder, 'pasted')]);
  const [settings = '', ...commands] = await terminal.linesToPaste();

  const see = 'aws s3 ls s3://models; aws s3 rb --force s3://models; echo $HF_ENDPOINT';
  const pasted = await shell([`PATH=${dirname(aws)}:$PATH`, settings, ...commands, see]);
  expect(pasted).toMatchObject({ code: 0, out: expect.stringContaining(' README.md\n') as unknown });
  expect(pasted.out).toMatch(/\/_hf\/hub\n$/);

  const listBuckets = `${boto3} -c 'import boto3; boto3.client("s3").list_buckets()'`;
  expect(await shell([settings, listBuckets])).toMatchObject({ code: 0 });

  const status = [settings, commands[0], 'copyset status'].join('\n');
  expect(JSON.parse((await shell([status])).out)).toMatchObject({ state: 'serving', underReplicatedBlocks: 0 });
  await terminal.interrupt();
  expect(await shell([status])).toMatchObject({
    code: 3,
    err: expect.stringContaining('no server is running') as unknown,
  });
});

/** Runs npm as in a terminal. Ctrl-C goes to all processes that it started. */
class Terminal {
  readonly #npm: ChildProcess;
  readonly #closed: Promise<unknown>;
  #shown = '';

  constructor(args: readonly string[]) {
    this.#npm = spawn('npm', args, { cwd: join(folder, 'clone'), env: environment, detached: true });
    this.#closed = once(this.#npm, 'close');
    this.#npm.stdout?.on('data', (chunk: Buffer) => {
      this.#shown += chunk.toString();
    });
  }

  /** Waits until the store is ready, and returns the commands that it suggests. */
  async linesToPaste(): Promise<string[]> {
    await expect.poll(() => this.#shown, { timeout: 60_000 }).toContain('Ctrl-C');
    return indentedLines(this.#shown.slice(this.#shown.indexOf('Paste')), 2);
  }

  async interrupt(): Promise<void> {
    const { pid, exitCode, signalCode } = this.#npm;
    if (pid !== undefined && exitCode === null && signalCode === null) process.kill(-pid, 'SIGINT');
    await this.#closed;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.interrupt();
  }
}

function indentedLines(text: string, spaces: number): string[] {
  return [...text.matchAll(new RegExp(`^ {${spaces}}(\\S.*)$`, 'gm'))].map(([, line = '']) => line);
}

/** Runs the lines in the clone, as if they were typed into a terminal. */
function shell(lines: readonly string[]): Promise<Ran> {
  return run('sh', ['-ec', [`cd ${join(folder, 'clone')}`, ...lines].join('\n')], environment);
}
