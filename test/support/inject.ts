/**
 * Makes single system calls of a running process fail on chosen files, with strace. It needs the right to trace,
 * usually root.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import type { Readable } from 'node:stream';

/** The reason if calls cannot be made to fail here. */
export const whyNoInjection = ((): string | undefined => {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return 'needs root on Linux, to trace';
  return spawnSync('strace', ['-V']).error === undefined ? undefined : 'needs strace';
})();

export type Injection = {
  readonly pid: number;
  /** Only calls on these files fail. */
  readonly paths: readonly string[];
  /** Names of system calls, separated by commas. */
  readonly calls: string;
  /** In the syntax of strace, such as `error=EIO`. */
  readonly what: string;
};

/** `await using` ends the fault. */
export class InjectedFault {
  readonly #strace: ChildProcess;
  readonly #ended: Promise<unknown>;
  #injected = 0;

  private constructor(strace: ChildProcess) {
    this.#strace = strace;
    // strace also ends by itself, when the traced process does.
    this.#ended = once(strace, 'exit');
    strace.stderr?.on('data', (chunk: Buffer) => {
      this.#injected += chunk.toString().split('(INJECTED)').length - 1;
    });
  }

  /** Resolves when the process is traced. */
  static async into({ pid, paths, calls, what }: Injection): Promise<InjectedFault> {
    const filters = paths.flatMap((path) => ['-P', path]);
    const rules = ['-e', `trace=${calls}`, '-e', `inject=${calls}:${what}`];
    const strace = spawn('strace', ['-f', '-p', String(pid), ...filters, ...rules], {
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    const fault = new InjectedFault(strace);
    await once(strace.stderr as Readable, 'data'); // strace reports the process that it attached to
    return fault;
  }

  /** Number of calls that failed so far. */
  get injected(): number {
    return this.#injected;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#strace.kill('SIGINT');
    await this.#ended;
  }
}
