import { expect, test } from 'vitest';
import { SimTime } from '../../../test/support/sim-clock.ts';
import { utf8 } from '../../base/bytes.ts';
import { FaultSchedule } from '../../base/fault-schedule.ts';
import { seededRandom } from '../../base/random.ts';
import { withKvFaults } from '../kv/faults/faulty-kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { RunningWrites } from './running-writes.ts';

const unknownMs = 60_000;
const commit = { put: [{ key: utf8('Z'), value: utf8('1') }] };

/** Runs in simulated time, with a catalog that fails and stalls on demand. */
function run(work: (writes: RunningWrites, faults: FaultSchedule, time: SimTime) => Promise<void>): Promise<void> {
  const time = new SimTime();
  const writes = new RunningWrites({ clock: time.clock(), unknownMs });
  const faults = new FaultSchedule({ seed: 1, minDelayMs: 5_000, maxDelayMs: 5_000 });
  return time.run(work(writes, faults, time), 10 * unknownMs, 'writes');
}

const catalog = (faults: FaultSchedule, time: SimTime) =>
  withKvFaults(new MemoryKv({ random: seededRandom(1) }), { schedule: faults, clock: time.clock() });

test('a snapshot waits for the writes that were running, not for later ones', () =>
  run(async (writes) => {
    const [end] = [writes.begin(), writes.begin()];
    const snapshot = writes.snapshot();
    writes.begin();
    expect(snapshot.running()?.count).toBe(2);
    end();
    expect(snapshot.running()?.count).toBe(1);
  }));

test('a commit counts as running until its outcome is known, even if its caller has aborted', () =>
  run(async (writes, faults, time) => {
    faults.force('commit', 'delay');
    const abort = new AbortController();
    const committing = writes.track(catalog(faults, time)).commit(commit, { signal: abort.signal });
    const snapshot = writes.snapshot();
    abort.abort();
    await expect(committing).rejects.toMatchObject({ code: 'request.aborted' });
    expect(snapshot.running()?.count).toBe(1);
    await snapshot.ended();
    expect(time.nowMs).toBe(5_000);
  }));

test('a commit with an unknown outcome runs for as long as it could still happen', () =>
  run(async (writes, faults, time) => {
    faults.force('commit', 'unknown');
    const committing = writes.track(catalog(faults, time)).commit(commit);
    const snapshot = writes.snapshot();
    await expect(committing).rejects.toMatchObject({ code: 'kv.unknown_outcome' });
    await snapshot.ended();
    expect(time.nowMs).toBe(unknownMs);
  }));
