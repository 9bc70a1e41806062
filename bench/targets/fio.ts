/** The limit of cold reads: what fio reads from the same disk, with direct I/O and a deep queue. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Target, WorkOutcome } from './target.ts';

const execute = promisify(execFile);

type Report = {
  readonly jobs: readonly [
    {
      readonly read: { readonly io_bytes: number };
      /** In milliseconds. */
      readonly job_runtime: number;
      /** In percent of the run time. */
      readonly usr_cpu: number;
      readonly sys_cpu: number;
    },
  ];
};

export const fio: Target = {
  name: 'fio',
  durable: 'it only reads',
  lists: false,
  start: async (folder) => {
    let writtenBytes = 0;
    return {
      work: async ({ bytes, objects }, { signal }) => {
        const job = [
          ...['--name=cold', `--filename=${join(folder, 'data')}`, `--size=${bytes * objects}`],
          ...['--direct=1', '--ioengine=libaio', '--bs=1M', '--iodepth=32', '--output-format=json'],
        ];
        if (writtenBytes < bytes * objects) await execute('fio', [...job, '--rw=write', '--end_fsync=1'], { signal });
        writtenBytes = Math.max(writtenBytes, bytes * objects);
        const { stdout } = await execute('fio', [...job, '--rw=read'], { signal });
        return outcomeOf(JSON.parse(stdout) as Report, bytes);
      },
      stop: async () => undefined,
    };
  },
};

/** fio has no requests for objects, and so no latency that could be compared. Its memory is not measured. */
function outcomeOf({ jobs: [job] }: Report, objectBytes: number): WorkOutcome {
  const seconds = job.job_runtime / 1000;
  const outcome = {
    ...{ congestion: '', seconds, cpuSeconds: 0, requests: job.read.io_bytes / objectBytes, p50Ms: null, p99Ms: null },
    ...{ broken: 0, wrongLength: 0, cut: 0, statuses: {} },
  };
  return { outcome, cpuSeconds: ((job.usr_cpu + job.sys_cpu) / 100) * seconds, peakRssMiB: 0 };
}
