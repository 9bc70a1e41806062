/**
 * Keeps a recent copy of the catalog in up to three volumes in storage engines, so that their data survives the loss of
 * all local disks. A site that runs its own etcd also keeps one on a disk of each of up to three nodes. The coordinator
 * writes to the engines, and each node to its own disk. Once per period, the writer of a copy does this:
 *
 * 1. It makes sure that the catalog is not an old one, which would displace the good copy.
 * 2. If the catalog has a new mark, it adds a snapshot of the records and prunes the earlier ones.
 * 3. It records the result in the catalog.
 *
 * After a start, once an hour and in a scrub, step 2 first verifies the copy. A damaged one is written anew. A
 * verification and a routine new base can take many periods, so snapshots are still added while they run.
 */

import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import type { JobControl } from '../../../base/jobs/jobs.ts';
import type { JobRules, JobRunner } from '../../../base/jobs/runner.ts';
import type { Log } from '../../../base/observe/log.ts';
import { dayMs, hourMs } from '../../../base/units.ts';
import type { CatalogCopyStatus } from '../../../contracts/admin/old-catalog.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import { readDataKey, rootKeyIdOf } from '../../../store/access/data-key.ts';
import { readNewestMark } from '../../../store/catalog/history.ts';
import type { VolumeEntry } from '../../../store/catalog/records/volume-entry.ts';
import { readRecord } from '../../../store/catalog/stored.ts';
import { openOsDisk } from '../../../store/disk/os/os-disk.ts';
import type { CatalogHistory } from '../../../store/maintenance/catalog-history.ts';
import { type VolumeRegistry, withVolumeTimeout } from '../../../store/replica/volume-registry.ts';
import { alongside } from '../alongside.ts';
import { createSnapshot, isBaseDue, isListingDue, renewBase } from '../create-snapshot.ts';
import { openRepositoryFiles } from '../drivers/open-files.ts';
import type { Repository } from '../repository.ts';
import { noteDamage } from '../verify.ts';
import type { Source } from '../write-access.ts';
import { type CatalogCopyRecord, catalogCopyCodec, catalogCopyKey } from './copy-record.ts';
import { cursorPrefixOf, removeFormerCursors } from './cursors.ts';
import { findDamagedFiles } from './find-damage.ts';
import type { LogKeeper } from './keep-log.ts';
import { chooseDiskHolders, chooseEngineHolders, copyUrl, maxCopies, prepareCopy } from './location.ts';
import { deleteLogs } from './log-file.ts';
import { pruneCopy } from './prune-copy.ts';

export type CatalogCopiesOptions = {
  readonly source: Source;
  readonly registry: VolumeRegistry;
  readonly history: Pick<CatalogHistory, 'isOld' | 'guardPass'>;
  readonly isCoordinator: () => boolean;
  readonly rootSecret: () => string;
  readonly usesDisks: boolean;
  readonly logs?: LogKeeper | undefined;
  /** With 0, no copies are made. */
  readonly periodMs: number;
  readonly workDir: string;
  readonly clock: Clock;
  readonly runner: JobRunner;
  readonly log: Log;
};

/** With `find`, the copy is verified and updated even if that is not due. */
type Round = CallOptions & Partial<Pick<JobControl, 'find'>>;
/** A round records its progress here. */
type Progress = { currentAtMs?: number; scannedRecords?: number };
type Writing = Round & {
  readonly progress: Progress;
  readonly verifies: boolean;
  readonly confirmCatalog: (call: CallOptions) => Promise<void>;
};

const maxPauseMs = 5_000;
const busyPauseMs = 100;
/** A copy is verified and updated this often even if the catalog is unchanged, which replaces a lost copy. */
const refreshMs = 60 * 60_000;
/** A large copy is verified less often, so that verifying takes at most a hundredth of the time. */
const pausePerVerifyTime = 100;
/** A few earlier snapshots stay, in case the newest is damaged. */
const keptPeriods = 5;
const overduePeriods = 5;
/** A writer that hangs or is down records no failure. It gets this long, because a large copy takes minutes. */
const maxSilenceMs = 10 * 60_000;
/** After a start, the writers get this long to update the copies of a site that was off. */
const startMs = 2 * 60_000;
const progressTimes = { savedEveryMs: 10_000, shownForMs: 60_000 };

