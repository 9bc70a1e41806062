import { expect, test } from 'vitest';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { putBlock } from '../../../test/support/replicated-blocks.ts';
import { SimTime } from '../../../test/support/sim-clock.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import { Jobs } from '../../base/jobs/jobs.ts';
import { dayMs } from '../../base/units.ts';
import { allJobPositions } from '../catalog/positions.ts';
import { countQueuedRepairs } from '../catalog/repair-queue.ts';
import { processRepairQueue } from '../replica/repair-queued.ts';
import { MemoryVolume } from '../volume/memory/memory-volume.ts';
import { wrapVolume } from '../volume/wrap-volume.ts';
import { ScrubSchedule } from './scrub-schedule.ts';

const blocks = 100;
const readMs = 1_000;

/** Starts a store with three slow volumes whose scrub is due. `reads` counts the reads of each volume. */
async function start(scrubPeriodMs = dayMs) {
  const time = new SimTime();
  const clock = time.clock();
  const run = <T>(work: Promise<T>) => time.run(work, 2 * dayMs, 'the test');
  const reads = [0, 0, 0];
  const faults: Error[] = [];
  const memory = await startMemoryStorage({
    volumes: 3,
    clock,
    openVolume: async (id, at) => {
      const volume = new MemoryVolume({ id, clock });
      return wrapVolume(volume, {
        read: async (address, range, call) => {
          await clock.sleep(readMs, call);
          if (at === 0 && reads[at] === blocks - 5 && faults.length > 0) throw faults.pop() as Error;
          reads[at] = (reads[at] ?? 0) + 1;
          return await volume.read(address, range);
        },
      });
    },
  });
  await memory.store.createBucket('models');
  for (let at = 0; at < blocks; at++) await run(putBlock(memory, 'models', `${at}`));
  await run(clock.sleep(scrubPeriodMs));
  const startProcess = () => {
    const jobs = new Jobs(clock);
    const storage = { ...memory, layouts: memory.repair.layouts };
    const schedule = new ScrubSchedule({ storage, jobs, scrubPeriodMs, duties: { isCoordinator: () => true } });
    return { jobs, schedule, round: () => schedule.round({}).catch(throwIfBug) };
  };
  const scrubs = () => memory.registry.all().map(({ entry }) => entry.scrubs ?? 0);
  return { kv: memory.kv, repair: memory.repair, clock, run, reads, faults, startProcess, scrubs };
}

test('a scrub that is restarted again and again reads each copy once, and keeps its progress', async () => {
  const { kv, clock, run, reads, startProcess, scrubs } = await start();
  const shares = [];
  for (let restarts = 0; restarts < 5; restarts++) {
    const { jobs, round } = startProcess();
    void round();
    await run(clock.sleep(90 * readMs));
    shares.push(...jobs.running().map(({ done, total = 0 }) => done / total));
    await run(jobs.stop());
  }
  expect([reads, scrubs()]).toEqual([Array(3).fill(blocks), [1, 1, 1]]);
  expect(shares.at(-1)).toBeGreaterThan(0.7);
  expect((await kv.range({ ...allJobPositions, limit: 1 })).entries).toEqual([]);
});

test('a process that crashes has stored nearly all its progress', async () => {
  const { clock, run, startProcess } = await start();
  void startProcess().round();
  await run(clock.sleep(240 * readMs));
  const { jobs, round } = startProcess();
  void round();
  await run(clock.sleep(1));
  expect(jobs.running().map(({ done, total = 0 }) => done > total / 2)).toEqual([true]);
});

test('a volume that has not answered is continued after a minute', async () => {
  const { clock, run, reads, faults, startProcess, scrubs } = await start();
  faults.push(new CopysetError('timeout', 'late'));
  const { round } = startProcess();
  await run(round());
  expect(scrubs()).toContain(0);
  await run(clock.sleep(60_000));
  await run(round());
  expect([reads, scrubs()]).toEqual([Array(3).fill(blocks), [1, 1, 1]]);
});

test('a volume that keeps failing is reported while the others are still being scrubbed', async () => {
  const { clock, run, reads, faults, startProcess } = await start();
  reads[0] = blocks - 5;
  faults.push(...Array(20).fill(new CopysetError('request.aborted', 'the engine gives up')));
  const { schedule, round } = startProcess();
  const scrubbing = round();
  await run(clock.sleep(30 * readMs));
  expect(() => schedule.checkAttempts()).toThrow('cannot be scrubbed: the engine gives up');
  faults.length = 0;
  await run(scrubbing);
  schedule.checkAttempts();
});

test('a copy whose read times out twice is replaced, and the scrub moves on', async () => {
  const { kv, repair, clock, run, reads, faults, startProcess, scrubs } = await start();
  faults.push(new CopysetError('timeout', 'late'), new CopysetError('timeout', 'late'));
  const { round } = startProcess();
  await run(round());
  expect(await countQueuedRepairs(kv)).toBe(0);
  await run(clock.sleep(60_000));
  await run(round());
  expect([reads[0], scrubs(), await countQueuedRepairs(kv)]).toEqual([blocks - 1, [1, 1, 1], 1]);
  // The read of the repair times out as well.
  reads[0] = blocks - 5;
  faults.push(new CopysetError('timeout', 'late'));
  expect(await run(processRepairQueue(repair, async () => undefined))).toMatchObject({ repaired: 1 });
});

test('a scrub shortens its pauses as far as its period requires', async () => {
  const periodMs = 2 * blocks * readMs;
  const { clock, run, startProcess } = await start(periodMs);
  const beganMs = clock.monotonicMs();
  await run(startProcess().round());
  expect((clock.monotonicMs() - beganMs) / periodMs).toBeCloseTo(0.75, 1);
});
