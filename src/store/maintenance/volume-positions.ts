/**
 * Detects volumes that were restored from an old copy, and therefore lack blocks that the catalog relies on.
 *
 * 1. The catalog regularly records how far each volume has been written (catalog/records/volume-position.ts).
 * 2. A volume that is opened with a lower position is compared with the other volumes, and its missing copies go to the
 *    repair queue.
 * 3. On the other volumes, only the blocks written since the last recorded position are checked, one by one. An
 *    up-to-date volume therefore does not have to be listed.
 * 4. In a site, another node may have stored a block before the volume was restored, and commit it after the check. So
 *    step 3 is repeated when the writes that were running on other nodes have ended.
 */
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { isCopysetError, toCopysetError } from '../../base/errors.ts';
import type { VolumeId } from '../../base/ids.ts';
import type { Log } from '../../base/observe/log.ts';
import { type VolumePosition, volumePositionCodec, volumePositionKey } from '../catalog/records/volume-position.ts';
import { enqueueRepairs, type RepairEntry } from '../catalog/repair-queue.ts';
import { readRecord } from '../catalog/stored.ts';
import type { KvStatus, Revision } from '../kv/kv.ts';
import type { OpenCatalog } from '../storage/catalog/open-catalog.ts';
import type { Storage } from '../storage/storage.ts';
import type { Volume } from '../volume/volume.ts';
import type { Duties } from './duties.ts';
import { addsCopies, findMissing, findMissingSince } from './missing-copies.ts';

export type VolumePositionsOptions = {
  readonly storage: Storage;
  readonly catalog: Pick<OpenCatalog, 'journals'>;
  readonly log: Log;
  readonly duties?: Pick<Duties, 'waitForOtherWriters'>;
  /** Called after missing copies were added to the repair queue. */
  readonly onMissing: () => void;
};

/** The pending check of a volume that may lack copies that the catalog relies on. */
type PendingCheck = {
  /** Only the blocks of commits after this revision need to be checked. If undefined, all blocks must be checked. */
  readonly after: Revision | undefined;
  /** A lower bound for the number of missing copies. */
  readonly missing: number;
  readonly isRestored: boolean;
};

/** The number of changes that are checked before a volume is used. After a clean shutdown there are only a few. */
const maxChangesAtOpen = 100;
const repairsPerBatch = 1_000;
const recordsPerCommit = 50;

export class VolumePositions {
  readonly #options: VolumePositionsOptions;
  readonly #unchecked = new Map<VolumeId, PendingCheck>();
  /** The volumes that step 4 must check, each with the revision at which it was opened. */
  readonly #openedAt = new Map<VolumeId, Revision>();
  /** The revision at which positions were last recorded. Until there is a later commit, there is nothing to record. */
  #recordedAt: Revision = 0;
  /** Whether the journals were compared with their recorded revisions. That happens only at startup. */
  #areJournalsChecked = false;

  constructor(options: VolumePositionsOptions) {
    this.#options = options;
  }

