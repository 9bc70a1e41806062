/** Runs job.py, with one process for each rank. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { kill } from '../../../../tools/engines/child.ts';
import { awsEnvironment, type PythonTool } from '../../../api/s3/stock-clients/python-tool.ts';
import type { Missing } from '../../../api/s3/stock-clients/support/presence.ts';
import { programsOf } from '../../../project/deploy/conda.ts';
import type { S3Target } from '../../../support/client.ts';

/** Debian's PyTorch is older than `torch.distributed.checkpoint`, so it comes from conda-forge. */
export async function installTorch(version = '3.14'): Promise<PythonTool | Missing> {
  const name = version === '3.14' ? 'pytorch' : `pytorch-${version}`;
  const programs = await programsOf(name, [`python=${version}`, 'pytorch-cpu=2.*', 's3fs', 'numpy']);
  return 'missing' in programs ? programs : { python: join(programs.bin, 'python') };
}

type Rank = { readonly child: ChildProcessWithoutNullStreams; readonly answers: AsyncIterator<string> };

export class Job {
  readonly #ranks: readonly Rank[];
  #log = '';

  /** `meetingFile` must not exist yet. */
  constructor({ python }: PythonTool, store: S3Target, { ranks, meetingFile }: { ranks: number; meetingFile: string }) {
    const env = { ...awsEnvironment(store), GLOO_SOCKET_IFNAME: 'lo', OMP_NUM_THREADS: '1' };
    this.#ranks = Array.from({ length: ranks }, (_, rank) => {
      const child = spawn(python, [join(import.meta.dirname, 'job.py'), `${rank}`, `${ranks}`, meetingFile], { env });
      child.stderr.on('data', (text) => {
        this.#log += text;
      });
      return { child, answers: createInterface({ input: child.stdout })[Symbol.asyncIterator]() };
    });
  }

  /** Returns the error of PyTorch, or undefined if all ranks have succeeded. Rejects if a rank has ended. */
  async run(command: 'save' | 'load', step: number): Promise<string | undefined> {
    const ask = async ({ child, answers }: Rank) => {
      child.stdin.write(`${command} ${step}\n`);
      const answer = await answers.next();
      if (answer.done === true) throw new Error(`the job has ended: ${this.#log}`);
      return answer.value;
    };
    return (await Promise.all(this.#ranks.map(ask))).find((answer) => answer !== 'done');
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#ranks.map(({ child }) => kill(child)));
  }
}
