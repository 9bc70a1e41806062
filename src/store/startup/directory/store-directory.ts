/** An open data directory: the contents of store.json, and the open volumes. It works without the catalog. */
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { SlowCalls } from '../../../base/async/slow-calls.ts';
import { deadline } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import { lowestFormatLevel } from '../../../contracts/storage/format-level.ts';
import type { StoreId, VolumeId } from '../../../contracts/storage/ids.ts';
import { engineCopiesOf, isUrl } from '../../../contracts/storage/volume-location.ts';
import type { Disk } from '../../disk/disk.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import type { Volume } from '../../volume/volume.ts';
import {
  createVolume,
  type IdentifiedVolume,
  identify,
  isUnlocked,
  openVolume,
  type VolumeContext,
  volumeAnswerTimeoutMs,
} from '../volumes/volumes.ts';
import { type KnownVolume, type StoreFile, writeStoreFile } from './store-file.ts';

/** How long to wait for a volume that hangs. */
const identifyTimeoutMs = 2_000;
export const openTimeoutMs = 10_000;
const closeTimeoutMs = 10_000;
/** Within this time, all nodes have checked a volume that was opened, even in a slow storage engine. */
const firstCheckMs = 15_000;
/** A volume that has read nothing of its index for this long hangs. A scan of one segment must fit into this time. */
const stalledAfterMs = 30_000;
const loadingPollMs = 100;

export class StoreDirectory {
  readonly #home: Disk;
  readonly #shared: VolumeContext;
  readonly #volumes = new Map<VolumeId, Volume>();
  /** The monotonic time at which each volume was last opened. */
  readonly #opened = new Map<VolumeId, number>();
  readonly #idsAtStart: Set<VolumeId>;
  /** The volumes being opened. Each has at most one attempt, so that a hanging path blocks only one thread. */
  readonly #opening = new Set<VolumeId>();
  /** When each volume last made progress with its index. */
  readonly #progressAtMs = new Map<VolumeId, number>();
  /** The volumes whose index could not be read to its end. Further attempts must not postpone their loss forever. */
  readonly #unloadable = new Set<VolumeId>();
  /** The volumes being closed. A hanging volume stays locked until its pending calls return. */
  readonly #closing = new Map<VolumeId, Promise<void>>();
  readonly #identityReads = new Map<string, Promise<IdentifiedVolume | undefined>>();
  readonly #engineReads: SlowCalls<string, IdentifiedVolume | undefined>;
  #isClosed = false;
  #file: StoreFile;
  #isWritten: boolean;
  #lastWrite: Promise<void> = Promise.resolve();
  /** Runs before a volume is opened, and prevents that by returning false. Nodes use it to agree on one owner. */
  reserve: (id: VolumeId) => Promise<boolean> = async () => true;

  /** `isWritten` says whether the directory already contains `file`. */
  constructor(home: Disk, shared: VolumeContext, file: StoreFile, isWritten = true) {
    this.#home = home;
    this.#shared = shared;
    this.#engineReads = new SlowCalls(shared.clock);
    this.#idsAtStart = new Set(file.volumes.map(({ id }) => id));
    this.#file = file;
    this.#isWritten = isWritten;
  }

  get path(): string {
    return this.#home.root;
  }

  get storeId(): StoreId {
    return this.#file.storeId;
  }

  /** Whether the catalog was created. From then on, an empty catalog means that it was lost. */
  get initialised(): boolean {
    return this.#file.initialised;
  }

  /** False while the list of volumes is only reconstructed, and not yet in store.json. */
  get isWritten(): boolean {
    return this.#isWritten;
  }

  get formatLevel(): number {
    return this.#file.format ?? lowestFormatLevel;
  }

  /** Where the catalog is, if it is not on this machine. */
  get catalog(): string | undefined {
    return this.#file.catalog;
  }

  get known(): readonly KnownVolume[] {
    return this.#file.volumes;
  }