export class CatalogCopies {
  readonly #options: CatalogCopiesOptions;
  /** One job for each copy, so that an engine that hangs delays no other. */
  readonly #jobs: JobRunner;
  /** The volume of each job. */
  readonly #assigned: (VolumeId | undefined)[] = [];
  readonly #running = new Set<VolumeId>();
  readonly #verifyAtMs = new Map<VolumeId, number>();
  readonly #startedAtMs: number;

  constructor(options: CatalogCopiesOptions) {
    const { clock, runner, periodMs, usesDisks } = options;
    this.#options = options;
    this.#startedAtMs = clock.monotonicMs();
    this.#jobs = runner.group();
    const cleanUp: JobRules = { on: 'coordinator', withOldCatalog: 'pause', pauseMs: periodMs || hourMs };
    this.#jobs.every('cursors of former catalog copies', cleanUp, (call) =>
      removeFormerCursors(options.source.kv, () => this.#holders(), call),
    );
    if (periodMs === 0) return;
    const pauseMs = Math.min(maxPauseMs, periodMs);
    const rules: JobRules = {
      on: 'every-node',
      withOldCatalog: 'pause',
      pauseMs,
      hasOwnIssue: true,
      stalledAfterMs: dayMs,
    };
    for (let at = 0; at < (usesDisks ? 2 * maxCopies : maxCopies); at++)
      this.#jobs.every('copy of the catalog', rules, (call) => this.#round(this.#assignHolder(at), call));
  }

