/** Runs training jobs with launcher.py, one at a time. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { freePort, hasEnded, kill } from '../../../../tools/engines/child.ts';
import type { PythonTool } from '../../../api/s3/stock-clients/python-tool.ts';

export type Job = { readonly code: string; readonly args: readonly string[]; readonly ranks: number };

type Report = { pids?: number[]; before?: number; after?: number; hasSucceeded?: boolean };

export class Launcher {
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #reports: AsyncIterator<string>;
  #pids: readonly number[] = [];
  #log = '';

  constructor({ python }: PythonTool, { folder, wheel }: { folder: string; wheel: string }) {
    const group = { MASTER_ADDR: '127.0.0.1', GLOO_SOCKET_IFNAME: 'lo', OMP_NUM_THREADS: '1' };
    const env = { ...group, PATH: process.env.PATH, PYTHONPATH: wheel };
    this.#child = spawn(python, ['-u', join(import.meta.dirname, 'launcher.py')], { env, cwd: folder });
    this.#child.stderr.on('data', (text) => {
      this.#log += text;
    });
    this.#reports = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();
  }

  /** Resolves when all ranks have ended. `weights` has their sum before the job's first step, and after each step. */
  async run(job: Job, env: NodeJS.ProcessEnv) {
    this.#log = '';
    this.#child.stdin.write(`${JSON.stringify({ ...job, env, port: await freePort() })}\n`);
    const weights: number[] = [];
    for (;;) {
      const line = await this.#reports.next();
      if (line.done === true) throw new Error(`The launcher has ended: ${this.#log}`);
      const { pids, before, after, hasSucceeded } = JSON.parse(line.value) as Report;
      if (pids !== undefined) this.#pids = pids;
      if (before !== undefined) weights[0] ??= before;
      if (after !== undefined) weights.push(after);
      if (hasSucceeded !== undefined) return { hasSucceeded, weights, log: this.#log };
    }
  }

  /** Sends the signal to all ranks of the current job. */
  signal(signal: NodeJS.Signals): void {
    for (const pid of this.#pids) process.kill(pid, signal);
  }

  async stop(): Promise<void> {
    if (!hasEnded(this.#child)) this.signal('SIGKILL');
    await kill(this.#child);
  }
}
