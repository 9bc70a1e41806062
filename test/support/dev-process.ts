/** Starts the product as a user does, in its own process, and ends or kills it. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import type { StoreStatus } from '../../src/contracts/admin/contract.ts';

const projectRoot = fileURLToPath(new URL('../..', import.meta.url));

/** The line that `copyset dev --json` prints when it is ready. */
export type Ready = {
  readonly endpoint: string;
  readonly admin: string;
  readonly directory?: string;
  /** URL of metrics and health. */
  readonly metrics: string;
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly pid: number;
  readonly volumes: readonly { readonly id: string; readonly path: string }[];
};

export type Ran = { readonly code: number | null; readonly out: string; readonly err: string };

/** Runs a command and waits for its end. */
export async function copyset(...args: readonly string[]): Promise<Ran> {
  const program = new CopysetProgram(args);
  const code = await program.ended;
  return { code, out: program.out, err: program.err };
}

/** Starts `copyset dev --json` on a free port; resolves when it is ready. */
export function startDev(directory: string, ...args: readonly string[]): Promise<DevProcess> {
  return whenReady(launchDev(directory, args));
}

/** Like `startDev`, but does not wait. */
export function launchDev(directory: string, args: readonly string[], launch?: Launch): CopysetProgram {
  return new CopysetProgram(['dev', '--json', '--listen', '127.0.0.1:0', '--dir', directory, ...args], launch);
}

export async function whenReady(program: CopysetProgram): Promise<DevProcess> {
  await program.printed('\n');
  return new DevProcess(program, JSON.parse(program.out.slice(0, program.out.indexOf('\n'))) as Ready);
}

export type Launch = {
  /** Directory of the program. */
  readonly root?: string;
  /** A command that runs another one, such as `strace -D`. */
  readonly under?: readonly string[];
};

/** A command in its own process. */
export class CopysetProgram {
  readonly #child: ChildProcess;
  readonly ended: Promise<number | null>;
  readonly args: readonly string[];
  out = '';
  err = '';

  constructor(args: readonly string[], { root = projectRoot, under = [] }: Launch = {}) {
    this.args = args;
    const [command = '', ...rest] = [...under, process.execPath, `${root}bin/copyset.mjs`, ...args];
    // The tests' own variable would be refused as a misspelling of COPYSET_RACK.
    const env = { ...process.env, COPYSET_TRACE: undefined };
    this.#child = spawn(command, rest, { stdio: ['ignore', 'pipe', 'pipe'], env });
    this.#child.stdout?.on('data', (chunk: Buffer) => {
      this.out += chunk.toString();
    });
    this.#child.stderr?.on('data', (chunk: Buffer) => {
      this.err += chunk.toString();
    });
    this.ended = once(this.#child, 'close').then(([code]) => code as number | null);
  }

  get pid(): number {
    return this.#child.pid as number;
  }

  /** Resolves when stdout contains the text; rejects if the program ends without it. */
  async printed(text: string): Promise<void> {
    while (!this.out.includes(text)) {
      const more = once(this.#child.stdout as Readable, 'data');
      const ended = this.ended.then((code) => code ?? 'a signal');
      const end = await Promise.race([more.then(() => undefined), ended]);
      if (end !== undefined && !this.out.includes(text)) throw new Error(`copyset ended with ${end}: ${this.err}`);
    }
  }

  signal(name: NodeJS.Signals): void {
    this.#child.kill(name);
  }
}

/** A running store; `await using` ends it. */
export class DevProcess {
  readonly #program: CopysetProgram;
  readonly ready: Ready;

  constructor(program: CopysetProgram, ready: Ready) {
    this.#program = program;
    this.ready = ready;
  }

  get out(): string {
    return this.#program.out;
  }

  /** The log so far. A line may arrive after the reply that it explains, so wait for it with `expect.poll`. */
  get err(): string {
    return this.#program.err;
  }

  /** The complete lines of the audit log so far. */
  get audit(): Record<string, unknown>[] {
    const lines = this.err.split('\n').slice(0, -1);
    return lines
      .filter((line) => line.includes('"kind":"audit"'))
      .map((line) => JSON.parse(line) as Record<string, unknown>);
  }

  /** Asks through the socket. `serve` prints its directory, while `dev` only has it among its arguments. */
  status(): Promise<StoreStatus> {
    const { args } = this.#program;
    return connectAdmin(this.ready.directory ?? args[args.lastIndexOf('--dir') + 1] ?? '').status();
  }

  /** Sends the signal and returns the exit code, or null if the signal ended the process. */
  end(signal: NodeJS.Signals = 'SIGTERM'): Promise<number | null> {
    this.#program.signal(signal);
    return this.#program.ended;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.end('SIGKILL');
  }
}
