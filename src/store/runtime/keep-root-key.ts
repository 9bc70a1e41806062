/** Keeps the shares of the root key in line with the volumes, while they come and go. */

import { raceAbort } from '../../base/async/abort.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { deadline, systemClock } from '../../base/clock.ts';
import { diskNamesOfNew } from '../../base/os/mounts.ts';
import { systemRandom } from '../../base/random.ts';
import { issue, type Offer } from '../../contracts/admin/issues.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { Feature, Host, Report } from '../admin/feature.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import { hasWholeSecret, type KeyPlaces } from '../startup/directory/key-shares.ts';
import { spreadRootKey } from '../startup/directory/root-key.ts';
import { chooseHolders, keyPlacesOf } from '../startup/directory/root-key-holders.ts';
import type { StoreDirectory } from '../startup/directory/store-directory.ts';
import type { StoreOptions } from './open-store.ts';

/** So many data directories keep the key safe enough, so that the volumes of a larger site need nothing. */
const enoughNodes = 3;
const pauseMs = 2_000;
/** How soon the volumes are read again if nothing has changed. */
const repeatMs = { done: 600_000, unfinished: 60_000 };

/** `late` has the volumes whose disks could not be compared with the system disk in time. */
type FoundDisks = { readonly onSystemDisk: readonly VolumeId[]; readonly late: readonly VolumeId[] };

/** The job that renews the shares, and the report on a machine that has too few disks for them. */
export class RootKeyKeeper implements Feature {
  readonly service = {};
  readonly #host: Host<StoreOptions>;
  readonly #directory: StoreDirectory;
  readonly #rounds = new Semaphore('renewals of the shares of the root key', 1, Number.POSITIVE_INFINITY);
  /** Whether a volume had the whole key when it last answered, or may have received it since. */
  readonly #hasWhole = new Map<string, boolean>();
  #last = { state: '', untilMs: 0 };
  #lookup: { state: string; untilMs: number; found: Promise<FoundDisks> } | undefined;

  constructor(host: Host<StoreOptions>, directory: StoreDirectory) {
    this.#host = host;
    this.#directory = directory;
    const rules = { on: 'every-node', withOldCatalog: 'run', pauseMs } as const;
    host.runner.every('shares of the root key', rules, () => this.renew());
  }

  renew(): Promise<void> {
    return this.#rounds.use(1, () => this.#round());
  }

  /** Repeats an erasure that has failed. Resolves with whether this leaving volume may still have the whole key. */
  async mayKeepKey(id: VolumeId): Promise<boolean> {
    const mayHaveKey = () => this.#hasWhole.get(id) ?? this.#survey().isWanted;
    if (mayHaveKey()) this.#last = { state: '', untilMs: 0 };
    await this.renew();
    return mayHaveKey();
  }

  /** With two disks, the one without the data directory cannot both reveal nothing and rebuild the key. */
  async report(): Promise<Report> {
    const { nodes, entries } = this.#survey();
    const active = entries.filter(({ state }) => state === 'active');
    if (nodes > 1 || active.length < 2) return { fields: {} };
    const others = await this.#offSystemDisk(active);
    const [other] = others;
    if (other === undefined || others.length === active.length) return { fields: {} };
    if (others.some(({ domain }) => domain.join('/') !== other.domain.join('/'))) return { fields: {} };
    const { directory, managed } = this.#host.options;
    const exposure =
      managed === undefined
        ? `losing the disk of ${directory} loses the root key, and with it all access keys`
        : `the disk of ${other.path} reveals the root key, because the catalog must survive the loss of the other one`;
    const remedy =
      managed === undefined
        ? ', or keep the key elsewhere too, and configure it with root-access-key-id and root-secret-key-file'
        : ', or add a node';
    const describe = (offer: Offer) =>
      `This machine has only two disks, so ${exposure}. ` +
      `Add a volume on a third disk with ${offer('copyset volume add PATH')}${remedy}.`;
    return { fields: {}, issues: [issue('root_key.few_disks', {}, describe)], exposure };
  }

