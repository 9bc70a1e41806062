import { describe, expect, test } from 'vitest';
import { startCodedStorage } from '../../../test/support/coded-blocks.ts';
import { deleteBlock } from '../../../test/support/delete-block.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { KiB } from '../../base/units.ts';
import { enqueueRepairs } from '../catalog/repair-queue.ts';
import { MemoryVolume } from '../volume/memory/memory-volume.ts';
import type { Volume } from '../volume/volume.ts';
import { setVolumeState } from './change-volumes.ts';
import { movePartitions } from './move-partitions.ts';
import { processRepairQueue } from './repair-queued.ts';
import type { RegisteredVolume } from './volume-registry.ts';

class WatchedVolume extends MemoryVolume {
  reads = 0;
  isReadOnly = false;

  override read(...args: Parameters<Volume['read']>) {
    this.reads += 1;
    return super.read(...args);
  }

  override put(...args: Parameters<Volume['put']>) {
    return this.isReadOnly ? Promise.reject(new CopysetError('disk.io', 'read-only')) : super.put(...args);
  }
}

const noRest = async () => undefined;

describe.each(['copies', 'fragments'])('with %s', (form) => {
  async function start() {
    let nowMs = 0;
    const clock = { ...systemClock, monotonicMs: () => nowMs };
    const storage = await startCodedStorage('2+2', {
      volumes: 5,
      clock,
      openVolume: async (id) => new WatchedVolume({ id, clock }),
    });
    const { repair, context, kv, registry } = storage;
    for (let at = 0; at < 30; at++) {
      const block = context.blocks.seal([Buffer.alloc(128 * KiB, at)], form === 'copies' ? 4 : storage.classId);
      await context.blocks.write(block, { quorum: 4 });
    }
    const volumes = registry.local() as [WatchedVolume, WatchedVolume, ...WatchedVolume[]];
    /** Runs repair and moves after a pause, and returns the number of reads. */
    const pass = async (pauseMs = 2_000) => {
      nowMs += pauseMs;
      for (const volume of volumes) volume.reads = 0;
      await movePartitions(repair, noRest);
      await processRepairQueue(repair, noRest);
      await repair.spaceGuard.review({});
      return volumes.reduce((sum, { reads }) => sum + reads, 0);
    };
    const empty = async (volume: Volume) => {
      for (const { address } of await volume.list({ limit: 100 })) {
        await deleteBlock(volume, address);
        await enqueueRepairs(kv, [{ ...address, volumes: [volume.id] }], 0);
      }
    };
    const registered = ({ id }: Volume) => registry.get(id) as RegisteredVolume;
    const causes = () => repair.spaceGuard.shortages.map(({ cause }) => cause);
    return { kv, volumes, pass, empty, registered, causes };
  }

  test.each([
    ['full', ['full']],
    ['read-only', ['rejects']],
    ['offline', []],
  ])('repair reads nothing for a volume that is %s, and fills the others', async (fault, reported) => {
    const { volumes, pass, empty, registered, causes } = await start();
    const [target, other] = volumes;
    const counts = () => [target.blocks, other.blocks];
    const before = counts();
    const setFault = (isOn: boolean) => {
      target.setCapacity(isOn && fault === 'full' ? 0 : 2 ** 30);
      target.isReadOnly = isOn && fault === 'read-only';
      registered(target).isOffline = isOn && fault === 'offline';
    };
    for (const volume of [target, other]) await empty(volume);
    setFault(true);
    await pass();
    expect([await pass(), counts(), causes()]).toEqual([0, [0, before[1]], reported]);
    setFault(false);
    for (const pauseMs of [10_000, 2_000]) await pass(pauseMs);
    expect([counts(), causes()]).toEqual([before, []]);
  });

  test.each(['lost', 'replaced'] as const)(
    "a drain leaves the clients' reserve, unless the disk is %s",
    async (fate) => {
      const { kv, volumes, pass, registered, causes } = await start();
      const [leaving, small, ...others] = volumes;
      const { liveBytes, blocks } = await small.usage();
      small.setCapacity(1.2 * liveBytes);
      await setVolumeState(kv, leaving.id, { state: 'draining', reason: 'test' });
      await pass();
      expect([await pass(), small.blocks, causes()]).toEqual([0, blocks, ['reserve']]);
      expect(others.map((volume) => volume.blocks)).toEqual([30, 30, 30]);
      if (fate === 'lost') registered(leaving).volume = undefined;
      else registered(leaving).entry = { ...registered(leaving).entry, cause: fate };
      await pass();
      expect(small.blocks).toBeGreaterThan(blocks);
    },
  );

  test('small blocks are repaired although a block of the usual size would not fit', async () => {
    const { volumes, pass, empty, causes } = await start();
    const [target] = volumes;
    const { liveBytes, blocks } = await target.usage();
    await empty(target);
    target.setCapacity(liveBytes + KiB);
    await pass();
    expect([target.blocks, causes()]).toEqual([blocks, []]);
  });
});
