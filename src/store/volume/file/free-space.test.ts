import { describe, expect, test } from 'vitest';
import { systemClock } from '../../../base/clock.ts';
import type { Disk } from '../../disk/disk.ts';
import { MemoryDisk } from '../../disk/memory/memory-disk.ts';
import { frameBytesOf } from '../segment/format.ts';
import { sealBlock, storedBytesOf } from '../stored-form.ts';
import { admitJobs, FreeSpace, type JobContent, newJob } from './group.ts';

/** A device that counts how often it is asked, and a clock that stands. */
function bench() {
  const memory = new MemoryDisk({ capacityBytes: 1000 });
  let [nowMs, asked] = [0, 0];
  const space: Disk['space'] = (options) => {
    asked += 1;
    return memory.space(options);
  };
  const disk = new Proxy<Disk>(memory, {
    get: (target, name) => (name === 'space' ? space : Reflect.get(target, name)),
  });
  const clock = { ...systemClock, monotonicMs: () => nowMs };
  const tracker = new FreeSpace({ disk, clock, plentyBytes: 800, maxAgeMs: 100 });
  return {
    tracker,
    free: async () => tracker.estimatedBytes ?? tracker.ask(),
    asked: () => asked,
    pass: (ms: number) => {
      nowMs += ms;
    },
  };
}

test('with much free space, it is queried rarely and written data is subtracted', async () => {
  const { tracker, free, asked, pass } = bench();
  expect([await free(), await free()]).toEqual([1000, 1000]);
  tracker.wrote(150);
  expect([await free(), asked()]).toEqual([850, 1]);
  pass(100);
  expect([await free(), asked()]).toEqual([1000, 2]);
});

test('with little free space or after a failed write, it is queried every time', async () => {
  const { tracker, free, asked } = bench();
  await free();
  tracker.wrote(201);
  await free();
  tracker.forget();
  await free();
  expect(asked()).toBe(3);
});

const limits = { reserveBytes: 10_000, headroomBytes: 5000 };
const block = sealBlock([new Uint8Array(1000)], 3);
const frameBytes = frameBytesOf({ storedBytes: storedBytesOf(1000) });

const contents = {
  put: { kind: 'put', block },
  delete: { kind: 'delete', address: block.address },
  move: {
    kind: 'move',
    from: {
      kind: 'put',
      address: new Uint8Array(36),
      segment: 1,
      position: 64,
      storedBytes: storedBytesOf(1000),
      sequence: 1,
      writtenAtMs: 1,
    },
    stored: new Uint8Array(storedBytesOf(1000)),
  },
} as const satisfies Record<string, JobContent>;

function admit(kinds: readonly (keyof typeof contents)[], freeBytes: number) {
  const jobs = kinds.map((kind) => newJob(contents[kind]));
  const { written, surplus, availableBytes } = admitJobs(jobs, freeBytes, limits);
  const verdicts = jobs.map((job) => (written.includes(job) ? 'written' : 'surplus'));
  expect(written.length + surplus.length).toBe(jobs.length);
  return { verdicts, availableBytes };
}

describe('with little space', () => {
  test('everything is written while there is space', () => {
    expect(admit(['put', 'delete', 'move'], 20_000)).toEqual({
      verdicts: ['written', 'written', 'written'],
      availableBytes: 10_000 - 2 * frameBytes - 64,
    });
  });

  test('puts stop at the reserve, in order', () => {
    const { verdicts, availableBytes } = admit(['put', 'put', 'delete', 'put'], 10_000 + frameBytes);
    expect(verdicts).toEqual(['written', 'surplus', 'written', 'surplus']);
    expect(availableBytes).toBe(0);
  });

  test('tombstones stop at the headroom', () => {
    expect(admit(['delete', 'delete', 'put'], 5000 + 64).verdicts).toEqual(['written', 'surplus', 'surplus']);
  });

  test('a rewrite can use the last byte', () => {
    expect(admit(['move'], 0).verdicts).toEqual(['written']);
  });
});
