import { describe, expect, it } from 'vitest';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { SimTime } from '../../../test/support/sim-clock.ts';
import { beforeQueueReads } from '../../../test/support/watched-queue.ts';
import { CopysetError } from '../../base/errors.ts';
import { FaultSchedule } from '../../base/fault-schedule.ts';
import { silentLog } from '../../base/observe/log.ts';
import { seededRandom } from '../../base/random.ts';
import type { BlockName } from '../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { enqueueRepairs, repairKey } from '../catalog/repair-queue.ts';
import { withKvFaults } from '../kv/faults/faulty-kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { copysetOf } from '../layout/layout.ts';
import { setVolumeState } from '../replica/change-volumes.ts';
import { movePartitions } from '../replica/move-partitions.ts';
import type { RegisteredVolume } from '../replica/volume-registry.ts';
import { cannotWrite } from '../volume/failures.ts';
import { MemoryVolume } from '../volume/memory/memory-volume.ts';
import { chooseJournalVolumes } from './journal-monitor.ts';
import { isLost, stateOnReturn, VolumeMonitor } from './volume-monitor.ts';

const { signal } = new AbortController();
const rule = { goneGraceMs: 5_000, silentGraceMs: 20_000 };
const gone = new CopysetError('volume.gone', 'the path leads nowhere');
const retired = new CopysetError('volume.retired', 'a sync failed');

type Kept = {
  readonly storage: MemoryStorage;
  readonly volumeMonitor: VolumeMonitor;
  readonly first: RegisteredVolume;
  readonly lost: VolumeId[];
  readonly loading: Set<VolumeId>;
  readonly fail: (failure: CopysetError | undefined) => void;
  readonly pass: (ms: number) => Promise<void>;
};

/**
 * Creates a site with five volumes. Its time passes only when a test advances it; then all volumes are checked once.
 */
async function keep(work: (kept: Kept) => Promise<void>, schedule = new FaultSchedule({ seed: 1 })): Promise<void> {
  const time = new SimTime();
  const clock = time.clock();
  const kv = withKvFaults(new MemoryKv({ random: seededRandom(1) }), { schedule, clock });
  const storage = await startMemoryStorage({ volumes: 5, clock, kv });
  const lost: VolumeId[] = [];
  const loading = new Set<VolumeId>();
  const volumeMonitor = new VolumeMonitor({
    storage: { ...storage, layouts: storage.repair.layouts },
    log: silentLog,
    rule,
    isLoading: (id) => loading.has(id),
    onLayoutChange: () => undefined,
    onLost: async (id) => void lost.push(id),
  });
  const first = storage.registry.all()[0] as RegisteredVolume;
  const volume = first.volume as MemoryVolume;
  const pass = async (ms: number) => {
    await clock.sleep(ms);
    await volumeMonitor.round(signal);
  };
  await time.run(
    work({ storage, volumeMonitor, first, lost, loading, fail: (failure) => volume.fail(failure), pass }),
    3_600_000,
    'a test of the volume monitor',
  );
}

async function count(storage: MemoryStorage): Promise<number> {
  return (await Array.fromAsync(storage.repair.inventory.scan({ from: 0, to: 1024 }))).length;
}