  #survey() {
    const { options, storage } = this.#host;
    const { registry } = storage;
    const nodes = options.managed?.file.record.nodes.length ?? new Set(registry.all().map(({ node }) => node)).size;
    const isWanted = options.rootKey === undefined && nodes < enoughNodes;
    const entries = isWanted ? this.#directory.local.flatMap(({ id }) => registry.get(id)?.entry ?? []) : [];
    return { nodes, isWanted, entries };
  }

  async #round(): Promise<void> {
    const { options, storage, account, dataKey } = this.#host;
    // This root key may be a mistake, and the volumes may have the right one.
    if (options.rootKey !== undefined && dataKey === undefined) return;
    const { nodes, entries } = this.#survey();
    const { key } = account.current;
    const seen = entries.map(({ id, state, cause, domain }) => [
      state,
      cause,
      domain,
      storage.registry.isAvailable(id),
    ]);
    const state = JSON.stringify([key, nodes, this.#directory.local, seen]);
    if (state === this.#last.state && systemClock.monotonicMs() < this.#last.untilMs) return;
    // A guess could replace the whole key on the other disk by a share, which is useless without the system disk.
    const late = options.managed !== undefined && nodes === 1 ? (await this.#findDisks()).late : [];
    if (late.some((id) => storage.registry.isAvailable(id))) return;
    const places = await this.#choosePlaces(nodes, entries);
    if (places.groups.length === 1) for (const { id } of places.groups.flat()) this.#hasWhole.set(id, true);
    const isDone = await spreadRootKey(places, key, systemRandom);
    await Promise.all(
      [...places.groups.flat(), ...places.others].map(async (place) => {
        const hasWhole = await place.use(hasWholeSecret);
        if (hasWhole !== undefined) this.#hasWhole.set(place.id, hasWhole);
      }),
    );
    this.#last = { state, untilMs: systemClock.monotonicMs() + repeatMs[isDone ? 'done' : 'unfinished'] };
  }

  async #choosePlaces(nodes: number, entries: readonly VolumeEntry[]): Promise<KeyPlaces> {
    const { options, storage, log } = this.#host;
    const directory = this.#directory;
    const local = directory.local.filter(({ id }) => storage.registry.get(id)?.isOnOtherNode !== true);
    const places = keyPlacesOf({ local, identifyVolume: (path) => directory.identifyVolume(path) }, log);
    // A site of one node needs the root key to read the copies of its catalog. So it must be able to rebuild that key
    // without the disk of its data directory, even if only one volume is left then.
    const elsewhere = options.managed !== undefined && nodes === 1 ? await this.#offSystemDisk(entries) : [];
    const chosen = chooseHolders(places, elsewhere.some(({ state }) => state === 'active') ? elsewhere : entries);
    // The key survives in the data directory of the other node, so no volume needs all of it.
    return nodes > 1 && chosen.groups.length === 1 ? { groups: [], others: places } : chosen;
  }

  async #offSystemDisk(entries: readonly VolumeEntry[]): Promise<VolumeEntry[]> {
    const { onSystemDisk } = await this.#findDisks();
    return entries.filter(({ id }) => !onSystemDisk.includes(id));
  }

  /** Keeps its findings for a while, because every `status` asks, and a hanging disk blocks a thread each time. */
  #findDisks(): Promise<FoundDisks> {
    const { local } = this.#directory;
    const state = JSON.stringify([local, local.map(({ id }) => this.#host.storage.registry.isAvailable(id))]);
    const nowMs = systemClock.monotonicMs();
    if (this.#lookup?.state !== state || nowMs > this.#lookup.untilMs)
      this.#lookup = { state, untilMs: nowMs + repeatMs.unfinished, found: compareDisks(this.#directory) };
    return this.#lookup.found;
  }
}

async function compareDisks(directory: StoreDirectory): Promise<FoundDisks> {
  using limit = deadline(systemClock, pauseMs, 'finding the disks of the volumes');
  const orNone = (disks: Promise<readonly string[]>) =>
    raceAbort(disks, limit.signal).catch((): readonly string[] | undefined => (limit.signal.aborted ? undefined : []));
  const { local } = directory;
  const system = await orNone(diskNamesOfNew(directory.path));
  // An empty mount point is on the system disk, but its volume is not.
  const disksOf = async (id: VolumeId, path: string) =>
    (await directory.identifyVolume(path))?.id === id ? diskNamesOfNew(path) : [];
  const disks = await Promise.all(local.map(({ id, path }) => orNone(disksOf(id, path))));
  const ids = local.map(({ id }) => id);
  return {
    onSystemDisk: ids.filter((_, at) => disks[at]?.some((disk) => system?.includes(disk))),
    late: ids.filter((_, at) => system === undefined || disks[at] === undefined),
  };
}
