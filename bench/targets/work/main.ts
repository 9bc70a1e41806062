/** Runs one job. The job is a JSON argument, and the result is printed as JSON. */
import { percentile } from '../../statistics.ts';
import type { WorkOutcome } from '../target.ts';
import { hashBlocks } from './hash-blocks.ts';
import type { Done, WorkJob } from './job.ts';
import { probeDirect, writeDirectly } from './write-directly.ts';

function outcomeOf({ bytes, seconds, cpuSeconds, tookMs }: Done, objectBytes: number): WorkOutcome {
  const outcome = {
    congestion: '',
    seconds,
    cpuSeconds: 0, // there is no load generator
    requests: bytes / objectBytes,
    p50Ms: percentile(tookMs, 0.5),
    p99Ms: percentile(tookMs, 0.99),
    broken: 0,
    wrongLength: 0,
    cut: 0,
    statuses: {},
  };
  return { outcome, cpuSeconds, peakRssMiB: process.resourceUsage().maxRSS / 1024 };
}

async function run(job: WorkJob): Promise<WorkOutcome | undefined> {
  if (job.what === 'probe') {
    await probeDirect(job.path);
    return undefined;
  }
  const done = job.what === 'write' ? await writeDirectly(job) : hashBlocks(job);
  return outcomeOf(done, job.bytes);
}

console.log(JSON.stringify((await run(JSON.parse(process.argv[2] ?? '') as WorkJob)) ?? {}));
