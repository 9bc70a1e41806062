/**
 * Keeps a node's registry in step with its site. Every volume is open on at most one node, its *owner*, whose heartbeat
 * lists it. The other nodes call it there.
 *
 * - A volume on a disk belongs to the node that has the disk. If several nodes see it on a shared file system, the
 *   first one to open it is the owner.
 * - A volume in a storage engine can belong to any node; engine-volumes.ts decides.
 *
 * The heartbeats only say where to find a volume. What excludes a second owner is the volume's own lock.
 */

import { assert } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { equalBytes } from '../../base/bytes.ts';
import { throwIfBug } from '../../base/errors.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { isUrl } from '../../contracts/storage/volume-location.ts';
import { allVolumes, idOfVolumeKey, type VolumeEntry, volumeCodec } from '../catalog/records/volume-entry.ts';
import { type Scanned, scanPages } from '../catalog/stored.ts';
import type { Duties } from '../maintenance/duties.ts';
import type { RegisteredVolume } from '../replica/volume-registry.ts';
import { byAge } from '../startup/prepare-store.ts';
import type { Volume } from '../volume/volume.ts';
import { collectorsOf } from './assign-work.ts';
import { EngineVolumes } from './engine-volumes.ts';
import type { SettingsChange } from './membership.ts';
import type { NodeDependencies } from './node-dependencies.ts';
import { VolumeReports } from './volume-reports.ts';

export class ClusterVolumes implements Duties {
  readonly node: string;
  readonly engines: EngineVolumes;
  readonly #deps: NodeDependencies;
  readonly #reports: VolumeReports;
  /** The catalog's entries as they were last read. Invariant: only one load at a time reads and replaces them. */
  #loaded = new Map<VolumeId, Scanned<VolumeEntry>>();
  #loading: Promise<void> = Promise.resolve();
  /** The ids of the volumes that this node has last put into its heartbeat, joined with commas. */
  #reported = '';
  #isStopped = false;
  /** Called when a volume has a new owner or none, or is reported as failing, so that it should be checked. */
  onChange: () => void = () => undefined;

