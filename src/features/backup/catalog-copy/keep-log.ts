/**
 * A sole voter of a site's own etcd has its commits only in its data directory. So while there is one, a node keeps a
 * log beside its copy of the catalog, if that is on another disk, and its commits wait for the log.
 *
 * Every snapshot gets a new log, and so does every start or failure. It is filled from etcd's history, which the cursor
 * of the copy preserves. The previous log is deleted only when the new one has everything, and its snapshot after that.
 */
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { type Clock, deadline } from '../../../base/clock.ts';
import { throwIfBug } from '../../../base/errors.ts';
import type { Log } from '../../../base/observe/log.ts';
import { diskNamesOfNew } from '../../../base/os/mounts.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import type { VolumeEntry } from '../../../store/catalog/records/volume-entry.ts';
import type { Kv } from '../../../store/kv/kv.ts';
import type { VolumeRegistry } from '../../../store/replica/volume-registry.ts';
import { readRepositoryRecord } from '../series.ts';
import { chooseDiskHolders, logPlaceOf, openOwnCopy } from './location.ts';
import { deleteLog, deleteLogs, LogFile } from './log-file.ts';
import { type Follow, type LogGate, LogWriter, maxStallMs } from './log-writer.ts';

/** What a node knows of its site's own etcd. */
export type OwnEtcd = {
  readonly gate: LogGate;
  readonly follow: Follow;
  readonly hasSoleVoter: () => boolean;
  readonly isOnlyNode: () => boolean;
};

type LogKeeperOptions = OwnEtcd & {
  readonly kv: Kv;
  readonly registry: VolumeRegistry;
  readonly isCatalogOld: () => boolean;
  readonly rootSecret: () => string;
  /** The data directory. */
  readonly directory: string;
  readonly workDir: string;
  readonly clock: Clock;
  readonly log: Log;
};

type Target = { readonly volume: VolumeId; readonly url: string; readonly rootSecret: string };

export class LogKeeper {
  readonly #options: LogKeeperOptions;
  readonly #mutex = new Semaphore('changes of the log of the catalog', 1, Number.POSITIVE_INFINITY);
  /** Whether each volume of this node is on another disk than the data directory, by its path. */
  readonly #isElsewhere = new Map<string, boolean>();
  /** Where the writer of the gate writes. */
  #target: Target | undefined;
  /** The volume whose copy has no snapshot that a log could follow. */
  #lacking: VolumeId | undefined;

  constructor(options: LogKeeperOptions) {
    this.#options = options;
  }