describe('the volume monitor', () => {
  it('counts a volume as failed when it says so, and not when its check is late', () =>
    keep(async ({ storage, first, lost, fail, pass }) => {
      const { id } = first.entry;
      const verdicts: boolean[] = [];
      for (const error of [new CopysetError('busy', 'no thread'), new CopysetError('timeout', 'late'), cannotWrite()]) {
        fail(error);
        await pass(1_000);
        verdicts.push(storage.registry.hasFailed(id));
      }
      expect(verdicts).toEqual([false, false, true]);
      await pass(rule.silentGraceMs);
      expect(lost).toEqual([id]);
    }));

  it('does not give up a volume as long as it makes progress with its index', () =>
    keep(async ({ first, lost, loading, pass }) => {
      first.volume = undefined;
      loading.add(first.entry.id);
      for (let round = 0; round < 3; round++) await pass(rule.silentGraceMs);
      expect(lost).toEqual([]);
      loading.clear();
      for (let round = 0; round < 2; round++) await pass(rule.goneGraceMs);
      expect(lost).toEqual([first.entry.id]);
    }));

  it('goes on reading a draining volume that takes no writes', () =>
    keep(async ({ first, fail, pass }) => {
      first.entry = { ...first.entry, state: 'draining' };
      fail(cannotWrite());
      await pass(1_000);
      expect(first.isOffline).toBe(false);
    }));

  it('lets a disk that has returned take a journal, but not one whose reads fail', () =>
    keep(async ({ first, fail, pass }) => {
      fail(gone);
      await pass(1_000);
      fail(undefined);
      await pass(1_000);
      expect(chooseJournalVolumes([first], [])).toHaveLength(1);
      first.isUnreliable = true;
      await pass(1_000);
      expect(chooseJournalVolumes([first], [])).toBeUndefined();
    }));

  it('marks a volume as lost if it is offline for too long, not earlier', () =>
    keep(async ({ first, lost, fail, pass }) => {
      fail(gone);
      await pass(1_000);
      await pass(4_000);
      expect(first.entry.state).toBe('active');
      await pass(1_000);
      expect(first.entry.state).toBe('lost');
      expect(first.volume).toBeUndefined();
      expect(lost).toEqual([first.entry.id]);
    }));

  it('does not let an offline volume block listings', () =>
    keep(async ({ storage, fail, pass }) => {
      fail(gone);
      await expect(count(storage)).rejects.toThrow('leads nowhere');
      await pass(1_000);
      expect(await count(storage)).toBe(0);
    }));

  it('does not mark a lost volume again after it was added again', () =>
    keep(async ({ storage, volumeMonitor, first, fail, pass }) => {
      fail(gone);
      await pass(1_000);
      await pass(6_000);
      expect(first.entry.state).toBe('lost');
      const volume = new MemoryVolume({ id: first.entry.id, clock: storage.context.clock });
      storage.registry.set({ ...first.entry, state: 'active', addedAtMs: storage.context.clock.wallMs() }, volume);
      await pass(1_000);
      expect(first.entry.state).toBe('active');
      expect(volumeMonitor.healthOf(first.entry.id).state).toBe('ok');
    }));

  it('closes a retired volume that is offline, because it would block repairs', () =>
    keep(async ({ storage, first, lost, fail, pass }) => {
      fail(retired);
      await pass(1_000);
      expect(first.entry.state).toBe('retired');
      fail(gone);
      await pass(1_000);
      expect(await count(storage)).toBe(0);
      expect(first.volume).toBeDefined();
      await pass(6_000);
      expect(first.volume).toBeUndefined();
      expect(first.entry.state).toBe('retired');
      expect(lost).toEqual([first.entry.id]);
    }));

  it('still reads from a retired volume that is available', () =>
    keep(async ({ first, fail, pass }) => {
      fail(retired);
      for (let look = 0; look < 30; look++) await pass(1_000);
      expect(first.volume).toBeDefined();
      expect(first.isOffline).toBe(false);
    }));
});