  async status(call: CallOptions = {}): Promise<CatalogCopyStatus[]> {
    const { clock, periodMs, history, logs } = this.#options;
    const describe = async ({ id, addedAtMs }: VolumeEntry) => {
      const { currentAtMs, failure, scannedRecords, progressAtMs = 0 } = (await this.#read(id, call)) ?? {};
      const isWriting =
        scannedRecords !== undefined && Math.abs(clock.wallMs() - progressAtMs) < progressTimes.shownForMs;
      // A date in the future comes from a wrong clock, and must not make the copy look fresh until then.
      const ageMs = Math.abs(Math.floor(clock.wallMs()) - (currentAtMs ?? addedAtMs));
      // No copy is expected of a site that was off, or of an old catalog.
      const isSilent = !history.isOld && ageMs > maxSilenceMs && clock.monotonicMs() - this.#startedAtMs > startMs;
      const isOverdue = (failure !== undefined || isSilent || isWriting) && ageMs > overduePeriods * periodMs;
      return {
        volume: id,
        exists: currentAtMs !== undefined,
        ageMs,
        isOverdue,
        failure,
        ...(isWriting && { scannedRecords }),
        ...(logs?.hasEveryCommit(id) && { hasEveryCommit: true }),
      };
    };
    return Promise.all(this.#holders().map(describe));
  }

  /** Verifies and repairs the existing copies that this node writes. */
  async scrub(job: JobControl): Promise<void> {
    const { registry, history, clock } = this.#options;
    const { signal } = job;
    for (const holder of this.#holders().filter((each) => this.#isWriterOf(each))) {
      const { id, path } = holder;
      if (history.isOld || (await this.#read(id, { signal }))?.currentAtMs === undefined) continue;
      while (this.#running.has(id) && !registry.isOffline(id)) await clock.sleep(busyPauseMs, { signal });
      if (registry.isOffline(id)) continue;
      await this.#round(holder, { signal, find: (finding) => job.find(finding) }).catch((error: unknown) => {
        throwIfAborted(signal);
        job.find({ where: path, problem: `its copy of the catalog was not renewed: ${toCopysetError(error).message}` });
      });
    }
  }

  async stop(): Promise<void> {
    await this.#jobs.stop();
  }

  #holders(): VolumeEntry[] {
    const { registry, periodMs, usesDisks, logs } = this.#options;
    if (periodMs === 0) return [];
    const volumes = registry.all().map(({ entry }) => entry);
    return [...chooseEngineHolders(volumes), ...(usesDisks ? (logs?.diskHolders() ?? chooseDiskHolders(volumes)) : [])];
  }

  /** A job keeps its volume while others come and go, so that a new holder does not wait for the base of another. */
  #assignHolder(job: number): VolumeEntry | undefined {
    const holders = this.#holders();
    const holder =
      holders.find(({ id }) => id === this.#assigned[job]) ?? holders.find(({ id }) => !this.#assigned.includes(id));
    this.#assigned[job] = holder?.id;
    return holder;
  }

  #isWriterOf({ id, path }: VolumeEntry): boolean {
    const { registry, isCoordinator } = this.#options;
    return isUrl(path) ? isCoordinator() : registry.get(id)?.isOnOtherNode === false;
  }

  async #read(volume: VolumeId, call: CallOptions): Promise<CatalogCopyRecord | undefined> {
    return (await readRecord(this.#options.source.kv, catalogCopyCodec, catalogCopyKey(volume), call))?.record;
  }

  async #round(holder: VolumeEntry | undefined, call: Round): Promise<void> {
    if (holder === undefined || !this.#isWriterOf(holder) || this.#running.has(holder.id)) return;
    this.#running.add(holder.id);
    try {
      await this.#updateIfDue(holder, call);
    } finally {
      this.#running.delete(holder.id);
    }
  }

  async #updateIfDue(holder: VolumeEntry, call: Round): Promise<void> {
    const { source, clock, periodMs, logs } = this.#options;
    const last = await this.#read(holder.id, call);
    const triedAtMs = Math.floor(clock.wallMs());
    // A disk gets its first copy at once, because the catalog of a new site has no other.
    const sinceMs = last?.triedAtMs ?? (isUrl(holder.path) ? holder.addedAtMs : 0);
    // The difference is negative if the clock was set back.
    if (Math.abs(triedAtMs - sinceMs) < periodMs && call.find === undefined && !logs?.needsSnapshot(holder.id)) return;
    const progress: Progress = {};
    const save = (change: Partial<CatalogCopyRecord>) => {
      const ended = { scannedRecords: undefined, progressAtMs: undefined };
      const value = catalogCopyCodec.encode({ ...last, triedAtMs, ...progress, ...ended, ...change });
      return source.kv.commit({ put: [{ key: catalogCopyKey(holder.id), value }], isEssential: true }, call);
    };
    const isHolder = () => this.#holders().some(({ id }) => id === holder.id);
    const checkIn = async () => {
      // A base takes many minutes, and the volume that replaces this one may be waiting for the same job.
      if (!isHolder()) throw new CopysetError('volume.gone', 'the volume no longer keeps a copy of the catalog');
      if (Object.keys(progress).length === 0) return;
      await save({ ...progress, progressAtMs: Math.floor(clock.wallMs()) }).catch(throwIfBug);
    };
    try {
      const update = (limit: CallOptions) => this.#update(holder, last, progress, { ...call, ...limit });
      const change = await alongside(update, checkIn, { ...call, clock, periodMs: progressTimes.savedEveryMs });
      await save({ ...change, currentAtMs: progress.currentAtMs ?? triedAtMs, failure: undefined });
    } catch (error) {
      throwIfAborted(call.signal);
      if (isCopysetError(error, 'volume.gone') && !isHolder()) return;
      await save({ failure: toCopysetError(error).message });
      throw error;
    }
  }

  /** Steps 1 and 2. Returns the fields of the record that change. */
  async #update(holder: VolumeEntry, last: CatalogCopyRecord | undefined, progress: Progress, round: Round) {
    const { source, registry, history, clock, workDir, logs } = this.#options;
    const { id, path } = holder;
    const { find, ...call } = round;
    const volume = registry.isOffline(id) ? undefined : registry.volume(id);
    if (volume === undefined) throw new CopysetError('volume.gone', 'the volume is offline');
    // A volume issues a token only if the catalog has the volume's mark.
    await withVolumeTimeout(clock, call, (limit) => volume.check(limit).then(() => volume.deleteToken(limit)));
    const confirmCatalog = await history.guardPass(call);
    const newest = await readNewestMark(source.kv, call);
    const rootSecret = this.#options.rootSecret();
    const [mark, rootKeyId] = [`${newest?.writer} ${newest?.count}`, rootKeyIdOf(rootSecret)];
    const beganMs = clock.monotonicMs();
    const verifies = find !== undefined || beganMs >= (this.#verifyAtMs.get(id) ?? beganMs);
    if (last?.mark === mark && last.rootKeyId === rootKeyId && !verifies && !logs?.needsSnapshot(id)) return {};
    const repository = await prepareCopy(id, { url: path, rootSecret, workDir }, call);
    try {
      // A full disk needs its remaining space for compaction.
      if (!isUrl(path) && registry.get(id)?.isFull === true) throw new CopysetError('disk.full', 'the volume is full');
      await this.#write(holder, repository, { ...round, progress, verifies, confirmCatalog });
    } catch (error) {
      if (!isCopysetError(error, 'disk.full')) throw error;
      await logs?.moveToNewest(holder, call).catch(throwIfBug);
      await freeSpace(repository, source, call).catch(throwIfBug);
      throw error;
    } finally {
      await repository.close();
    }
    const replaced = last?.rootKeyId === rootKeyId ? undefined : last?.rootKeyId;
    // A root key that cannot decrypt the data key may be a mistake, so the copy of the previous key stays then.
    if (replaced !== undefined && (await readDataKey(source.kv, rootSecret, call)) !== undefined)
      await deleteCopy(path, replaced, call);
    return { mark, rootKeyId };
  }

  async #write(holder: VolumeEntry, repository: Repository, writing: Writing): Promise<void> {
    const { source, clock, periodMs, log, logs } = this.#options;
    const { id, path } = holder;
    const { find, progress, verifies, confirmCatalog, ...call } = writing;
    const update = async <T>(add: () => Promise<T>) => {
      const atMs = Math.floor(clock.wallMs());
      await confirmCatalog(call);
      const result = await add();
      await confirmCatalog(call);
      progress.currentAtMs = atMs;
      return result;
    };
    const onScanned = (records: number) => {
      progress.scannedRecords = records;
    };
    const common = { ...call, onScanned, cursorPrefix: cursorPrefixOf(id) };
    const add = () => createSnapshot(repository, source, { ...common, scope: 'catalog', postponesBase: true });
    let damaged: string[] = [];
    let pauseMs = refreshMs;
    if (verifies) {
      // A snapshot that is still being written would look damaged, so the list is made first.
      const listed = await repository.snapshots(call);
      const verify = async (limit: CallOptions) => {
        const beganMs = clock.monotonicMs();
        damaged = await findDamagedFiles(repository, listed, limit);
        pauseMs = Math.min(dayMs, Math.max(refreshMs, pausePerVerifyTime * (clock.monotonicMs() - beganMs)));
      };
      await alongside(verify, () => update(add), { ...call, clock, periodMs });
    }
    if (damaged.length > 0) {
      log.warn('A copy of the catalog is damaged. Writing it anew.', { volume: id, file: damaged[0] });
      find?.({ where: path, problem: `its copy of the catalog is written anew, because ${damaged[0]} is damaged` });
      // The snapshots that were added during the verification build on the damage.
      delete progress.currentAtMs;
      await noteDamage(repository, source, damaged, call);
    }
    const { snapshot } = await update(add);
    const nowMs = source.stamps.nowMs();
    const renews = isBaseDue(snapshot, nowMs);
    const beforeMs = damaged.length > 0 ? nowMs : nowMs - keptPeriods * periodMs;
    const keepsSegments = !verifies && !renews && !isListingDue(snapshot);
    await logs?.moveToNewest(holder, call);
    await pruneCopy(repository, source, { ...call, beforeMs, keepsSegments }).catch((error: unknown) => {
      // A copy that cannot be pruned fills its volume, so it must become overdue.
      delete progress.currentAtMs;
      throw error;
    });
    if (verifies) this.#verifyAtMs.set(id, clock.monotonicMs() + pauseMs);
    if (renews) await renewBase(repository, source, { ...common, periodMs, update });
  }
}

