/**
 * Detects volumes that were restored from an old copy or have lost files, and so lack blocks that the catalog relies
 * on.
 *
 * 1. The catalog regularly records how far each volume has been written (catalog/records/volume-position.ts).
 * 2. If a volume is opened with a lower position, its own partitions are compared (replica/compare-partitions.ts), and
 *    the missing copies go to the repair queue. The same is done for a volume that returns after it was given up.
 *    A volume that has lost a segment counts as restored. It notices that itself, or its fingerprint shows it.
 * 3. On the other volumes, only the blocks written since the last recorded position are checked, one by one, and only
 *    the partitions that have moved since then are compared.
 * 4. In a site, another node may have stored a block before the volume was restored, and commit it after the check. So
 *    step 3 is repeated when the writes that were running on other nodes have ended.
 *
 * A volume's position is not recorded while its check is unfinished, so a restart repeats the check.
 */
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { isCopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import type { JobControl, Jobs } from '../../base/jobs/jobs.ts';
import type { Log } from '../../base/observe/log.ts';
import { partitionCount } from '../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import {
  isDistrusted,
  type VolumePosition,
  volumePositionCodec,
  volumePositionKey,
} from '../catalog/records/volume-position.ts';
import { enqueueRepairs, type RepairEntry } from '../catalog/repair-queue.ts';
import { readRecord } from '../catalog/stored.ts';
import type { KvStatus, Revision } from '../kv/kv.ts';
import { holdersOfPartition } from '../layout/layout.ts';
import { Comparison, type ComparisonScope } from '../replica/compare-partitions.ts';
import type { OpenCatalog } from '../startup/catalog/open-catalog.ts';
import type { Storage } from '../startup/storage.ts';
import type { Volume, VolumeContents } from '../volume/volume.ts';
import type { Duties } from './duties.ts';
import {
  addsCopies,
  dependsOnSilentVolumes,
  enqueueLacking,
  enqueueLost,
  findMissingSince,
  hasNewLayout,
  mayHaveLostBlocks,
  partitionsMovingTo,
  type RecentWrites,
  recallDamage,
} from './missing-copies.ts';

export type VolumePositionsOptions = {
  readonly storage: Storage;
  readonly catalog: Pick<OpenCatalog, 'journals'>;
  /** Comparisons show their progress here. */
  readonly jobs?: Jobs;
  readonly log: Log;
  readonly duties?: Pick<Duties, 'waitForOtherWriters'>;
  /** Called after missing copies were added to the repair queue. */
  readonly onMissing: () => void;
};

/** The pending check of the commits after a revision, for step 3. */
type RecentCheck = Omit<RecentWrites, 'volumes'> & {
  /** A lower bound for the number of missing copies. */
  readonly missing: number;
};

/** The pending comparison of a volume's partitions. */
type PendingComparison = {
  /** Undefined stands for all partitions of the volume. */
  readonly partitions?: ReadonlySet<number> | undefined;
  /** A lower bound for the number of missing copies. */
  readonly missing: number;
  readonly isRestored?: boolean;
  /** The volume is behind the position that was recorded at this revision. */
  readonly behindSince?: Revision | undefined;
  /** Step 3 has met a block that no volume has. */
  readonly hasUnfoundBlock?: boolean;
  /** The volume has no position, so its record only says that it must be compared. */
  readonly isOnlyMarked?: boolean;
};

/** Volumes that become due together share a comparison, because they often share partitions. */
type Group = {
  readonly members: ReadonlyMap<VolumeId, PendingComparison>;
  readonly comparison: Comparison;
};

/** The number of changes that are checked before a volume is used. After a clean shutdown there are only a few. */
const maxChangesAtOpen = 100;
const recordsPerCommit = 50;

/** An incomplete check against the catalog is repeated only after this time, because it reads all records. */
const catalogCheckPauseMs = 10 * 60_000;
/** In a site, heartbeats keep raising the revision. While the volumes do not change, it is recorded only this often. */
const idleRecordPauseMs = 60_000;
/** `inBackground` keeps a comparison of partitions from being taken for this job. */
const catalogSearch = { kind: 'compare', unit: 'records', inBackground: true } as const;

/**
 * The open volumes whose fingerprints were found right, or were recorded. A volume can stay open while its store
 * restarts. It then reports its losses itself, and after its writes it could not compute an earlier fingerprint.
 */
const trustedContents = new WeakSet<VolumeContents>();
/** For each open volume, the number of its losses whose comparison has ended. The next run handles only the others. */
const settledLosses = new WeakMap<VolumeContents, number>();

