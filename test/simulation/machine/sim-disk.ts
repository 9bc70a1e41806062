/**
 * A disk of the simulated machine. It can fail calls, lose power, be unplugged and plugged in again, and be wiped. It
 * has two fault schedules: temporary faults (failed, hung or partial calls) can happen on all disks at once, silent
 * damage (flipped bits) only on one at a time.
 */
import { CopysetError } from '../../../src/base/errors.ts';
import type { FaultSchedule } from '../../../src/base/fault-schedule.ts';
import type { Random } from '../../../src/base/random.ts';
import type { Disk, DiskFile } from '../../../src/store/disk/disk.ts';
import { withDiskFaults } from '../../../src/store/disk/faults/faulty-disk.ts';
import { MemoryDisk } from '../../../src/store/disk/memory/memory-disk.ts';
import type { SimClock } from '../../support/sim-clock.ts';

export type DiskTroubles = { readonly passing: FaultSchedule; readonly damaging: FaultSchedule };

export class SimDisk {
  readonly troubles: DiskTroubles;
  #memory: MemoryDisk;
  #isUnplugged = false;
  #isWiped = false;

  constructor(root: string, troubles: DiskTroubles) {
    this.troubles = troubles;
    this.#memory = new MemoryDisk({ root, direct: true });
  }

  /** The disk as one process sees it. Calls of a dead process must not change or lock the disk later. */
  mount(clock: SimClock): Disk {
    if (clock.isStopped) throw new CopysetError('closed', `${this.#memory.root}: this process is dead`);
    const { passing, damaging } = this.troubles;
    const disk = withDiskFaults(this.#memory, { schedule: damaging, clock });
    return removable(withDiskFaults(disk, { schedule: passing, clock }), {
      hasNames: () => !this.#isUnplugged && !this.#isWiped,
      hasDevice: () => !this.#isUnplugged,
    });
  }

  /** The disk without faults, for preparation and checks. */
  get memory(): MemoryDisk {
    return this.#memory;
  }

  unplug(): void {
    this.#isUnplugged = true;
  }

  plugIn(): void {
    this.#isUnplugged = false;
  }

  crash(): void {
    this.#memory = this.#memory.crash();
  }

  cutPower(random: Random): void {
    this.#memory = this.#memory.powerCut(random);
  }

  /** Like `rm -rf`: all names are gone, and open files are no longer reachable. */
  wipe(): void {
    this.#isWiped = true;
  }
}

type Presence = { readonly hasNames: () => boolean; readonly hasDevice: () => boolean };

function removable(disk: Disk, { hasNames, hasDevice }: Presence): Disk {
  const named = <T>(work: () => Promise<T>): Promise<T> =>
    hasNames() ? work() : Promise.reject(new CopysetError('disk.not_found', `${disk.root} is not there`));
  return {
    root: disk.root,
    open: (path, mode, options) => named(async () => removableFile(await disk.open(path, mode, options), hasDevice)),
    stat: async (path, options) => (hasNames() ? disk.stat(path, options) : undefined),
    list: (path, options) => named(() => disk.list(path, options)),
    makeDirectory: (path, options) => named(() => disk.makeDirectory(path, options)),
    rename: (from, to, options) => named(() => disk.rename(from, to, options)),
    remove: (path, options) => named(() => disk.remove(path, options)),
    syncDirectory: (path, options) => named(() => disk.syncDirectory(path, options)),
    space: (options) => named(() => disk.space(options)),
    lock: (path) => named(() => disk.lock(path)),
  };
}

function removableFile(file: DiskFile, hasDevice: () => boolean): DiskFile {
  const opened = <T>(work: () => Promise<T>): Promise<T> =>
    hasDevice() ? work() : Promise.reject(new CopysetError('disk.io', 'the device is unplugged'));
  return {
    read: (into, position, options) => opened(() => file.read(into, position, options)),
    write: (pieces, position, options) => opened(() => file.write(pieces, position, options)),
    sync: (options) => opened(() => file.sync(options)),
    truncate: (bytes, options) => opened(() => file.truncate(bytes, options)),
    size: (options) => opened(() => file.size(options)),
    close: () => file.close(),
  };
}
