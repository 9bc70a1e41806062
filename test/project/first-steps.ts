/** Follows the first steps of the README as a user would, in a clone or with an installed command. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect } from 'vitest';
import type { StoreStatus } from '../../src/contracts/admin/contract.ts';
import { readSection } from '../../tools/docs/markdown.ts';
import { type Ran, run } from '../api/s3/stock-clients/python-tool.ts';
import { whole } from '../support/whole.ts';

/** A user has neither the programs of our node_modules nor the variables that npm sets for its scripts. */
export const userEnvironment = {
  HOME: process.env.HOME,
  PATH: process.env.PATH?.split(':')
    .filter((each) => !each.includes('node_modules'))
    .join(':'),
  CI: 'true',
  // npm may need these to reach its registry.
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => /^NODE_EXTRA_CA_CERTS$|_proxy$/i.test(name))),
};

/** Runs the lines in the folder, as if they were typed into a terminal. */
export function shell(folder: string, lines: readonly string[]): Promise<Ran> {
  return run('sh', ['-ec', [`cd ${folder}`, ...lines].join('\n')], userEnvironment);
}

/** Runs a store as in a terminal. Ctrl-C goes to all processes that the command started. */
export class Terminal {
  readonly #child: ChildProcess;
  readonly #closed: Promise<unknown>;
  readonly folder: string;
  shown = '';

  constructor(folder: string, command: string, args: readonly string[]) {
    this.folder = folder;
    this.#child = spawn(command, args, { cwd: folder, env: userEnvironment, detached: true });
    this.#closed = once(this.#child, 'close');
    this.#child.stdout?.on('data', (chunk: Buffer) => {
      this.shown += chunk.toString();
    });
  }

  /** Waits until the store is ready, and returns the commands that it suggests. */
  async linesToPaste(): Promise<string[]> {
    await expect.poll(() => this.shown, { timeout: 60_000 }).toContain('Ctrl-C');
    return indentedLines(this.shown.slice(this.shown.indexOf('Paste')), 2);
  }

  async interrupt(): Promise<void> {
    const { pid, exitCode, signalCode } = this.#child;
    if (pid !== undefined && exitCode === null && signalCode === null) process.kill(-pid, 'SIGINT');
    await this.#closed;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.interrupt();
  }
}

/** Types the commands that follow `npm start`, and waits for the repair. The terminal's folder needs a README.md. */
export async function followFirstSteps(terminal: Terminal): Promise<void> {
  const { folder } = terminal;
  const readme = await readFile(join(folder, 'README.md'), 'utf8');
  const [start, ...commands] = indentedLines(readSection('README.md', 'Start'), 4);
  const status = commands.pop() ?? '';
  expect(start).toBe('npm start');
  const setup = (await terminal.linesToPaste()).slice(0, 2);

  expect(await shell(folder, [...setup, ...commands])).toMatchObject({
    code: 0,
    out: expect.stringContaining(readme) as unknown,
  });

  // The store also looks safe before it has noticed the loss, so the volume must be lost in the same answer.
  const repair = async () => {
    const { out } = await shell(folder, [...setup, status]);
    const { safety, underReplicatedBlocks, volumes } = JSON.parse(out) as StoreStatus;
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
}

function indentedLines(text: string, spaces: number): string[] {
  return [...text.matchAll(new RegExp(`^ {${spaces}}(\\S.*)$`, 'gm'))].map(([, line = '']) => line);
}