export class VolumePositions {
  readonly #options: VolumePositionsOptions;
  readonly #recent = new Map<VolumeId, RecentCheck>();
  readonly #uncompared = new Map<VolumeId, PendingComparison>();
  #groups: Group[] = [];
  /** The volumes that step 4 must check, each with the state of the catalog when it was opened. */
  readonly #openedAt = new Map<VolumeId, RecentCheck>();
  /** The revision at which positions were last recorded. Until there is a later commit, there is nothing to record. */
  #recordedAt: Revision = 0;
  /** The fingerprints that were recorded then. Deleting a copy changes one without a commit. */
  #recordedFingerprints = '';
  /** The state of the volumes before the last recording of a round, and until when that recording is enough. */
  #idle = { state: '', untilMs: 0 };
  /** For each open volume, the number of its losses for which a comparison was scheduled. */
  readonly #handledLosses = new WeakMap<VolumeContents, number>();
  /** Whether the journals were compared with their recorded revisions. That happens only at startup. */
  #areJournalsChecked = false;
  #catalogCheckDueMs = Number.NEGATIVE_INFINITY;

  constructor(options: VolumePositionsOptions) {
    this.#options = options;
  }

  /** Call this after volumes were opened, before anything is written to them. */
  async opened(volumes: readonly Volume[], options: CallOptions = {}): Promise<void> {
    const { storage, duties } = this.#options;
    const { kv } = storage.repair;
    const status = await kv.status(options);
    const layouts = duties?.waitForOtherWriters && (await storage.layouts.refreshAll(options));
    // A queue that cannot be read is reported by the repair job, and must not keep the volumes closed.
    await recallDamage(storage, volumes, options).catch(throwIfBug);
    const upToDate: VolumePosition[] = [];
    for (const volume of volumes) {
      const volumePosition = (await readRecord(kv, volumePositionCodec, volumePositionKey(volume.id), options))?.record;
      if (volumePosition === undefined) continue;
      if (volume.position === undefined) {
        if (await hasOtherBlocks(volume, volumePosition, options))
          await this.#markBehind(volume, volumePosition, true, options);
        else if (volumePosition.isBehind === true) this.#schedule(volume.id, { missing: 1, isOnlyMarked: true });
        continue;
      }
      const moving = layouts && partitionsMovingTo(layouts, new Set([volume.id]));
      if (moving !== undefined) this.#openedAt.set(volume.id, { after: status.revision, moving, missing: 0 });
      if (!this.#areJournalsChecked) this.#checkJournal(volumePosition);
      const hasLostBlocks = await hasOtherBlocks(volume, volumePosition, options);
      if (hasLostBlocks || isBehind(volumePosition, volume.position, status))
        await this.#markBehind(volume, volumePosition, hasLostBlocks, options);
      else upToDate.push(volumePosition);
    }
    this.#areJournalsChecked = true;
    if (upToDate.length === 0 || !(await this.#hasCopiesAfter(firstRevision(upToDate), options))) return;
    for (const { volume, revision, moving } of upToDate)
      this.#recent.set(volume, { after: revision, moving, missing: 1 });
  }

  /**
   * Schedules a comparison of all partitions that these volumes hold or have copies of. Call this when a lost or
   * removed volume has returned, because it may have blocks that the holders lack.
   */
  async compare(ids: readonly VolumeId[], options: CallOptions = {}): Promise<void> {
    const { repair, registry } = this.#options.storage;
    const status = await repair.kv.status(options);
    const volumes = registry.local().filter(({ id }) => ids.includes(id));
    for (const { id, position } of volumes) this.#schedule(id, { missing: 1, isOnlyMarked: position === undefined });
    await this.#write(
      volumes.map((volume) => ({ ...positionOf(volume, status), isBehind: true, hasReturned: true })),
      options,
    );
  }

  /** Deletes the recorded position of a volume that is removed, or that is added as if it were new. */
  async forget(volume: VolumeId, options: CallOptions = {}): Promise<void> {
    this.#recent.delete(volume);
    this.#uncompared.delete(volume);
    await this.#options.storage.repair.kv.commit({ delete: [volumePositionKey(volume)] }, options);
  }

  /** A lower bound for the copies that are missing on volumes that were not compared yet. */
  get missing(): number {
    const ofVolume = new Map([...this.#recent, ...this.#uncompared].map(([id, { missing }]) => [id, missing]));
    return ofVolume.values().reduce((sum, missing) => sum + missing, this.#withNewLosses().length);
  }

  /** Volumes that were restored from an old copy or have lost files, until their missing blocks are queued. */
  get restored(): readonly VolumeId[] {
    const scheduled = [...this.#uncompared].filter(([, { isRestored }]) => isRestored).map(([id]) => id);
    return [...new Set([...scheduled, ...this.#withNewLosses().map(({ id }) => id)])];
  }

  #withNewLosses(): Volume[] {
    const handled = (contents: VolumeContents) => this.#handledLosses.get(contents) ?? settledLosses.get(contents) ?? 0;
    return this.#options.storage.registry
      .local()
      .filter(({ contents }) => contents !== undefined && contents.losses > handled(contents));
  }

  /** Schedules the comparison of a volume that has lost blocks while it was open. */
  async #handleLoss(volume: Volume, options: CallOptions): Promise<void> {
    const { kv } = this.#options.storage.repair;
    const stored = await readRecord(kv, volumePositionCodec, volumePositionKey(volume.id), options);
    const volumePosition = stored?.record ?? positionOf(volume, await kv.status(options));
    if (volume.contents !== undefined) this.#handledLosses.set(volume.contents, volume.contents.losses);
    await this.#markBehind(volume, volumePosition, true, options);
  }

  /** Compares unchecked volumes, then records the volume positions. */
  async round(signal: AbortSignal): Promise<void> {
    const holding = new Set(this.#options.storage.registry.holding().map(({ entry }) => entry.id));
    for (const pending of [this.#recent, this.#uncompared])
      for (const id of pending.keys()) if (!holding.has(id)) pending.delete(id);
    for (const volume of this.#withNewLosses()) await this.#handleLoss(volume, { signal });
    await this.#checkRecent({ signal });
    await this.#compare({ signal });
    await this.#recordUnlessIdle({ signal });
    await this.#checkAgainstCatalog({ signal });
  }

  async #recordUnlessIdle(options: CallOptions): Promise<void> {
    const { registry, layouts, repair } = this.#options.storage;
    const volumes = registry.local().map(({ id, position, contents }) => [id, position, contents?.summary()]);
    const state = JSON.stringify([volumes, layouts.allCached().map(({ epoch }) => epoch)]);
    const nowMs = repair.clock.monotonicMs();
    const isIdle = state === this.#idle.state && nowMs < this.#idle.untilMs && this.#recordedAt !== 0;
    if (isIdle && this.#options.duties?.waitForOtherWriters !== undefined) return;
    await this.record(options);
    this.#idle = { state, untilMs: nowMs + idleRecordPauseMs };
  }

  /**
   * A comparison waits for silent holders, and these are not given up while the others are distrusted. To end that
   * cycle, the catalog says what the distrusted volumes lack. Once that is in the repair queue, they count again.
   */
  async #checkAgainstCatalog(options: CallOptions): Promise<void> {
    const { storage, onMissing } = this.#options;
    const { clock } = storage.repair;
    if (clock.monotonicMs() < this.#catalogCheckDueMs) return;
    const pending = new Map([...this.#uncompared].filter(([id]) => storage.registry.isAvailable(id)));
    const distrusted: VolumePosition[] = [];
    for (const id of pending.keys()) {
      const record = (await readRecord(storage.repair.kv, volumePositionCodec, volumePositionKey(id), options))?.record;
      if (record !== undefined && isDistrusted(record)) distrusted.push(record);
    }
    const ids = distrusted.map(({ volume }) => volume);
    if (ids.length === 0 || !(await dependsOnSilentVolumes(storage, options))) return;
    using job = this.#options.jobs?.show(catalogSearch);
    if (!(await enqueueLacking(storage, ids, { ...options, job }))) {
      this.#catalogCheckDueMs = clock.monotonicMs() + catalogCheckPauseMs;
      return onMissing();
    }
    const checked = distrusted.filter(({ volume }) => this.#uncompared.get(volume) === pending.get(volume));
    await this.#write(
      checked.map((record) => ({ ...record, isCheckedAlone: true })),
      options,
    );
    onMissing();
  }

  /** Step 4. It can take as long as the longest upload, so it has a job of its own. */
  async checkLateWrites(signal: AbortSignal): Promise<void> {
    const waiting = [...this.#openedAt];
    if (waiting.length === 0) return;
    await this.#options.duties?.waitForOtherWriters?.({ signal });
    for (const [id, check] of waiting) {
      // The copy is a new object, so a check that is running now does not count for it.
      this.#recent.set(id, { ...(this.#recent.get(id) ?? check) });
      if (this.#openedAt.get(id) === check) this.#openedAt.delete(id);
    }
  }

  /** Records the volume positions. Does nothing if nothing has changed since they were last recorded. */
  async record(options: CallOptions = {}): Promise<void> {
    const { storage, catalog } = this.#options;
    // The positions are read last, so that they include everything up to this revision, and all moves that have ended.
    const status = await storage.repair.kv.status(options);
    const fingerprints = storage.registry
      .local()
      .map(({ contents }) => contents?.summary().fingerprint)
      .join();
    if (status.revision === this.#recordedAt && fingerprints === this.#recordedFingerprints) return;
    const layouts = await storage.layouts.refreshAll(options);
    const journals = new Map(catalog.journals().map(({ id, syncedRevision }) => [id, syncedRevision]));
    const isChecked = (id: VolumeId) => !this.#recent.has(id) && !this.#uncompared.has(id) && !this.#openedAt.has(id);
    const { restored } = this;
    const volumes = storage.registry
      .local()
      .filter(
        ({ id, position, contents }) => (position ?? contents) !== undefined && isChecked(id) && !restored.includes(id),
      );
    for (const contents of volumes.flatMap((volume) => volume.contents ?? [])) {
      trustedContents.add(contents);
      settledLosses.set(contents, contents.losses);
    }
    const positions = volumes.map((volume) => ({
      ...positionOf(volume, status),
      journalRevision: journals.get(volume.id),
      moving: partitionsMovingTo(layouts, new Set([volume.id])),
    }));
    await this.#write(positions, options);
    this.#recordedFingerprints = fingerprints;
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
  async #markBehind(
    volume: Volume,
    volumePosition: VolumePosition,
    hasLostBlocks: boolean,
    options: CallOptions,
  ): Promise<void> {
    const { storage, log } = this.#options;
    const missing = Math.max(1, volumePosition.blocks - volume.blocks);
    const isOld = volume.position !== undefined && volume.position < volumePosition.position;
    const isRestored = isOld || hasLostBlocks;
    this.#schedule(volume.id, { missing, isRestored, behindSince: volumePosition.revision });
    const flags = { isBehind: true, isCheckedAlone: undefined, ...(isRestored && { hasLostBlocks: true }) };
    await this.#write([{ ...volumePosition, ...flags }], options);
    const path = storage.registry.get(volume.id)?.entry.path;
    if (isOld)
      log.warn('Volume was restored from an old copy, or has lost files. Its missing blocks will be repaired.', {
        volume: volume.id,
        path,
        position: volume.position,
        expectedPosition: volumePosition.position,
      });
    else if (hasLostBlocks)
      log.warn('Volume may have lost files. Its missing blocks will be repaired.', { volume: volume.id, path });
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
      const { kv } = this.#options.storage.repair;
      const { revision } = await kv.status(options);
      const changes = await kv.changes(after, maxChangesAtOpen, options);
      if (changes.some(addsCopies)) return true;
      const [unread] = await kv.changes(changes.at(-1)?.revision ?? after, 1, options);
      return unread !== undefined && unread.revision <= revision;
    } catch (error) {
      if (!isCopysetError(error, 'kv.compacted')) throw error;
      return true;
    }
  }

  /** Step 3. A volume that got a new pending check in the meantime remains unchecked. */
  async #checkRecent(options: CallOptions): Promise<void> {
    const recent = new Map(this.#recent);
    if (recent.size === 0) return;
    const checks = [...recent.values()];
    const after = Math.min(...checks.map((check) => check.after));
    const moving = checks.every((check) => check.moving) ? checks.flatMap((check) => check.moving ?? []) : undefined;
    const writes = { volumes: new Set(recent.keys()), after, moving };
    const found = await findMissingSince(this.#options.storage, writes, options).catch((error: unknown) => {
      if (!isCopysetError(error, 'kv.compacted')) throw error;
      return { missing: [], moved: undefined };
    });
    await this.#enqueue(found?.missing ?? [], options);
    for (const [id, check] of recent) {
      if (found?.moved === undefined) this.#schedule(id, { missing: 1, hasUnfoundBlock: found === undefined });
      else if (found.moved.size > 0) this.#schedule(id, { partitions: found.moved, missing: check.missing });
      if (this.#recent.get(id) === check) this.#recent.delete(id);
    }
    this.#recordedAt = 0;
  }

  /** If the volume has a pending comparison already, one that covers both takes its place. */
  #schedule(id: VolumeId, added: PendingComparison): void {
    const earlier = this.#uncompared.get(id) ?? added;
    this.#uncompared.set(id, {
      partitions: added.partitions && earlier.partitions?.union(added.partitions),
      missing: Math.max(earlier.missing, added.missing),
      isRestored: earlier.isRestored === true || added.isRestored === true,
      behindSince: earlier.behindSince ?? added.behindSince,
      hasUnfoundBlock: earlier.hasUnfoundBlock === true || added.hasUnfoundBlock === true,
      isOnlyMarked: added.isOnlyMarked === true,
    });
  }

  /** Starts or continues the pending comparisons. A partition with a silent holder is left for a later round. */
  async #compare(options: CallOptions): Promise<void> {
    const isCurrent = ([id, pending]: [VolumeId, PendingComparison]) => this.#uncompared.get(id) === pending;
    // A group begins again if one of its volumes has left, because the group would otherwise wait for that volume.
    this.#groups = this.#groups.filter(({ members }) => members.entries().every(isCurrent));
    const members = new Map([...this.#uncompared].filter(([id]) => !this.#groups.some((each) => each.members.has(id))));
    if (members.size > 0)
      this.#groups.push({ members, comparison: new Comparison(this.#options.storage.repair, scopeOf(members)) });
    for (const group of this.#groups) {
      await this.#run(group.comparison, options);
      if (!group.comparison.isDone) continue;
      await this.#searchLost(group, options);
      for (const [id, pending] of group.members) {
        if (!isCurrent([id, pending])) continue;
        if (pending.isOnlyMarked === true) await this.forget(id, options);
        else this.#uncompared.delete(id);
      }
      this.#recordedAt = 0;
    }
  }

  async #run(comparison: Comparison, { signal }: CallOptions): Promise<void> {
    const { jobs } = this.#options;
    const work = (job?: JobControl) => {
      job?.expect(partitionCount);
      const onPartition = () => job?.advance(1);
      return comparison.run((missing) => this.#enqueue(missing, { signal }), { signal, onPartition });
    };
    if (jobs === undefined || comparison.isRetry) await work();
    else await jobs.finished(jobs.start({ kind: 'compare', unit: 'partitions' }, work));
  }

  /**
   * Reads the whole catalog, but only if the comparison may have missed a block because none of its holders has it. A
   * restart after a move is no reason for that, because the former holders keep their copies for a while.
   */
  async #searchLost({ members }: Group, { signal }: CallOptions): Promise<void> {
    const { storage, onMissing } = this.#options;
    const scope = scopeOf(members);
    const isAtRisk =
      members.values().some(({ hasUnfoundBlock }) => hasUnfoundBlock) ||
      (scope.sources.length > 0 && (await mayHaveLostBlocks(storage, new Set(scope.sources), { signal })));
    // A move may have copied from a volume that is behind. Its new holders then lack the same blocks, and the volume
    // may no longer hold the partition. This is asked last, so that a move cannot end unnoticed between the questions.
    const behindSince = [...members.values()].flatMap((pending) => pending.behindSince ?? []);
    const hasMoved = behindSince.length > 0 && (await hasNewLayout(storage, Math.min(...behindSince), { signal }));
    if (!isAtRisk && !hasMoved) return;
    using job = this.#options.jobs?.show(catalogSearch);
    await enqueueLost(storage, hasMoved ? { signal, job } : { signal, job, includes: scope.includes });
    onMissing();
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

async function hasOtherBlocks(
  { contents }: Volume,
  { position, fingerprint, hasLostBlocks }: VolumePosition,
  options: CallOptions,
): Promise<boolean> {
  if (hasLostBlocks === true) return true;
  if (contents === undefined || fingerprint === undefined || trustedContents.has(contents)) return false;
  if ((await contents.fingerprintAt(position, options)) !== fingerprint) return true;
  trustedContents.add(contents);
  return false;
}

function positionOf({ id, position, blocks, contents }: Volume, { revision, incarnation }: KvStatus): VolumePosition {
  const { sequence = 0, fingerprint } = contents?.summary() ?? {};
  return { volume: id, position: position ?? sequence, revision, incarnation, blocks, fingerprint };
}

function scopeOf(members: Group['members']): ComparisonScope {
  const isCompared = (id: VolumeId, partition: number) =>
    members.has(id) && members.get(id)?.partitions?.has(partition) !== false;
  return {
    includes: (layout, partition) => holdersOfPartition(layout, partition).some((id) => isCompared(id, partition)),
    sources: [...members].flatMap(([id, { partitions }]) => (partitions === undefined ? id : [])),
  };
}

/** Records the positions at shutdown. A failure is only logged, because it merely makes the next start slower. */
export async function recordLast(positions: VolumePositions, log: Log): Promise<void> {
  await positions.record().catch((thrown: unknown) => {
    log.warn('The last volume positions could not be recorded.', { error: toCopysetError(thrown) });
  });
}