describe('volumes that are offline for too long', () => {
  const statesOf = (storage: MemoryStorage) => storage.registry.all().map(({ entry }) => entry.state);
  const failAll = (registry: readonly RegisteredVolume[], failure: CopysetError | undefined) => {
    for (const { volume } of registry) (volume as MemoryVolume).fail(failure);
  };
  const allActive = ['active', 'active', 'active', 'active', 'active'];

  it.each([gone, new CopysetError('timeout', 'no answer')])('are all kept if all fail together (%s)', (failure) =>
    keep(async ({ storage, volumeMonitor, first, pass }) => {
      failAll(storage.registry.all(), failure);
      for (let look = 0; look < 3; look++) await pass(30_000);
      expect([statesOf(storage), volumeMonitor.outageOf(first.entry.id)?.hasLastCopies]).toEqual([allActive, true]);
      failAll(storage.registry.all(), undefined);
      await pass(1_000);
      expect([statesOf(storage), storage.registry.answering().length]).toEqual([allActive, 5]);
    }),
  );

  it('are given up one after the other only as far as repair has restored their copies', async () => {
    for (const isRepaired of [false, true]) {
      await keep(async ({ storage, pass }) => {
        for (const registered of storage.registry.all()) {
          failAll([registered], gone);
          await pass(1_000);
          await pass(6_000);
          if (isRepaired) await movePartitions(storage.repair, async () => undefined);
        }
        expect(statesOf(storage).filter((state) => state === 'lost')).toHaveLength(isRepaired ? 4 : 2);
      });
    }
  });

  it('are kept while the other copies of one of their blocks wait for repair', () =>
    keep(async ({ storage, pass }) => {
      const block = { name: `${'ab'.repeat(32)}1e` as BlockName, classId: 3 };
      const [last, ...lacking] = copysetOf(await storage.repair.layouts.current(3), block.name) as [VolumeId];
      await enqueueRepairs(storage.kv, [{ ...block, volumes: lacking }], 0);
      failAll([storage.registry.get(last) as RegisteredVolume], gone);
      await pass(1_000);
      await pass(6_000);
      expect(statesOf(storage)).toEqual(allActive);
      await storage.kv.commit({ delete: [repairKey(block)] });
      await pass(1_000);
      expect(statesOf(storage)).toContain('lost');
    }));

  it.each([100, 20_000])('share a scan of the queue that takes %i ms, and are kept if they return meanwhile', (ms) =>
    keep(async ({ storage, fail, pass }) => {
      const { kv, clock } = storage.repair;
      let scans = 0;
      beforeQueueReads(kv, async () => {
        scans += 1;
        await clock.sleep(ms);
        fail(undefined);
      });
      failAll(storage.registry.all().slice(0, 2), gone);
      const beganMs = clock.monotonicMs();
      for (let round = 0; round < 30; round++) await pass(1_000);
      expect([scans, ...statesOf(storage).slice(0, 2)]).toEqual([1, 'active', 'lost']);
      expect(clock.monotonicMs() - beganMs).toBeLessThan(31_000);
    }),
  );

  it('do not start the next scan right after a long one has failed', () =>
    keep(async ({ storage: { repair }, first, fail, pass }) => {
      let scans = 0;
      beforeQueueReads(repair.kv, async () => {
        await repair.clock.sleep(3_000);
        if (scans++ === 0) throw new CopysetError('timeout', 'late');
      });
      fail(gone);
      for (const state of ['active', 'lost']) {
        for (let round = 0; round < 30; round++) await pass(1_000).catch(() => undefined);
        expect(first.entry.state).toBe(state);
      }
    }));

  it('are kept for a bucket with one copy, unless they have copies of a replicated bucket', () =>
    keep(async ({ storage, first, fail, pass }) => {
      await storage.store.createBucket('scratch', { set: { copies: 1 } });
      fail(gone);
      await pass(1_000);
      await pass(6_000);
      expect(first.entry.state).toBe('active');
      await storage.store.createBucket('models');
      await pass(1_000);
      expect(first.entry.state).toBe('lost');
    }));

  it.each([
    [3, 'draining'],
    [5, 'active'],
  ])('stay open if their only copies are readable (beside %i copies: %s)', (copies, state) =>
    keep(async ({ storage, first, lost, fail, pass }) => {
      await storage.store.createBucket('scratch', { set: { copies: 1 } });
      await storage.store.createBucket('models', { set: { copies } });
      fail(cannotWrite());
      for (let look = 0; look < 3; look++) await pass(30_000);
      expect([first.entry.state, lost]).toEqual([state, []]);
    }),
  );

  it.each([
    ['error', 'active'],
    ['unknown', 'lost'],
  ] as const)('agree with the catalog when they return after the commit of their loss failed (%s)', (fault, state) => {
    const schedule = new FaultSchedule({ seed: 1 });
    return keep(async ({ first, fail, pass }) => {
      fail(gone);
      await pass(1_000);
      schedule.force('commit', fault);
      await expect(pass(6_000)).rejects.toThrow('could not be recorded');
      fail(undefined);
      await pass(1_000);
      expect(first.entry.state).toBe(state);
    }, schedule);
  });

  it('are expected back as draining if they were being drained', () =>
    keep(async ({ storage, first, fail, pass }) => {
      const draining = { state: 'draining', reason: 'asked for by an operator' } as const;
      await setVolumeState(storage.kv, first.entry.id, draining);
      first.entry = { ...first.entry, ...draining };
      fail(gone);
      await pass(1_000);
      await pass(6_000);
      expect([isLost(first.entry), stateOnReturn(first.entry)]).toEqual([true, 'draining']);
    }));
});
