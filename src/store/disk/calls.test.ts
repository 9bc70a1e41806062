import { beforeEach, describe, expect, test } from 'vitest';
import { utf8 } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { FaultSchedule } from '../../base/fault-schedule.ts';
import { limitDisk } from './calls.ts';
import { diskConformance } from './disk.conformance.ts';
import type { Disk } from './disk.ts';
import { withDiskFaults } from './faults/faulty-disk.ts';
import { MemoryDisk } from './memory/memory-disk.ts';

diskConformance('the concurrency limit', async () => ({
  disk: limitDisk(new MemoryDisk({ direct: true }), { maxInFlight: 2, maxWaiters: 100 }),
  dispose: async () => undefined,
}));

describe('the concurrency limit', () => {
  let schedule: FaultSchedule;
  let disk: Disk;

  beforeEach(() => {
    schedule = new FaultSchedule({ seed: 1 });
    const hanging = withDiskFaults(new MemoryDisk(), { schedule, clock: systemClock });
    disk = limitDisk(hanging, { maxInFlight: 2, maxWaiters: 1 });
  });

  /** Makes a `stat` call hang in the wrapped disk and aborts it. */
  async function hang(): Promise<void> {
    schedule.force('stat', 'hang');
    const abort = new AbortController();
    const hung = disk.stat('', { signal: abort.signal });
    await systemClock.sleep(0);
    abort.abort();
    await expect(hung).rejects.toMatchObject({ code: 'request.aborted' });
  }

  test('lets an urgent call pass the queue', async () => {
    const limited = limitDisk(new MemoryDisk(), { maxInFlight: 1, maxWaiters: 9 });
    const order: string[] = [];
    const calls = { running: limited, waiting: limited, urgent: limited.urgent };
    await Promise.all(Object.entries(calls).map(([name, each]) => each.stat('').then(() => order.push(name))));
    expect(order).toEqual(['running', 'urgent', 'waiting']);
  });

  test('counts an aborted call until it has settled in the wrapped disk', async () => {
    await hang();
    await hang();
    const waiting = disk.list('');
    await systemClock.sleep(1);
    expect(schedule.calls.get('list')).toBeUndefined();
    schedule.release();
    expect(await waiting).toEqual([]);
  });

  test('refuses calls when the queue is full, and removes an aborted call from it', async () => {
    await hang();
    await hang();
    const abort = new AbortController();
    const waiting = disk.list('', { signal: abort.signal });
    await expect(disk.list('')).rejects.toMatchObject({ code: 'busy' });
    abort.abort();
    await expect(waiting).rejects.toMatchObject({ code: 'request.aborted' });
    schedule.release();
    expect(await disk.list('')).toEqual([]);
  });

  test('queues the closing of a file, but never refuses it', async () => {
    const files = await Promise.all(['a', 'b'].map((path) => disk.open(path, 'create')));
    await hang();
    await hang();
    const waiting = disk.list('');
    const closing = Promise.all(files.map((file) => file.close()));
    schedule.release();
    await closing;
    expect(await waiting).toEqual(['a', 'b']);
    await expect(files[0]?.write([utf8('x')], 0)).rejects.toMatchObject({ code: 'closed' });
  });

  test('closes a file that opens after its caller aborted', async () => {
    const below = new MemoryDisk({ capacityBytes: 4 });
    const limited = limitDisk(withDiskFaults(below, { schedule, clock: systemClock }), {
      maxInFlight: 1,
      maxWaiters: 9,
    });
    const file = await limited.open('a', 'create');
    await file.write([utf8('full')], 0);
    await file.close();
    schedule.force('open', 'hang');
    const abort = new AbortController();
    const opening = limited.open('a', 'write', { signal: abort.signal });
    abort.abort();
    await expect(opening).rejects.toMatchObject({ code: 'request.aborted' });
    schedule.release();
    await limited.remove('a');
    await systemClock.sleep(0);
    expect((await below.space()).freeBytes).toBe(4);
  });
});