  /** Call this after volumes were opened, before anything is written to them. */
  async opened(volumes: readonly Volume[], options: CallOptions = {}): Promise<void> {
    const { kv } = this.#options.storage.repair;
    const status = await kv.status(options);
    const upToDate: VolumePosition[] = [];
    for (const volume of volumes) {
      const volumePosition = (await readRecord(kv, volumePositionCodec, volumePositionKey(volume.id), options))?.record;
      if (volumePosition === undefined || volume.position === undefined) continue;
      if (this.#options.duties?.waitForOtherWriters !== undefined) this.#openedAt.set(volume.id, status.revision);
      if (!this.#areJournalsChecked) this.#checkJournal(volumePosition);
      if (isBehind(volumePosition, volume.position, status)) await this.#markBehind(volume, volumePosition, options);
      else upToDate.push(volumePosition);
    }
    this.#areJournalsChecked = true;
    if (upToDate.length === 0 || !(await this.#hasCopiesAfter(firstRevision(upToDate), options))) return;
    for (const { volume, revision } of upToDate)
      this.#unchecked.set(volume, { after: revision, missing: 1, isRestored: false });
  }

  /**
   * Schedules a full comparison of all volumes. Call this when a lost or removed volume has returned, because it may
   * have blocks that any of the other volumes lack.
   */
  async compareAll(options: CallOptions = {}): Promise<void> {
    const { storage } = this.#options;
    const status = await storage.repair.kv.status(options);
    const volumes = storage.registry.holding().flatMap(({ volume }) => volume ?? []);
    for (const { id } of volumes) this.#unchecked.set(id, { after: undefined, missing: 1, isRestored: false });
    const positions = volumes.flatMap((volume) => positionOf(volume, status, undefined) ?? []);
    await this.#write(
      positions.map((volumePosition) => ({ ...volumePosition, isBehind: true })),
      options,
    );
  }

  /** Deletes the recorded position of a volume that is removed, or that is added as if it were new. */
  async forget(volume: VolumeId, options: CallOptions = {}): Promise<void> {
    this.#unchecked.delete(volume);
    await this.#options.storage.repair.kv.commit({ delete: [volumePositionKey(volume)] }, options);
  }

  /** A lower bound for the copies that are missing on volumes that were not compared yet. */
  get missing(): number {
    return [...this.#unchecked.values()].reduce((sum, { missing }) => sum + missing, 0);
  }

  /** Volumes that were restored from an old copy and whose missing blocks are not in the repair queue yet. */
  get restored(): readonly VolumeId[] {
    return [...this.#unchecked].filter(([, { isRestored }]) => isRestored).map(([id]) => id);
  }

  /** Compares unchecked volumes, then records the volume positions. */
  async round(signal: AbortSignal): Promise<void> {
    const holding = new Set(this.#options.storage.registry.holding().map(({ entry }) => entry.id));
    for (const id of this.#unchecked.keys()) if (!holding.has(id)) this.#unchecked.delete(id);
    await this.#checkRecent({ signal });
    await this.#compare({ signal });
    await this.record({ signal });
  }

  /** Step 4. It can take as long as the longest upload, so it has a job of its own. */
  async checkLateWrites(signal: AbortSignal): Promise<void> {
    const waiting = [...this.#openedAt];
    if (waiting.length === 0) return;
    await this.#options.duties?.waitForOtherWriters?.({ signal });
    for (const [id, revision] of waiting) {
      const pending = this.#unchecked.get(id) ?? { after: revision, missing: 0, isRestored: false };
      // The copy is a new object, so a check that is running now does not count for it.
      this.#unchecked.set(id, { ...pending });
      if (this.#openedAt.get(id) === revision) this.#openedAt.delete(id);
    }
  }

  /** Records the volume positions. Does nothing if there was no commit since they were last recorded. */
  async record(options: CallOptions = {}): Promise<void> {
    const { storage, catalog } = this.#options;
    // Read the revision first, so that the positions include everything up to this revision.
    const status = await storage.repair.kv.status(options);
    if (status.revision === this.#recordedAt) return;
    const journals = new Map(catalog.journals().map(({ id, syncedRevision }) => [id, syncedRevision]));
    const positions = storage.registry
      .local()
      .filter(({ id }) => !this.#unchecked.has(id) && !this.#openedAt.has(id))
      .flatMap((volume) => positionOf(volume, status, journals.get(volume.id)) ?? []);
    await this.#write(positions, options);
  }

  async #write(positions: readonly VolumePosition[], options: CallOptions): Promise<void> {
    const put = positions.map((volumePosition) => ({
      key: volumePositionKey(volumePosition.volume),
      value: volumePositionCodec.encode(volumePosition),
    }));
    try {
      for (let at = 0; at < put.length; at += recordsPerCommit) {
        const batch = put.slice(at, at + recordsPerCommit);
        const result = await this.#options.storage.repair.kv.commit({ put: batch }, options);
        if (result.committed) this.#recordedAt = result.revision;
      }
    } catch (error) {
      throwIfAborted(options.signal);
      // A full or read-only catalog is harmless here, because the previously recorded positions are still valid.
      if (!isCopysetError(error, 'disk.full', 'read_only')) throw error;
    }
  }

  /** Records at once that the volume is behind, because later writes would advance its position and hide the gap. */
  async #markBehind(volume: Volume, volumePosition: VolumePosition, options: CallOptions): Promise<void> {
    const { storage, log } = this.#options;
    const missing = Math.max(1, volumePosition.blocks - volume.blocks);
    const isRestored = (volume.position ?? 0) < volumePosition.position;
    this.#unchecked.set(volume.id, { after: undefined, missing, isRestored });
    await this.#write([{ ...volumePosition, isBehind: true }], options);
    const path = storage.registry.get(volume.id)?.entry.path;
    if (isRestored)
      log.warn('Volume was restored from an old copy. Its missing blocks will be found and repaired.', {
        volume: volume.id,
        path,
        position: volume.position,
        expectedPosition: volumePosition.position,
      });
    else log.info('Volume is compared with the others, because that was interrupted.', { volume: volume.id, path });
  }

  /**
   * Logs a warning if the volume's journal was restored from an old copy. No repair is needed here, because a journal
   * that is behind always catches up from the other journals.
   */
  #checkJournal({ volume, journalRevision = 0 }: VolumePosition): void {
    const { catalog, log } = this.#options;
    const journal = catalog.journals().find(({ id }) => id === volume);
    const found = journal?.foundRevision;
    if (found === undefined || found >= journalRevision) return;
    log.warn('Journal was restored from an old copy. It is brought up to date from the other journals.', {
      volume,
      path: journal?.path,
      revision: found,
      expectedRevision: journalRevision,
    });
  }

  async #hasCopiesAfter(after: Revision, options: CallOptions): Promise<boolean> {
    try {
      const changes = await this.#options.storage.repair.kv.changes(after, maxChangesAtOpen, options);
      return changes.length === maxChangesAtOpen || changes.some(addsCopies);
    } catch (error) {
      if (!isCopysetError(error, 'kv.compacted')) throw error;
      return true;
    }
  }

  async #checkRecent(options: CallOptions): Promise<void> {
    const recent = new Map([...this.#unchecked].filter(([, { after }]) => after !== undefined));
    if (recent.size === 0) return;
    const after = Math.min(...[...recent.values()].map((each) => each.after ?? 0));
    const missing = await this.#missingSince(new Set(recent.keys()), after, options);
    if (missing !== undefined) return this.#finishCheck(recent, missing, options);
    for (const id of recent.keys()) this.#unchecked.set(id, { after: undefined, missing: 1, isRestored: false });
  }

  async #missingSince(
    volumes: ReadonlySet<VolumeId>,
    after: Revision,
    options: CallOptions,
  ): Promise<readonly RepairEntry[] | undefined> {
    try {
      return await findMissingSince(this.#options.storage, { volumes, after }, options);
    } catch (error) {
      if (isCopysetError(error, 'kv.compacted')) return undefined;
      throw error;
    }
  }

  /**
   * Runs the pending full comparisons, but only if all volumes are available. An unavailable volume may be the only one
   * that lists a missing block.
   */
  async #compare(options: CallOptions): Promise<void> {
    const { storage } = this.#options;
    const volumes = new Map([...this.#unchecked].filter(([, { after }]) => after === undefined));
    const allAnswer = storage.registry.holding().every(({ volume, isOffline }) => volume !== undefined && !isOffline);
    if (volumes.size === 0 || !allAnswer) return;
    let missing: RepairEntry[] = [];
    for await (const entry of findMissing(storage, new Set(volumes.keys()), options)) {
      missing.push(entry);
      if (missing.length < repairsPerBatch) continue;
      await this.#enqueue(missing, options);
      missing = [];
    }
    await this.#finishCheck(volumes, missing, options);
  }

  /**
   * Queues the missing copies and marks the volumes as checked. A volume that got a new pending check in the meantime
   * remains unchecked.
   */
  async #finishCheck(
    checked: ReadonlyMap<VolumeId, PendingCheck>,
    missing: readonly RepairEntry[],
    options: CallOptions,
  ): Promise<void> {
    await this.#enqueue(missing, options);
    for (const [id, state] of checked) if (this.#unchecked.get(id) === state) this.#unchecked.delete(id);
    this.#recordedAt = 0;
  }

  async #enqueue(missing: readonly RepairEntry[], options: CallOptions): Promise<void> {
    const { storage, log, onMissing } = this.#options;
    if (missing.length === 0) return;
    await enqueueRepairs(storage.repair.kv, missing, storage.repair.clock.wallMs(), options);
    log.warn('Missing copies found on volumes. Repair scheduled.', { blocks: missing.length });
    onMissing();
  }
}

function firstRevision(positions: readonly VolumePosition[]): Revision {
  return Math.min(...positions.map(({ revision }) => revision));
}

function isBehind(volumePosition: VolumePosition, position: number, { incarnation }: KvStatus): boolean {
  return (
    volumePosition.isBehind === true || position < volumePosition.position || volumePosition.incarnation !== incarnation
  );
}

function positionOf(
  { id, position, blocks }: Volume,
  { revision, incarnation }: KvStatus,
  journalRevision: Revision | undefined,
): VolumePosition | undefined {
  if (position === undefined) return undefined;
  return { volume: id, position, revision, incarnation, blocks, journalRevision };
}

/** Records the positions at shutdown. A failure is only logged, because it merely makes the next start slower. */
export async function recordLast(positions: VolumePositions, log: Log): Promise<void> {
  await positions.record().catch((thrown: unknown) => {
    log.warn('The last volume positions could not be recorded.', { error: toCopysetError(thrown) });
  });
}
