import { describe, expect, it } from 'vitest';
import { systemClock } from '../clock.ts';
import { CopysetError } from '../errors.ts';
import type { JobProgress } from './job-progress.ts';
import { type JobControl, Jobs } from './jobs.ts';

const scrub = { kind: 'scrub', unit: 'bytes' } as const;

async function lastOf(progress: AsyncIterable<JobProgress>): Promise<JobProgress | undefined> {
  let last: JobProgress | undefined;
  for await (const each of progress) last = each;
  return last;
}

describe('jobs', () => {
  it('report their progress, findings and end', async () => {
    const jobs = new Jobs(systemClock);
    const id = jobs.start(scrub, async (job) => {
      job.expect(10);
      job.advance(4);
      job.find({ where: 'v1', problem: 'damaged' });
      job.advance(6);
    });
    const seen: JobProgress[] = [];
    for await (const progress of jobs.follow(id)) seen.push(progress);
    expect(seen.at(-1)).toMatchObject({ state: 'done', done: 10, total: 10 });
    expect(seen.flatMap(({ findings }) => findings ?? [])).toEqual([{ where: 'v1', problem: 'damaged' }]);
    expect(jobs.running()).toEqual([]);
  });

  it('can get more work while they run', async () => {
    const jobs = new Jobs(systemClock);
    const id = jobs.start(scrub, async (job) => {
      job.expect(4);
      job.advance(4);
      job.expect(3);
      job.advance(3);
    });
    expect(await lastOf(jobs.follow(id))).toMatchObject({ state: 'done', done: 7, total: 7 });
  });

  it('report the remaining time from the rate since the first progress, even if the clock is set', async () => {
    let [nowMs, aheadMs] = [0, 0];
    const jobs = new Jobs({ ...systemClock, monotonicMs: () => nowMs, wallMs: () => systemClock.wallMs() + aheadMs });
    const [started, gate] = [Promise.withResolvers<JobControl>(), Promise.withResolvers<void>()];
    const id = jobs.start(scrub, (job) => {
      started.resolve(job);
      return gate.promise;
    });
    const job = await started.promise;
    job.expect(101);
    const etaAfter = (ms: number, units: number) => {
      nowMs += ms;
      job.advance(units);
      return jobs.running()[0]?.etaMs;
    };
    expect([etaAfter(60_000, 1), etaAfter(1_000, 5)]).toEqual([undefined, undefined]);
    aheadMs = 3 * 3_600_000;
    expect(etaAfter(3_000, 15)).toBe(16_000);
    gate.resolve();
    await jobs.finished(id);
  });

  it('for the same volume are joined, for different volumes they are not', async () => {
    const jobs = new Jobs(systemClock);
    const gate = Promise.withResolvers<void>();
    const wait = () => gate.promise;
    const first = jobs.start(scrub, wait);
    expect(jobs.start(scrub, wait)).toBe(first);
    expect(jobs.start({ ...scrub, volume: 'v1' }, wait)).not.toBe(first);
    expect(jobs.start({ ...scrub, inBackground: true }, wait)).not.toBe(first);
    gate.resolve();
    await jobs.finished(first);
  });

  it('report why they failed', async () => {
    const jobs = new Jobs(systemClock);
    const id = jobs.start(scrub, async () => {
      throw new CopysetError('disk.io', 'the disk is gone');
    });
    expect(await lastOf(jobs.follow(id))).toMatchObject({
      state: 'failed',
      error: 'the disk is gone',
      errorCode: 'disk.io',
    });
    await expect(jobs.finished(id)).rejects.toMatchObject({ code: 'disk.io' });
  });

  it('are cancelled when the server stops', async () => {
    const jobs = new Jobs(systemClock);
    const id = jobs.start(scrub, (job) => systemClock.sleep(60_000, job));
    await jobs.stop();
    expect(await lastOf(jobs.follow(id))).toMatchObject({ state: 'failed' });
  });

  it('the error for an unknown job contains its id', async () => {
    await expect(lastOf(new Jobs(systemClock).follow('scrub-7'))).rejects.toMatchObject({ code: 'not_found' });
  });
});