  constructor(deps: NodeDependencies) {
    const { membership, directory } = deps;
    this.#deps = deps;
    this.node = membership.name;
    this.#reports = new VolumeReports(deps);
    this.engines = new EngineVolumes(deps, {
      current: (id) => this.own(id) ?? this.#remote(id),
      release: (id) => this.#release(id),
      onChange: () => this.onChange(),
    });
    directory.reserve = (id) => this.#reserve(id);
    membership.onSettings((change) => this.#reload(change));
    membership.onRound(() => this.#update());
  }

  /** Loads the registry and opens the volumes that belong to this node. */
  async start(call: CallOptions = {}): Promise<void> {
    const { storage, directory, membership } = this.#deps;
    await this.#reload({ ...call, isDoubted: false });
    await membership.refresh(call);
    const own = storage.registry.all().filter(({ entry }) => entry.state !== 'lost' && this.mayOpen(entry));
    await Promise.all(own.map(({ entry }) => directory.open(entry, call)));
    await directory.waitForDisks(
      own.map(({ entry }) => entry),
      call,
    );
    // A volume may have been changed or removed in the meantime.
    for (const { entry } of own.flatMap((before) => storage.registry.get(before.entry.id) ?? []))
      storage.registry.set(entry, directory.volume(entry.id));
  }

  /** From now on the heartbeat keeps its list of volumes, so that others can tell what a stopped node had. */
  stop(): void {
    this.#isStopped = true;
    void this.#deps.membership.lease.report({ checksVolumes: false });
  }

  /** The volume, if this node has it open and has checked it. Other nodes may call only these. */
  own(id: VolumeId): Volume | undefined {
    const registered = this.#deps.storage.registry.get(id);
    return registered?.isOnOtherNode === false ? registered.volume : undefined;
  }

  isCoordinator(): boolean {
    return this.#deps.membership.coordinator === this.node;
  }

  ownSlices(count: number): readonly number[] {
    const first = this.isCoordinator() ? [0] : [];
    if (count === 1) return first;
    const collectors = collectorsOf(this.#deps.membership.nodes, count);
    return [...first, ...collectors.flatMap((name, index) => (index > 0 && name === this.node ? index : []))];
  }

  judges(id: VolumeId): boolean {
    const { storage, directory, membership } = this.#deps;
    if (membership.ownerOf(id) !== undefined) return false;
    if (directory.held.includes(id)) return true;
    if (isUrl(storage.registry.get(id)?.entry.path ?? '')) return this.isCoordinator();
    // On a shared file system, a node that hangs keeps the volume locked. That does not make the volume lost.
    const wasElsewhere = membership.formerOwnerOf(id) !== undefined;
    // A machine that was installed again under its old name has no record of its former disks.
    const wasHere = storage.registry.get(id)?.entry.domain.at(-2) === this.node;
    return directory.hasOpened(id) || (!wasElsewhere && (wasHere || directory.local.some((known) => known.id === id)));
  }

  /** Whether this node restores the missing copies on a volume, which is the job of the volume's owner. */
  fills(id: VolumeId): boolean {
    return this.#deps.membership.ownerOf(id) === undefined;
  }

  mayOpen(entry: VolumeEntry): boolean {
    const { directory, membership } = this.#deps;
    if (directory.volume(entry.id) !== undefined) return true;
    if (membership.ownerOf(entry.id) !== undefined || membership.lease.problem !== undefined) return false;
    return isUrl(entry.path) ? this.engines.mayOpen(entry) : this.#isWithOwnDisks(entry);
  }

  noteChecks(): void {
    if (!this.#isStopped) this.#reports.noteChecks();
  }

  async waitForOtherWriters(call: CallOptions): Promise<void> {
    const barrier = await this.#deps.membership.raiseBarrier(call);
    await barrier.passed(call);
  }

  /** Whether the volume is in the same node-level failure domain as a disk that this node has been given. */
  #isWithOwnDisks({ id }: VolumeEntry): boolean {
    const { nodeOf = String } = this.#deps.storage.registry;
    return this.#deps.directory.local.some((known) => nodeOf(known.id) === nodeOf(id));
  }

  /**
   * Lists the volume in this node's heartbeat, and then reads the other heartbeats. Resolves with true if no other node
   * lists it. If two nodes do this at the same time, at least one of them sees the other and does not open the volume.
   */
  async #reserve(id: VolumeId): Promise<boolean> {
    const { membership, directory } = this.#deps;
    assert(directory.held.includes(id), 'a node announces a volume before it opens it');
    this.#reported = directory.held.join();
    if (!(await membership.lease.report({ volumes: directory.held }))) return false;
    const state = await membership.refresh().catch(throwIfBug);
    return state !== undefined && membership.ownerOf(id) === undefined;
  }

  /** Reloads run one after the other, so that an older snapshot never replaces a newer one. */
  #reload(change: SettingsChange): Promise<void> {
    const loading = this.#loading.then(() => this.#load(change));
    this.#loading = loading.catch(throwIfBug);
    return loading;
  }

  /** Applies only what has changed in the catalog, because this node may be about to commit other changes. */
  async #load({ isDoubted, ...call }: SettingsChange): Promise<void> {
    const { database, storage, directory } = this.#deps;
    const { registry, layouts } = storage;
    const before = this.#loaded;
    // Most changes of the settings leave all volumes as they were, so only a new revision is decoded.
    const entries = (await Array.fromAsync(scanPages(database, allVolumes, call))).flat().map((entry) => {
      const known = before.get(idOfVolumeKey(entry.key));
      const isSame = known?.revision === entry.revision && equalBytes(known.value, entry.value);
      return isSame ? known : { ...entry, record: volumeCodec.decode(entry.value) };
    });
    assert(this.#loaded === before, 'loads of the volume registry never overlap');
    this.#loaded = new Map(entries.map((stored) => [stored.record.id, stored]));
    const changed = entries.filter((stored) => before.get(stored.record.id) !== stored);
    for (const { record } of changed.sort((left, right) => byAge(left.record, right.record))) {
      const old = before.get(record.id);
      registry.set(record, undefined);
      if (record.state === 'lost' && old?.record.state !== 'lost') void this.#release(record.id);
    }
    for (const id of before.keys()) {
      if (this.#loaded.has(id)) continue;
      registry.delete(id);
      const isKnown = directory.known.some((known) => known.id === id);
      // If the database has lost the entry, the volume may still have the only copies of some blocks.
      if (isDoubted) directory.noteUnlisted(id);
      void (isKnown && !isDoubted ? directory.forget(id).catch(throwIfBug) : this.#release(id));
    }
    this.#update();
    if (isDoubted) await layouts.replaceAll(call);
    for (const { classId } of layouts.allCached()) await layouts.refresh(classId, call);
  }

  /** Closes a volume and gives up its ownership. */
  async #release(id: VolumeId, how: 'release' | 'setAside' = 'release'): Promise<void> {
    const { directory, log } = this.#deps;
    const closing = directory[how](id);
    assert(directory.volume(id) === undefined, 'a node lets go of a volume before it tells the other nodes');
    this.#update();
    await closing.catch((error: unknown) => log.warn('Volume could not be closed.', { volume: id, error }));
  }

  #update(): void {
    if (this.#isStopped) return;
    const { storage, directory, membership, connections } = this.#deps;
    this.engines.update();
    for (const registered of storage.registry.all()) {
      const isOpenHere = !registered.isOnOtherNode && directory.volume(registered.entry.id) !== undefined;
      if (!isOpenHere) this.#connect(registered);
      registered.node = isOpenHere ? this.node : this.#nodeOf(registered.entry);
      if (this.#reports.receive(registered)) this.onChange();
    }
    this.#reports.send();
    if (directory.held.join() !== this.#reported) {
      this.#reported = directory.held.join();
      void membership.lease.report({ volumes: directory.held });
    }
    // The others have probably expelled this node, and need its locks to take over volumes on shared storage.
    if (membership.lease.problem !== undefined && connections.areAllUnreachable)
      for (const id of directory.held) if (directory.volume(id) !== undefined) void this.#release(id, 'setAside');
  }

  /** Makes calls to a volume that is not open here go to its owner. */
  #connect(registered: RegisteredVolume): void {
    const { id, path, state } = registered.entry;
    const isInUse = state === 'active' || state === 'draining';
    const remote = state === 'lost' ? undefined : this.#remote(id);
    const volume = isUrl(path) && isInUse ? this.engines.volume(registered) : remote;
    registered.isOnOtherNode = volume !== undefined || (isInUse && !this.judges(id));
    if (volume === undefined && registered.isOnOtherNode) registered.isOffline = true;
    if (volume === registered.volume) return;
    registered.volume = volume;
    this.onChange();
  }

  /** The owner, or else the node whose disk it is, as far as that is known. */
  #nodeOf({ id, path, domain }: VolumeEntry): string | undefined {
    const { membership, directory } = this.#deps;
    const owner = membership.ownerOf(id);
    if (owner !== undefined || isUrl(path)) return owner?.name;
    const lastOwner = membership.formerOwnerOf(id);
    const isOwnDisk = directory.local.some((known) => known.id === id);
    return lastOwner?.name ?? (isOwnDisk ? this.node : domain.at(-2));
  }

  #remote(id: VolumeId): Volume | undefined {
    const { membership, connections, storage } = this.#deps;
    const [owner, entry] = [membership.ownerOf(id), storage.registry.get(id)?.entry];
    return owner && entry && connections.volumeOn(owner, entry);
  }
}
