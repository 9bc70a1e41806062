/** The limit of cold reads: what fio reads from the same disk, in the faster of two ways. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Target, WorkOutcome } from './target.ts';

const execute = promisify(execFile);

type Report = {
  readonly jobs: readonly [
    {
      readonly read: { readonly io_bytes: number; readonly runtime: number };
      /** The sum over all jobs. Like `runtime`, it is in milliseconds. */
      readonly job_runtime: number;
      /** In percent of `job_runtime`. */
      readonly usr_cpu: number;
      readonly sys_cpu: number;
    },
  ];
};

const direct = ['--direct=1', '--ioengine=libaio', '--bs=1M', '--iodepth=32'];

export const fio: Target = {
  name: 'fio',
  durable: 'it only reads',
  lists: false,
  start: async (folder) => {
    let writtenBytes = 0;
    return {
      work: async ({ bytes, objects }, { signal }) => {
        const total = bytes * objects;
        const job = ['--name=cold', `--filename=${join(folder, 'data')}`, '--output-format=json', '--group_reporting'];
        const run = async (...args: readonly string[]) => (await execute('fio', [...job, ...args], { signal })).stdout;
        if (writtenBytes < total) await run(...direct, `--size=${total}`, '--rw=write', '--end_fsync=1');
        writtenBytes = Math.max(writtenBytes, total);
        const buffered = ['--bs=1M', '--numjobs=4', `--size=${total / 4}`, `--offset_increment=${total / 4}`];
        const read = async (...args: readonly string[]) =>
          outcomeOf(JSON.parse(await run('--rw=read', ...args)) as Report, bytes);
        // fio removes the file from the page cache before it reads.
        const [one, other] = [await read(...direct, `--size=${total}`), await read(...buffered)];
        return one.outcome.seconds < other.outcome.seconds ? one : other;
      },
      stop: async () => undefined,
    };
  },
};

/** fio has no requests for objects, and so no latency that could be compared. Its memory is not measured. */
function outcomeOf({ jobs: [job] }: Report, objectBytes: number): WorkOutcome {
  const seconds = job.read.runtime / 1000;
  const outcome = {
    congestion: '',
    seconds,
    cpuSeconds: 0,
    requests: job.read.io_bytes / objectBytes,
    p50Ms: null,
    p99Ms: null,
    broken: 0,
    wrongLength: 0,
    cut: 0,
    statuses: {},
  };
  return { outcome, cpuSeconds: ((job.usr_cpu + job.sys_cpu) / 100) * (job.job_runtime / 1000), peakRssMiB: 0 };
}