  /** The known volumes, without those that this process has added or is about to add to the catalog. */
  get knownAtStart(): readonly KnownVolume[] {
    return this.known.filter(({ id }) => this.#idsAtStart.has(id));
  }

  /** Counts a volume whose entry the catalog has lost among `knownAtStart`, as a restart would. */
  noteUnlisted(id: VolumeId): void {
    this.#idsAtStart.add(id);
  }

  /** The volumes that are being opened, or that were opened so recently that they may still count as offline. */
  get opening(): readonly VolumeId[] {
    const sinceMs = this.#shared.clock.monotonicMs() - firstCheckMs;
    return this.held.filter((id) => this.#opening.has(id) || (this.#opened.get(id) ?? sinceMs) > sinceMs);
  }

  /** The volumes that are open or being opened. */
  get held(): readonly VolumeId[] {
    return [...new Set([...this.#volumes.keys(), ...this.#opening])];
  }

  /** Whether this process has ever opened the volume. */
  hasOpened(id: VolumeId): boolean {
    return this.#opened.has(id);
  }

  /** The volumes on local disks. Only these can hold a journal. */
  get local(): readonly KnownVolume[] {
    return this.known.filter(({ path }) => !isUrl(path));
  }

  volume(id: VolumeId): Volume | undefined {
    return this.#volumes.get(id);
  }

  async markInitialised(): Promise<void> {
    if (!this.initialised || !this.#isWritten) await this.#write((file) => ({ ...file, initialised: true }));
  }

  /** Makes earlier releases refuse the directory. */
  async raiseFormatLevel(): Promise<void> {
    if (this.formatLevel < lowestFormatLevel) await this.#write((file) => ({ ...file, format: lowestFormatLevel }));
  }

  async recordNode(node: string): Promise<void> {
    if (node !== this.#file.node) await this.#write((file) => ({ ...file, node }));
  }

  /** Records the only catalog that the store may be started with. Undefined means the catalog on this machine. */
  async recordCatalog(catalog: string | undefined): Promise<void> {
    if (catalog === this.catalog) return;
    await this.#write((file) => ({ ...file, catalog }));
    await Promise.allSettled(this.local.map((known) => this.#copyFileTo(known)));
  }

  /**
   * Copies store.json to a volume. If the data directory is lost, this copy shows that the catalog has moved and that
   * the journals on the volumes are obsolete.
   */
  async #copyFileTo({ id, path }: KnownVolume): Promise<void> {
    if ((await this.identifyVolume(path))?.id === id) await writeStoreFile(openOsDisk(path), this.#file);
  }

  /**
   * Makes the next local catalog create new journals. Until the recorded `catalog` is cleared, a server still cannot
   * start with a local catalog.
   */
  async expectNewJournals(): Promise<void> {
    await this.#write((file) => ({ ...file, initialised: false }));
  }

  /** Creates a volume in an empty directory. */
  async make(path: string): Promise<KnownVolume> {
    const known = await createVolume(path, this.storeId, this.#shared);
    await this.remember(known);
    return known;
  }

  /**
   * Records the current path of a volume. If another volume was recorded at that path, the two are assumed to have
   * swapped paths. If `known` is new, the other volume's disk was replaced, so that volume is dropped from the list.
   */
  async remember(known: KnownVolume): Promise<void> {
    await this.#write((file) => {
      const previous = file.volumes.find(({ id }) => id === known.id)?.path;
      const others = file.volumes
        .filter(({ id }) => id !== known.id)
        .flatMap((other) => {
          if (other.path !== known.path) return other;
          return previous === undefined ? [] : { id: other.id, path: previous };
        });
      return { ...file, volumes: [...others, known] };
    });
  }

  /** Finds volumes whose mount points were exchanged, or that are now at one of `otherPaths`. */
  async findMoved(otherPaths: readonly string[]): Promise<void> {
    const paths = new Set([...this.known.map(({ path }) => path), ...otherPaths]);
    const results = await Promise.allSettled([...paths].map((path) => this.identifyVolume(path)));
    const found = results.flatMap((result) => (result.status === 'fulfilled' ? (result.value ?? []) : []));
    const volumes = this.known.map((known) => {
      const matches = found.filter(({ id, storeId }) => id === known.id && storeId === this.storeId);
      if (matches.length === 0 || matches.some(({ path }) => path === known.path)) return known;
      const [{ path }] = matches as [IdentifiedVolume];
      this.#shared.log.warn('Volume found at another path.', { volume: known.id, path, previousPath: known.path });
      return { id: known.id, path };
    });
    if (volumes.some((volume, at) => volume !== this.known[at])) await this.#write((file) => ({ ...file, volumes }));
  }

  /** Removes the volume from store.json and closes it. The next start does not try to open it. */
  async forget(id: VolumeId): Promise<void> {
    await this.#write((file) => ({ ...file, volumes: file.volumes.filter((known) => known.id !== id) }));
    // Nothing on the volume is needed any more, so a disk that hangs or is read-only does not make this fail.
    await this.release(id).catch((error: unknown) =>
      this.#shared.log.warn('Volume could not be closed.', { volume: id, error: toCopysetError(error) }),
    );
  }

  /** Creates a volume in an empty directory, or registers the volume at `path` if it already belongs to this store. */
  async makeOrRegister(path: string): Promise<KnownVolume> {
    // Reject an invalid `copies` parameter in the URL before anything is written to the storage engine.
    engineCopiesOf(path);
    const found = await this.identifyVolume(path, volumeAnswerTimeoutMs(path));
    if (found === undefined) return this.make(path);
    if (found.storeId !== this.storeId)
      throw new CopysetError('volume.foreign', `${path} belongs to store ${found.storeId}`);
    const known = { id: found.id, path };
    await this.remember(known);
    return known;
  }

  /** Writes store.json, so that the store's id is durable before any volume is created with that id. */
  async recordIdentity(): Promise<void> {
    await this.#write((file) => file);
  }

  /** Returns the volume at this path. Rejects with `timeout` if the path hangs. */
  identifyVolume(path: string, timeoutMs = identifyTimeoutMs): Promise<IdentifiedVolume | undefined> {
    const read =
      this.#identityReads.get(path) ??
      identify(path, this.#shared.drivers).finally(() => this.#identityReads.delete(path));
    this.#identityReads.set(path, read);
    return this.#within(timeoutMs, `reading the identity of ${path}`, read);
  }

  /**
   * Like `identifyVolume`, for callers that ask again and again. If a storage engine answers too late for one call, the
   * next call gets that answer. Returns undefined until then.
   */
  async pollIdentity(path: string): Promise<IdentifiedVolume | undefined> {
    if (!isUrl(path)) return this.identifyVolume(path);
    const read = () => this.identifyVolume(path, volumeAnswerTimeoutMs(path));
    const found = await this.#engineReads.poll(path, read, { waitMs: identifyTimeoutMs });
    return found === 'pending' ? undefined : found;
  }

  /** Whether a volume on a disk is at its path and no process has it open. Returns false if that cannot be tested. */
  async isUnlocked({ id, path }: KnownVolume): Promise<boolean> {
    try {
      if ((await this.identifyVolume(path))?.id !== id) return false;
      return await this.#within(identifyTimeoutMs, `locking ${path}`, isUnlocked(path));
    } catch (error) {
      throwIfBug(error);
      return false;
    }
  }

  /** Whether the volume is being opened or closed, even if the caller has already timed out. */
  isOpening(id: VolumeId): boolean {
    return this.#opening.has(id) || this.#closing.has(id);
  }

  /** Whether the volume is making progress with its index, or has just finished it. */
  isLoading(id: VolumeId): boolean {
    const sinceMs = this.#shared.clock.monotonicMs() - (this.#progressAtMs.get(id) ?? Number.NEGATIVE_INFINITY);
    return sinceMs < stalledAfterMs && !this.#unloadable.has(id);
  }

  /**
   * Waits for the disks among `volumes` that are loading, so that a server does not begin to serve without them. Once
   * most are open, the rest get as much time again, because one slow disk must not hold up the start.
   */
  async waitForDisks(volumes: readonly KnownVolume[], call: CallOptions = {}): Promise<void> {
    const { clock } = this.#shared;
    const disks = volumes.filter(({ path }) => !isUrl(path));
    const loading = () => disks.filter(({ id }) => this.#opening.has(id) && this.isLoading(id)).length;
    const beganMs = clock.monotonicMs();
    while (loading() > 0 && loading() >= disks.length / 2) await clock.sleep(loadingPollMs, call);
    const untilMs = clock.monotonicMs() + Math.max(openTimeoutMs, clock.monotonicMs() - beganMs);
    while (loading() > 0 && clock.monotonicMs() < untilMs) await clock.sleep(loadingPollMs, call);
  }

  /** Opens a known volume. Returns undefined if that fails or takes too long; a slow volume may still open later. */
  async open(known: KnownVolume, { signal }: CallOptions = {}): Promise<Volume | undefined> {
    const { id, path } = known;
    if (this.#isClosed || this.#volumes.has(id) || this.#opening.has(id)) return this.#volumes.get(id);
    const opening = this.#open(known).finally(() => this.#opening.delete(id));
    this.#opening.add(id);
    try {
      return await this.#within(openTimeoutMs, `opening ${path}`, raceAbort(opening, signal));
    } catch (error) {
      if (!isCopysetError(error, 'timeout')) throw error;
      if (!this.isLoading(id))
        this.#shared.log.warn('Volume takes too long to open. Continuing without it.', { volume: id, path });
      return undefined;
    }
  }

  /**
   * Closes one volume. Rejects with `timeout` if it hangs; then it is closed when its device responds again, or when
   * the process ends.
   */
  async release(id: VolumeId): Promise<void> {
    await Promise.all([this.#shared.kept?.drop(id), this.setAside(id)]);
  }

  /** Works like `release`, but a node's own disk may stay open for its next use; see kept-volumes.ts. */
  async setAside(id: VolumeId): Promise<void> {
    const volume = this.#volumes.get(id);
    this.#volumes.delete(id);
    if (volume === undefined) return;
    this.#progressAtMs.delete(id);
    const closing = volume.close().finally(() => this.#closing.delete(id));
    this.#closing.set(id, closing);
    await this.#within(closeTimeoutMs, `closing volume ${id}`, closing);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    const released = await Promise.allSettled([...this.#volumes.keys()].map((id) => this.setAside(id)));
    for (const outcome of released) {
      if (outcome.status === 'rejected')
        this.#shared.log.warn('Volume could not be closed.', { error: toCopysetError(outcome.reason) });
    }
  }

  async #open(known: KnownVolume): Promise<Volume | undefined> {
    // Wait until the volume has closed. If closing fails, the caller of `release` gets the error.
    await Promise.allSettled([this.#closing.get(known.id)]);
    if (!(await this.reserve(known.id))) return undefined;
    const volume = await openVolume(known, this.storeId, this.#shared, () => {
      if (this.#isClosed) throw new CopysetError('closed', 'the server is stopping');
      this.#progressAtMs.set(known.id, this.#shared.clock.monotonicMs());
    });
    if (volume === undefined && this.#progressAtMs.has(known.id)) this.#unloadable.add(known.id);
    if (volume !== undefined) {
      this.#unloadable.delete(known.id);
      this.#volumes.set(known.id, volume);
      this.#opened.set(known.id, this.#shared.clock.monotonicMs());
    }
    if (this.#isClosed) await this.setAside(known.id);
    return volume;
  }

  async #within<T>(ms: number, what: string, work: Promise<T>): Promise<T> {
    using limit = deadline(this.#shared.clock, ms, what);
    return await raceAbort(work, limit.signal);
  }

  /** Applies changes to store.json one at a time, because commands can replace several volumes concurrently. */
  async #write(change: (file: StoreFile) => StoreFile): Promise<void> {
    const written = this.#lastWrite.then(async () => {
      const file = change(this.#file);
      await writeStoreFile(this.#home, file);
      this.#file = file;
      this.#isWritten = true;
    });
    this.#lastWrite = written.catch(() => undefined); // the caller gets the error
    await written;
  }
}