/**
 * Deletes all but the newest snapshot, because a replaced or unfinished base may be what fills the volume. No new
 * snapshot can be written, so the earlier ones stay if the newest is damaged.
 */
async function freeSpace(repository: Repository, source: Source, call: CallOptions): Promise<void> {
  const { snapshots, damaged } = await repository.snapshots(call);
  if (damaged.length > 0) return;
  const replacement = snapshots.length > 1 ? snapshots.at(-1) : undefined;
  for (const id of replacement?.segments ?? [])
    if (!(await repository.documents.isIntact(`catalog/${id}`, call))) return;
  await pruneCopy(repository, source, { ...call, beforeMs: Number.MAX_SAFE_INTEGER, expected: snapshots });
}

/** A root key that was replaced must not open the catalog any more. */
async function deleteCopy(volumeUrl: string, rootKeyId: string, call: CallOptions): Promise<void> {
  const url = copyUrl(volumeUrl, rootKeyId);
  if (!isUrl(url)) await deleteLogs(openOsDisk(url), call);
  const files = await openRepositoryFiles(url);
  try {
    for (const folder of ['snapshots', 'catalog'])
      for (const { name } of await Array.fromAsync(files.list(folder, call)))
        await files.delete(`${folder}/${name}`, call);
  } finally {
    await files.close();
  }
}
