import { describe, expect, it } from 'vitest';
import { systemClock } from '../clock.ts';
import { createLog, silentLog } from '../observe/log.ts';
import { BackgroundJob } from './background-job.ts';

const hour = 3_600_000;

function turns(count: number): { readonly reached: Promise<void>; turn(): void } {
  const { promise, resolve } = Promise.withResolvers<void>();
  let left = count;
  return {
    reached: promise,
    turn: () => {
      left -= 1;
      if (left === 0) resolve();
    },
  };
}

describe('a background job', () => {
  it('runs immediately, and again when it is woken during a pause', async () => {
    const two = turns(2);
    const job: BackgroundJob = new BackgroundJob({
      name: 'test',
      clock: systemClock,
      log: silentLog,
      pauseMs: hour,
      round: async () => {
        two.turn();
        setTimeout(() => job.wake());
      },
    });
    await two.reached;
    await job.stop();
  });

  it('logs a failure and continues', async () => {
    const lines: string[] = [];
    const two = turns(2);
    const log = createLog({ level: 'warn', clock: systemClock, write: (line) => lines.push(line) });
    const round = async () => {
      two.turn();
      throw new Error('bad luck');
    };
    const job = new BackgroundJob({ name: 'test', clock: systemClock, log, pauseMs: 1, round });
    await two.reached;
    await job.stop();
    expect(lines[0]).toContain('bad luck');
  });

  it('stops after the current run, which gets the signal', async () => {
    let ended = false;
    const round = async (signal: AbortSignal) => {
      await systemClock.sleep(hour, { signal }).catch(() => undefined);
      ended = true;
    };
    const job = new BackgroundJob({ name: 'test', clock: systemClock, log: silentLog, pauseMs: 1, round });
    await new Promise((resolve) => setImmediate(resolve));
    await job.stop();
    expect(ended).toBe(true);
  });
});
