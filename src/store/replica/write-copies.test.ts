import { describe, expect, test } from 'vitest';
import type { CallOptions } from '../../base/async/abort.ts';
import { utf8 } from '../../base/bytes.ts';
import { settlesWithin, systemClock } from '../../base/clock.ts';
import { FaultSchedule } from '../../base/fault-schedule.ts';
import { BlockMemory, giveAtEnd } from '../../base/memory/block-memory.ts';
import { MiB } from '../../base/units.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { withVolumeFaults } from '../volume/faults/faulty-volume.ts';
import { MemoryVolume } from '../volume/memory/memory-volume.ts';
import { sealBlock } from '../volume/stored-form.ts';
import type { Volume } from '../volume/volume.ts';
import { type RegisteredVolume, VolumeRegistry, volumeTimeoutMs } from './volume-registry.ts';
import { forgetBacklog, maxBacklogBytes } from './write-backlog.ts';
import { writeCopies } from './write-copies.ts';

const ids = ['a', 'b', 'c'].map((letter) => letter.repeat(16) as VolumeId);
const [first, second] = ids as [VolumeId, VolumeId];

/** Three volumes; the first put of each of `hanging` hangs until it is released, and is taken for stuck. */
async function startStorage(hanging: readonly VolumeId[], clock = systemClock) {
  const schedule = new FaultSchedule({ seed: 1 });
  const registry = new VolumeRegistry();
  for (const id of ids) {
    const domain = ['site', 'zone', 'rack', 'node', id] as const;
    const entry = { id, path: id, state: 'active', weight: 1, domain, addedAtMs: 0 } as const;
    const memory = new MemoryVolume({ id, clock: systemClock });
    const faulty = withVolumeFaults(memory, { schedule, clock: systemClock });
    registry.set(entry, hanging.includes(id) ? faulty : memory);
  }
  const context = { registry, clock, stragglerMs: 10, onFailure: () => undefined };
  const blockMemory = new BlockMemory({ budgetBytes: 0 });
  const write = async (text: string, { signal }: CallOptions = {}) => {
    const bytes = blockMemory.take(text.length, { isShared: true });
    using _ = giveAtEnd([bytes]);
    bytes.set(utf8(text));
    return await writeCopies(context, sealBlock([bytes], 3), { targets: ids, quorum: 2, signal });
  };
  for (const nth of hanging.keys()) schedule.force('put', 'hang', nth + 1);
  const stuck = write('stuck');
  await systemClock.sleep(50);
  for (const id of hanging) await expect.poll(() => registry.get(id)?.pendingWrites).toBe(1);
  for (const registered of hanging.map((id) => registry.get(id)))
    if (registered !== undefined) registered.isUnreliable = true;
  return { schedule, registry, write, stuck, blockMemory };
}

test('skips an unreliable volume with waiting writes if the others are enough', async () => {
  const { schedule, registry, write } = await startStorage([first]);
  const { missing } = await write('next');
  expect([missing(), registry.get(first)?.pendingWrites]).toEqual([[first], 1]);
  schedule.release();
});

test('writes to it after all if another volume fails', async () => {
  const { schedule, registry, write } = await startStorage([first]);
  await registry.volume(second)?.close();
  const next = write('next');
  schedule.release();
  expect((await next).missing()).toEqual([second]);
});

test('waits for it if its copy is needed', async () => {
  const { schedule, write, stuck } = await startStorage([first, second]);
  const next = write('next');
  schedule.release();
  expect((await next).missing()).toEqual([]);
  expect((await stuck).missing()).toEqual([]);
});

test('writes that need a busy volume all wait for it', async () => {
  const { schedule, write } = await startStorage([first, second]);
  for (let nth = 1; nth <= 400; nth++) schedule.force('put', 'hang', nth);
  const outcomes = Array.from({ length: 200 }, (_, number) => write(`${number}`));
  schedule.release();
  expect((await Promise.allSettled(outcomes)).filter(({ status }) => status === 'rejected').length).toBe(0);
});

describe('a volume with a full backlog', () => {
  const blocks = maxBacklogBytes / MiB;

  /** All puts to the first volume hang, but its reads succeed, so it keeps counting as reliable. */
  async function fillBacklog() {
    let skippedMs = 0;
    const clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + skippedMs };
    const storage = await startStorage([first], clock);
    const hung = storage.registry.get(first) as RegisteredVolume;
    for (let nth = 1; nth <= blocks; nth++) storage.schedule.force('put', 'hang', nth);
    for (let number = 0; number < blocks; number++) {
      hung.isUnreliable = false;
      await storage.write(`${number}`.padEnd(MiB));
    }
    const skip = (ms: number) => {
      skippedMs += ms;
    };
    return { ...storage, hung, skip };
  }

  test('gets no further blocks, and their buffers are released', async () => {
    const { schedule, hung, write, blockMemory } = await fillBacklog();
    const { usedBytes } = blockMemory;
    hung.isUnreliable = false;
    schedule.force('put', 'hang');
    const outcome = write('next');
    expect([(await outcome).missing(), hung.pendingWrites]).toEqual([[first], 1 + blocks]);
    await expect.poll(() => blockMemory.usedBytes).toBe(usedBytes);
    schedule.release();
  });

  test('gets a block that needs it as soon as it makes progress', async () => {
    const { schedule, registry, hung, write } = await fillBacklog();
    await registry.volume(second)?.close();
    const outcome = write('next');
    expect(await settlesWithin(outcome, 50, { clock: systemClock })).toBe(false);
    expect(hung.pendingWrites).toBe(1 + blocks);
    schedule.release();
    expect((await outcome).missing()).toEqual([second]);
  });

  test('gets new blocks after an outage, although its old writes still hang', async () => {
    const { schedule, registry, hung, write, skip } = await fillBacklog();
    await registry.volume(second)?.close();
    skip(volumeTimeoutMs);
    forgetBacklog(hung.volume as Volume);
    expect((await write('next')).missing()).toEqual([second]);
    schedule.release();
  });

  test('fails a block that needs it at once if it has made no progress for long', async () => {
    const { schedule, registry, write, skip } = await fillBacklog();
    await registry.volume(second)?.close();
    skip(volumeTimeoutMs);
    await expect(write('next')).rejects.toThrow(`volume ${first} is stuck`);
    schedule.release();
  });
});

test('memory is held until the slowest copy is written, even after its timeout', async () => {
  const { schedule, stuck, blockMemory } = await startStorage([first]);
  expect((await stuck).missing()).toEqual([first]);
  expect(blockMemory.usedBytes).toBeGreaterThan(0);
  schedule.release();
  await expect.poll(() => blockMemory.usedBytes).toBe(0);
});

test('aborted writes to a hung volume keep their memory, but no more than its backlog allows', async () => {
  const { schedule, registry, write, blockMemory } = await startStorage([first]);
  const blockBytes = maxBacklogBytes / 4;
  for (let number = 0; number < 6; number++) {
    (registry.get(first) as RegisteredVolume).isUnreliable = false;
    schedule.force('put', 'hang');
    const client = new AbortController();
    await write(`${number}`.padEnd(blockBytes), client);
    client.abort();
  }
  await expect.poll(() => Math.floor(blockMemory.usedBytes / blockBytes)).toBe(4);
  schedule.release();
  await expect.poll(() => blockMemory.usedBytes).toBe(0);
});
