import { expect, test } from 'vitest';
import {
  type TimedDisk,
  type TimedSite,
  type TimedSiteOptions,
  withTimedSite,
} from '../../../test/support/timed-site.ts';
import { CopysetError } from '../../base/errors.ts';
import { silentLog } from '../../base/observe/log.ts';
import { addressKey } from '../../contracts/storage/block-address.ts';
import { readPlacement } from '../catalog/placement.ts';
import { movePartitions } from '../replica/move-partitions.ts';
import { VolumeRegistry } from '../replica/volume-registry.ts';
import { readWholeBlock } from '../volume/read-block.ts';
import { wrapVolume } from '../volume/wrap-volume.ts';
import { DiskErrors } from './disk-errors.ts';
import { FailingDisks } from './failing-disks.ts';

const { signal } = new AbortController();

/** The disks are watched as in a server. `harm` gives a disk four corrupt copies in each incident. */
function withWatchedSite(
  options: TimedSiteOptions,
  work: (site: TimedSite & ReturnType<typeof tools>) => Promise<void>,
) {
  let diskErrors: DiskErrors;
  const wrap: TimedSiteOptions['wrap'] = (volume, clock) => {
    diskErrors ??= new DiskErrors(clock, 600_000);
    return diskErrors.watch(volume);
  };
  return withTimedSite({ ...options, wrap }, (site) => work({ ...site, ...tools(site, diskErrors) }));
}

function tools({ storage, clock, write }: TimedSite, diskErrors: DiskErrors) {
  diskErrors.registry = storage.registry;
  const newJob = (autoDrain: 'on' | 'off' = 'on') =>
    new FailingDisks({ storage, diskErrors, log: silentLog, autoDrain });
  const corruptNewCopy = async ({ memory }: TimedDisk) => {
    for (;;) {
      const { block } = await write();
      if ((await memory.stat(block)) === undefined) continue;
      memory.corrupt(block, (stored) => stored.fill(7, 200, 210));
      await clock.sleep(10);
      return block;
    }
  };
  const harm = async (disk: TimedDisk, incidents = 3) => {
    for (let error = 0; error < 4 * incidents; error++) {
      if (error % 4 === 0) await clock.sleep(3_600_000);
      const { volume = disk.memory } = disk.registered;
      await expect(readWholeBlock(volume, await corruptNewCopy(disk))).rejects.toMatchObject({ code: 'block.damaged' });
    }
    await clock.sleep(10);
  };
  const draining = async () => {
    const { volumes } = await readPlacement(storage.repair.kv);
    return volumes.flatMap(({ record }) => (record.state === 'draining' ? record.id : []));
  };
  /** Runs one round, and resolves with the reasons why disks are not drained. */
  const round = async (job = newJob()) => {
    await job.round(signal);
    return job.statuses().flatMap(({ obstacle }) => obstacle ?? []);
  };
  return { diskErrors, newJob, corruptNewCopy, harm, draining, round };
}

test('a disk is drained after its third incident, and all blocks get their copies on other disks', () =>
  withWatchedSite({ disks: [4] }, async ({ disks, storage, harm, round, draining }) => {
    const [disk, ...others] = disks as [TimedDisk, ...TimedDisk[]];
    await harm(disk, 2);
    expect([await round(), await draining()]).toEqual([[], []]);
    await harm(disk, 1);
    expect([await round(), await draining()]).toEqual([[], [disk.id]]);

    await movePartitions(storage.repair, async () => undefined);
    for (const { address } of await disk.memory.list({ limit: 100 }))
      for (const { memory } of others) expect(await readWholeBlock(memory, address), addressKey(address)).toBeDefined();
  }));

test.each<TimedSiteOptions & { reason: string }>([
  { disks: [3], reason: 'too few failure domains' },
  { disks: [1, 2, 2], reason: 'too few failure domains' },
  { disks: [4], capacityBytes: 100_000, reason: 'more than 85% full' },
])('a disk is not drained if that would do harm: $reason, disks $disks', ({ reason, ...options }) =>
  withWatchedSite(options, async ({ disks, harm, round, draining, write }) => {
    const [disk] = disks as [TimedDisk];
    await harm(disk);
    if (options.capacityBytes !== undefined) while ((await disk.memory.usage()).usedBytes < 70_000) await write();
    expect([await round(), await draining()]).toEqual([[expect.stringContaining(reason)], []]);
  }),
);