  /** Chooses the disks for the copies. All nodes must agree, so only a site of one node can avoid the system disk. */
  diskHolders(): VolumeEntry[] {
    const { registry, isOnlyNode } = this.#options;
    const volumes = registry.all().map(({ entry }) => entry);
    const elsewhere = isOnlyNode() ? volumes.filter(({ path }) => this.#isElsewhere.get(path)) : [];
    const notFull = elsewhere.filter(({ id }) => registry.get(id)?.isFull !== true);
    // A move interrupts the log, so it does not return to an older disk that has space again.
    const present = notFull.filter(({ id }) => id === this.#target?.volume);
    return [present, notFull, elsewhere, volumes].map(chooseDiskHolders).find(({ length }) => length > 0) ?? [];
  }

  /** Whether this volume has every commit that the site has acknowledged. Other nodes do not wait for its log. */
  hasEveryCommit(volume: VolumeId): boolean {
    const { gate, isOnlyNode } = this.#options;
    return isOnlyNode() && this.#target?.volume === volume && gate.writer?.isComplete === true && this.#isOnTarget();
  }

  /** Whether the log waits for a snapshot in this volume, which must then be made before it is due. */
  needsSnapshot(volume: VolumeId): boolean {
    return this.#lacking === volume && this.#wanted()?.volume === volume;
  }

  /** Starts or ends the log if necessary. Rejects if there should be one, and there is none. */
  round(call: CallOptions): Promise<void> {
    const { gate, log } = this.#options;
    const align = async () => {
      const failure = gate.writer?.failure;
      if (failure !== undefined)
        log.error('The log of the catalog has failed. Until there is a new one, commits are on one disk.', {
          volume: this.#target?.volume,
          error: failure,
        });
      if (failure !== undefined || !this.#isOnTarget()) await this.#end();
      await this.#findDisks(call);
      const wanted = this.#wanted();
      if (wanted !== undefined && gate.writer === undefined) await this.#begin(wanted, call);
    };
    return this.#mutex.use(1, align, call);
  }

  /** Call this before a copy is pruned, because the log may follow a snapshot that is about to be deleted. */
  moveToNewest({ id, path }: VolumeEntry, call: CallOptions): Promise<void> {
    const { rootSecret, hasSoleVoter } = this.#options;
    const move = async () => {
      const wanted = this.#wanted();
      if (wanted?.volume === id && (await this.#begin(wanted, call).catch(throwIfBug))) return;
      // The next round tries again, and reports the error.
      if (this.#target?.volume === id) await this.#end();
      if (!isUrl(path) && !hasSoleVoter())
        await deleteLogs(logPlaceOf({ url: path, rootSecret: rootSecret() }).disk, call);
    };
    return this.#mutex.use(1, move, call);
  }

  stop(): Promise<void> {
    return this.#mutex.use(1, () => this.#end());
  }

  #wanted(): Target | undefined {
    const { registry, hasSoleVoter, isCatalogOld, rootSecret } = this.#options;
    // An old catalog must not displace the log of the current one.
    if (!hasSoleVoter() || isCatalogOld()) return undefined;
    const own = this.diskHolders().find(({ id }) => registry.get(id)?.isOnOtherNode === false);
    if (own === undefined || this.#isElsewhere.get(own.path) !== true) return undefined;
    // A full disk needs its remaining space for compaction.
    if (registry.isOffline(own.id) || registry.get(own.id)?.isFull === true) return undefined;
    return { volume: own.id, url: own.path, rootSecret: rootSecret() };
  }

  #isOnTarget(): boolean {
    return JSON.stringify(this.#wanted()) === JSON.stringify(this.#target);
  }

  async #findDisks(call: CallOptions): Promise<void> {
    const { registry, directory, clock, hasSoleVoter } = this.#options;
    if (!hasSoleVoter()) return;
    for (const { entry, isOnOtherNode } of registry.all()) {
      const { id, path } = entry;
      if (isUrl(path) || isOnOtherNode || registry.isOffline(id) || this.#isElsewhere.has(path)) continue;
      using limit = deadline(clock, maxStallMs, `finding the disk of ${path}`, call);
      const [system, disks] = await raceAbort(
        Promise.all([diskNamesOfNew(directory), diskNamesOfNew(path)]),
        limit.signal,
      );
      this.#isElsewhere.set(path, !disks.some((disk) => system.includes(disk)));
    }
  }

  /** Replaces the log by one that follows the newest snapshot. Resolves with false if there is no such snapshot yet. */
  async #begin(target: Target, call: CallOptions): Promise<boolean> {
    const { gate, kv, follow, clock } = this.#options;
    const place = logPlaceOf(target);
    using opening = deadline(clock, maxStallMs, 'beginning a log of the catalog', call);
    const snapshot = await raceAbort(this.#newestSnapshot(target, opening), opening.signal);
    this.#lacking = snapshot?.revision === undefined ? target.volume : undefined;
    if (snapshot?.revision === undefined) return false;
    const file = await LogFile.create(place, snapshot.id, opening);
    const writer = new LogWriter({ file, follow, after: snapshot.revision, clock });
    const catchUp = async () => {
      await raceAbort(writer.reach((await kv.status(call)).revision), call.signal);
      if (writer.failure !== undefined) throw writer.failure;
    };
    try {
      // Commits must not wait for a log that is far behind, or on a disk that still hangs.
      await catchUp();
    } catch (error) {
      void writer.stop().then(() => deleteLog(place.disk, file.name, {}).catch(throwIfBug));
      throw error;
    }
    const previous = gate.writer;
    gate.writer = writer;
    this.#target = target;
    try {
      await previous?.stop();
      await catchUp();
      writer.isComplete = true;
      using deleting = deadline(clock, maxStallMs, 'deleting the previous log of the catalog', call);
      await deleteLogs(place.disk, { signal: deleting.signal, kept: file.name });
    } catch (error) {
      await this.#end();
      throw error;
    }
    return true;
  }

  /** The catalog names it, because the volume may also have snapshots of a replaced cluster or of lost revisions. */
  async #newestSnapshot(target: Target, { signal }: CallOptions) {
    const { kv, workDir } = this.#options;
    await using stack = new AsyncDisposableStack();
    const repository = stack.adopt(await openOwnCopy(target.volume, { ...target, workDir }), (each) => each.close());
    const record = await readRepositoryRecord(repository, kv, { signal });
    const { incarnation, trimmedTo } = await kv.status({ signal });
    if (record?.incarnation !== incarnation || (record.revision ?? 0) < trimmedTo) return undefined;
    const snapshot = (await repository.snapshots({ signal })).snapshots.find(({ id }) => id === record.snapshot);
    // A restore migrates the records of an earlier format, and would do that to those of the log too.
    return snapshot?.formerLevel === undefined ? snapshot : undefined;
  }

  async #end(): Promise<void> {
    const { gate } = this.#options;
    const { writer } = gate;
    gate.writer = undefined;
    this.#target = undefined;
    await writer?.stop();
  }
}
