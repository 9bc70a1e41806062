/** Finds the volumes of this machine that share a disk, and records the failure domains of core/disk-domains.ts. */
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { deadline } from '../../base/clock.ts';
import { throwIfBug } from '../../base/errors.ts';
import { diskNamesOf } from '../../base/os/mounts.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import { changeManyVolumes, type OpenVolume } from '../replica/change-volumes.ts';
import { type MachineDisks, planDiskDomains } from '../replica/core/disk-domains.ts';
import type { Storage } from '../startup/storage.ts';
import type { Volume } from '../volume/volume.ts';

/** A volume that takes longer is asked again in the next round. */
const measureTimeoutMs = 2_000;

export class SharedDisks {
  readonly #storage: Storage;
  readonly #dataDirectory: string;
  /** A volume stays on its disks while it is open, so it is asked only once. */
  readonly #measured = new WeakMap<Volume, readonly string[]>();
  #ofDataDirectory: readonly string[] | undefined;

  constructor(storage: Storage, dataDirectory: string) {
    this.#storage = storage;
    this.#dataDirectory = dataDirectory;
  }

  /** Does no I/O unless a volume was opened or a domain has to change. */
  async round(call: CallOptions): Promise<void> {
    const { registry, layouts, repair } = this.#storage;
    const disks = await this.#measure([], call);
    if (planDiskDomains(this.#entries(), disks).length === 0) return;
    let committed: readonly VolumeEntry[] = [];
    const change = (entries: readonly VolumeEntry[]) => {
      committed = entries;
      return planDiskDomains(entries, disks);
    };
    await changeManyVolumes(repair.kv, change, call);
    await layouts.refreshAll(call);
    for (const { id, domain, givenDisk } of committed) {
      const registered = registry.get(id);
      if (registered !== undefined) registered.entry = { ...registered.entry, domain, givenDisk };
    }
  }

  /** Gives a volume that is being added its domain, so that no layout takes it for another disk. */
  async place({ entry, volume }: OpenVolume, call: CallOptions): Promise<OpenVolume> {
    const entries = [...this.#entries().filter(({ id }) => id !== entry.id), entry];
    const changed = planDiskDomains(entries, await this.#measure([volume], call));
    return { entry: changed.find(({ id }) => id === entry.id) ?? entry, volume };
  }

  /** Returns the entries whose domains would change if the store had just these. `added` has the disks of new ones. */
  async preview(
    entries: readonly VolumeEntry[],
    call: CallOptions,
    added: MachineDisks['ofVolumes'] = new Map(),
  ): Promise<VolumeEntry[]> {
    const disks = await this.#measure([], call);
    return planDiskDomains(entries, { ...disks, ofVolumes: new Map([...disks.ofVolumes, ...added]) });
  }

  #entries(): VolumeEntry[] {
    return this.#storage.registry.all().map(({ entry }) => entry);
  }

  async #measure(added: readonly Volume[], call: CallOptions): Promise<MachineDisks> {
    const { registry, repair } = this.#storage;
    const ofVolumes = new Map<VolumeId, readonly string[]>();
    using limit = deadline(repair.clock, measureTimeoutMs, 'finding the disks of the volumes', call);
    const measure = async (volume: Volume) => {
      const disks = this.#measured.get(volume) ?? (await volume.usage(limit)).disks ?? [];
      this.#measured.set(volume, disks);
      if (disks.length > 0) ofVolumes.set(volume.id, disks);
    };
    const online = registry.local().filter(({ id }) => !registry.isOffline(id));
    const asked = [...online, ...added].filter(({ isInEngine }) => isInEngine !== true);
    await Promise.all(asked.map((volume) => measure(volume).catch(throwIfBug)));
    if (ofVolumes.size > 0 && registry.nodeOf !== undefined)
      this.#ofDataDirectory ??= await raceAbort(diskNamesOf(this.#dataDirectory), call.signal);
    return { ofVolumes, ofDataDirectory: this.#ofDataDirectory };
  }
}