test('a disk is not drained while the option is off or another disk does not answer', () =>
  withWatchedSite({ disks: [5] }, async ({ disks, harm, round, draining, newJob }) => {
    const [disk, other] = disks as [TimedDisk, TimedDisk];
    await harm(disk);
    expect(await round(newJob('off'))).toEqual(['the option auto-drain is off']);
    other.registered.isOffline = true;
    expect([await round(), await draining()]).toEqual([[`volume ${other.id} does not answer`], []]);
  }));

test('no disk is drained if several disks of a machine have errors', () =>
  withWatchedSite({ disks: [8] }, async ({ disks, harm, round, draining }) => {
    await harm(disks[0] as TimedDisk);
    await harm(disks[1] as TimedDisk, 2);
    expect([await round(), await draining()]).toEqual([[expect.stringContaining('has errors too')], []]);
  }));

test('disks are drained one at a time, even by nodes that decide at once, and at most a quarter of them', () =>
  withWatchedSite({ disks: [2, 2, 2, 2] }, async ({ disks, storage, harm, draining, diskErrors }) => {
    const failing = disks.filter((_, at) => at % 2 === 0);
    for (const disk of failing) await harm(disk);
    // Each node has its own registry, in which only its disk is local.
    const jobs = failing.map(({ id }) => {
      const registry = new VolumeRegistry();
      for (const { entry, volume } of storage.registry.all())
        registry.set(entry, volume).isOnOtherNode = entry.id !== id;
      return new FailingDisks({ storage: { ...storage, registry }, diskErrors, log: silentLog, autoDrain: 'on' });
    });
    for (const expected of [1, 2, 2]) {
      await Promise.all(jobs.map((job) => job.round(signal)));
      expect(await draining()).toHaveLength(expected);
      await movePartitions(storage.repair, async () => undefined);
    }
  }));

test('failed writes count as errors, but a full disk does not', () =>
  withWatchedSite({ disks: [3] }, async ({ disks, diskErrors, write }) => {
    const [{ id, schedule }] = disks as [TimedDisk];
    for (const fault of ['full', 'error'] as const) {
      schedule.force('put', fault);
      await write();
    }
    expect(diskErrors.countOf(id).errors).toBe(1);
  }));

test.each([
  { errno: 'EIO', errors: 1 },
  { errno: 'EMFILE', errors: 0 },
])('a read that fails with $errno counts as $errors errors', ({ errno, errors }) =>
  withWatchedSite({ disks: [3] }, async ({ disks, clock, diskErrors, write }) => {
    const [{ id, memory }] = disks as [TimedDisk];
    const cause = new CopysetError('disk.io', 'read', { details: { errno } });
    const read = () => Promise.reject(new CopysetError('block.damaged', 'read', { cause }));
    await expect(diskErrors.watch(wrapVolume(memory, { read })).read((await write()).block)).rejects.toThrow('read');
    await clock.sleep(10);
    expect(diskErrors.countOf(id).errors).toBe(errors);
  }),
);

test('a corrupt copy that another node replaces counts as an error, but an intact one does not', () =>
  withWatchedSite({ disks: [3] }, async ({ disks, storage, clock, diskErrors }) => {
    const [{ id, memory, registered }] = disks as [TimedDisk];
    const block = storage.context.blocks.seal([Buffer.alloc(1000)], 3);
    const replace = async () => {
      await registered.volume?.put(block, { replace: true });
      await clock.sleep(10);
      return diskErrors.countOf(id).errors;
    };
    expect([await replace(), await replace()]).toEqual([0, 0]);
    memory.corrupt(block.address, (stored) => stored.fill(7, 200, 210));
    expect(await replace()).toBe(1);
  }));
