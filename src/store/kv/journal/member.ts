/**
 * One journal at run time. Each journal has its own queue, so that a slow or hung journal does not delay the others.
 * When its backlog reaches a limit, the journal is deactivated and rebuilt later. Operations on one journal run one
 * after the other.
 */
import { present } from '../../../base/assert.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../base/errors.ts';
import type { StoreId, VolumeId } from '../../../contracts/storage/ids.ts';
import type { DiskLock } from '../../disk/disk.ts';
import type { Revision } from '../kv.ts';
import type { JournalSet, Point } from './core/history.ts';
import { dropReserve, type JournalPlace, type LogFileStart, lockName, removeCovered, removeOthers } from './files.ts';
import { type LogWriter, startLog } from './log-file.ts';
import { type EncodedRecord, frameBytes } from './log-format.ts';
import type { JournalLimits } from './options.ts';

export type MemberState = 'opening' | 'ok' | 'lagging' | 'failed' | 'missing';

/** A complete, open journal. */
export type OpenedJournal = {
  readonly log: LogWriter;
  readonly files: readonly LogFileStart[];
  /** Sequence of its newest snapshot. */
  readonly base: number;
  /** The files that a snapshot at this sequence makes obsolete have been deleted. */
  readonly prunedTo: number;
  readonly snapshotBytes: number;
  /** True if an older part of the journal is damaged and must be replaced by a new snapshot. */
  readonly wantsSnapshot: boolean;
  /** Size of the log after the snapshot. Grows with each record. */
  logBytes: number;
  readonly hasReserve: boolean;
};

/** Part of the journal is lost and has to be replaced by newer files. */
export type Damage = {
  /** Description for operators. */
  readonly found: string;
  /** Why the last repair failed. */
  readonly obstacle?: string;
};

export type MemberHost = {
  readonly clock: Clock;
  readonly limits: JournalLimits;
  readonly storeId: StoreId;
  /** Returns the set of journals to record in the header of a new log file. */
  currentSet(): JournalSet;
  /** Called when the state of this member changes. */
  changed(): void;
  /** Called when an error deactivates the working journal. */
  failed(error: CopysetError): void;
};

export class Member {
  readonly place: JournalPlace;
  readonly #host: MemberHost;
  /** The newest revision when this process first read the journal. */
  foundRevision: Revision | undefined;
  /** Whether the last recovery skipped old log files. */
  wasReadInPart = false;
  /** This grows with each batch or record that is copied into the journal. */
  copied = 0;
  #state: MemberState = 'missing';
  #error: CopysetError | undefined;
  #opened: OpenedJournal | undefined;
  #synced: Point | undefined;
  #queue: EncodedRecord[] = [];
  #queuedBytes = 0;
  /** Wakes `queuedDuring`. */
  #wake: (() => void) | undefined;
  /** The start of the current write. */
  #writingSinceMs = 0;
  #draining = false;
  /** Set while a caller waits for a new log file. */
  #newLog: PromiseWithResolvers<void> | undefined;
  #damage: Damage | undefined;
  /** Incremented by each `begin` and `end`. Work with an older number must not change the member. */
  #attempt = 0;
  #settled: Promise<void> = Promise.resolve();
  #chore: Promise<unknown> = Promise.resolve();
  #lock: Promise<DiskLock> | undefined;
  #isClosed = false;

  constructor(place: JournalPlace, host: MemberHost) {
    this.place = place;
    this.#host = host;
  }

  get id(): VolumeId {
    return this.place.id;
  }

  get state(): MemberState {
    return this.#state;
  }

  get error(): CopysetError | undefined {
    return this.#error;
  }

  /** A number that changes with each `begin` and `end`. Observations made under an older number no longer apply. */
  get attempt(): number {
    return this.#attempt;
  }

  /** Damage found while the journal is active and not repaired yet. */
  get damage(): Damage | undefined {
    return this.#damage;
  }

  /** The newest durable record; undefined while inactive. */
  get synced(): Point | undefined {
    return this.#synced;
  }

  get opened(): OpenedJournal | undefined {
    return this.#opened;
  }

  /** Whether appended records can still become durable. */
  get isActive(): boolean {
    return this.#state === 'ok' || this.#state === 'opening';
  }

  /** Whether the journal still has its reserve of disk space, which is freed when the disk is full. */
  get hasReserve(): boolean {
    return this.#state === 'ok' && this.#opened?.hasReserve === true;
  }

  get bytes(): number {
    return (this.#opened?.logBytes ?? 0) + (this.#opened?.snapshotBytes ?? 0);
  }

  get snapshotIsDue(): boolean {
    if (this.#opened === undefined || this.#state !== 'ok') return false;
    const { base, files, logBytes, snapshotBytes, wantsSnapshot } = this.#opened;
    const { limits } = this.#host;
    const isScattered = files.filter(({ after }) => after >= base).length > limits.maxLogFiles;
    return wantsSnapshot || isScattered || logBytes >= Math.max(limits.snapshotBytes, snapshotBytes);
  }

  snapshotIsDamaged(): void {
    this.#update(() => ({ wantsSnapshot: true }));
  }

  /** Records damage that was found. Pass undefined when all damage is repaired. */
  setDamage(damage: Damage | undefined): void {
    this.#damage = damage;
  }

  /** Resolves when no operation is running. It stays pending as long as a disk call hangs. */
  async settled(): Promise<void> {
    await this.#settled;
  }

  /** Registers background work in the journal's directory, so that `close` waits for it. */
  async during<T>(work: Promise<T>): Promise<T> {
    this.#chore = Promise.allSettled([work]);
    return work;
  }

  /** Locks the directory against other processes. */
  async lock(): Promise<void> {
    if (this.#isClosed) throw new CopysetError('closed', `the journal in ${this.place.disk.root} was closed`);
    const locking = this.#lock ?? this.place.disk.lock(lockName);
    this.#lock = locking;
    try {
      await locking;
    } catch (error) {
      if (this.#lock === locking) this.#lock = undefined;
      throw error;
    }
  }

  /** Releases the lock and takes it again, in case the directory was replaced. */
  async lockAgain(): Promise<void> {
    await this.#unlock();
    await this.lock();
  }

  /**
   * Activates the journal when `make` resolves. Records that are appended in the meantime are queued. The returned
   * promise resolves even if `make` fails.
   */
  begin(make: (attempt: number) => Promise<OpenedJournal>): Promise<void> {
    if (this.#isClosed) return this.#settled;
    const attempt = this.#renew('opening', undefined);
    this.#settled = this.#begin(attempt, make, this.#settled);
    return this.#settled;
  }

  /** Deactivates the journal until the next `begin`. */
  end(state: 'lagging' | 'failed' | 'missing', error?: CopysetError): void {
    const wasWorking = this.#state === 'ok';
    this.#renew(state, error);
    if (wasWorking && error !== undefined) this.#host.failed(error);
  }

  append(record: EncodedRecord): void {
    if (!this.isActive) return;
    const { clock, limits } = this.#host;
    this.#queue.push(record);
    this.#queuedBytes += frameBytes(record);
    this.#wake?.();
    const isLate = this.#draining && clock.monotonicMs() - this.#writingSinceMs > limits.syncTimeoutMs;
    if ((isLate && this.#state === 'ok') || this.#queuedBytes > limits.maxBacklogBytes) this.end('lagging');
    else if (this.#state === 'ok' && !this.#draining) this.#settled = this.#drain(this.#attempt);
  }

  /**
   * Takes the records out of the queue of an opening journal until `work` has ended, and rejects if that fails. The
   * caller must write them to the log with which this attempt activates the journal.
   */
  async *queuedDuring(work: Promise<unknown>, attempt: number): AsyncGenerator<EncodedRecord> {
    let hasEnded = false;
    void Promise.allSettled([work]).then(() => {
      hasEnded = true;
      this.#wake?.();
    });
    while (!hasEnded && attempt === this.#attempt) {
      const record = this.#queue.shift();
      if (record === undefined) {
        const { promise, resolve } = Promise.withResolvers<void>();
        this.#wake = resolve;
        await promise;
      } else {
        this.#queuedBytes -= frameBytes(record);
        yield record;
      }
    }
    this.#wake = undefined;
    await work;
  }

  /** Continues the log in a new file. Resolves when the file exists or the journal becomes inactive. */
  async startNewLog(): Promise<void> {
    if (this.#state !== 'ok') return;
    this.#newLog ??= Promise.withResolvers();
    const { promise } = this.#newLog;
    if (!this.#draining) this.#settled = this.#drain(this.#attempt);
    await promise;
  }

  /** Deletes the files covered by the snapshot at `upTo`. */
  async prune(upTo: number): Promise<void> {
    if (this.#opened !== undefined && this.#opened.prunedTo < upTo) await this.#forget(upTo);
  }

  /**
   * Deletes all files that the newest snapshot of this journal covers, even if other journals have no such snapshot.
   */
  async dropCovered(): Promise<void> {
    if (this.#opened === undefined) return;
    await this.#forget(this.#opened.base);
    await this.place.disk.syncDirectory('');
  }

  async #forget(upTo: number): Promise<void> {
    const [attempt, before] = [this.#attempt, this.#opened];
    if (before === undefined || this.#state !== 'ok') return;
    const removed = await removeCovered(this.place.disk, before.files, upTo);
    if (attempt !== this.#attempt) return;
    this.#update(({ files }) => ({ files: files.filter((one) => !removed.includes(one)), prunedTo: upTo }));
  }

  /** Records a new snapshot that covers `coveredBytes` of the log. */
  tookSnapshot(base: number, snapshotBytes: number, coveredBytes: number): void {
    this.#update((opened) => ({
      base: Math.max(opened.base, base),
      snapshotBytes,
      wantsSnapshot: false,
      logBytes: Math.max(opened.logBytes - coveredBytes, 0),
    }));
  }

  tookReserve(): void {
    this.#update(() => ({ hasReserve: true }));
    this.#host.changed();
  }

  /**
   * Closes the journal permanently: waits for running work, then closes the file and releases the lock. `erase` also
   * deletes the logs and snapshots, so that they cannot mislead a later start.
   */
  async close({ erase = false }: { readonly erase?: boolean } = {}): Promise<void> {
    this.#isClosed = true;
    this.end('missing');
    await this.#settled;
    await this.#chore;
    await this.#closeLog();
    // A failure to erase is harmless, because recovery ignores the remaining files.
    if (erase) await removeOthers(this.place.disk, []).catch(() => undefined);
    await this.#unlock();
  }

  async #unlock(): Promise<void> {
    const lock = await this.#lock?.catch(() => undefined); // A failed lock needs no release.
    this.#lock = undefined;
    await lock?.release();
  }

  #renew(state: MemberState, error: CopysetError | undefined): number {
    this.#state = state;
    this.#error = error;
    this.#synced = undefined; // a recovery may replace this history before the journal is active again
    this.#queue = [];
    this.#queuedBytes = 0;
    this.#resolveNewLog();
    this.#attempt++;
    this.#host.changed();
    return this.#attempt;
  }

  async #begin(
    attempt: number,
    make: (attempt: number) => Promise<OpenedJournal>,
    before: Promise<void>,
  ): Promise<void> {
    await before;
    if (attempt !== this.#attempt) return;
    await this.#closeLog();
    try {
      const opened = await make(attempt);
      this.#opened = opened;
      if (attempt !== this.#attempt) return;
      this.#synced = opened.log.synced;
      this.#state = 'ok';
      this.#host.changed();
    } catch (error) {
      this.#fail(attempt, error);
      await this.#freeReserve(error);
      return;
    }
    await this.#drain(attempt);
  }

  async #drain(attempt: number): Promise<void> {
    this.#draining = true;
    try {
      while (attempt === this.#attempt && (this.#queue.length > 0 || this.#newLog !== undefined))
        await this.#writeQueued(attempt);
    } catch (error) {
      this.#fail(attempt, error);
      await this.#freeReserve(error);
    } finally {
      this.#draining = false;
    }
  }

  #resolveNewLog(): void {
    this.#newLog?.resolve();
    this.#newLog = undefined;
  }

  async #writeQueued(attempt: number): Promise<void> {
    const opened = present(this.#opened, 'an open journal');
    const records = this.#queue;
    const bytes = this.#queuedBytes;
    this.#queue = [];
    this.#writingSinceMs = this.#host.clock.monotonicMs();
    if (opened.log.bytes >= this.#host.limits.rotateBytes || this.#newLog !== undefined) {
      await this.#writeNewLog(opened, records);
    } else {
      const logBytes = await opened.log.append(records);
      if (this.#opened !== undefined) this.#opened.logBytes += logBytes;
    }
    if (attempt !== this.#attempt) return;
    this.#queuedBytes -= bytes;
    this.#synced = records.at(-1)?.point ?? this.#synced;
    this.#host.changed();
  }

  async #writeNewLog(opened: OpenedJournal, records: readonly EncodedRecord[]): Promise<void> {
    const start = { fileNumber: nextNumber(opened.files), after: opened.log.synced.sequence };
    const log = await this.#startNext(opened, records);
    this.#update(({ files, logBytes }) => ({ log, files: [...files, start], logBytes: logBytes + log.bytes }));
    this.#resolveNewLog();
    await opened.log.close();
  }

  #startNext({ log, files }: OpenedJournal, records: readonly EncodedRecord[]): Promise<LogWriter> {
    const { storeId } = this.#host;
    const set = this.#host.currentSet();
    return startLog({ place: this.place, storeId, fileNumber: nextNumber(files), previous: log.synced, set, records });
  }

  /** Frees the reserved space on a full disk, so that the next attempt can write, for example a delete. */
  async #freeReserve(cause: unknown): Promise<void> {
    if (!isCopysetError(cause, 'disk.full')) return;
    await dropReserve(this.place.disk).catch(() => undefined); // The original error is reported instead.
  }

  #fail(attempt: number, cause: unknown): void {
    if (attempt !== this.#attempt) return;
    const error = toCopysetError(cause);
    this.end(isCopysetError(error, 'volume.gone', 'disk.not_found') ? 'missing' : 'failed', error);
  }

  #update(change: (opened: OpenedJournal) => Partial<OpenedJournal>): void {
    if (this.#opened !== undefined) this.#opened = { ...this.#opened, ...change(this.#opened) };
  }

  async #closeLog(): Promise<void> {
    const log = this.#opened?.log;
    this.#opened = undefined;
    // A failure to close is ignored, because nothing relies on unsynced data in this file.
    await log?.close().catch(() => undefined);
  }
}

function nextNumber(files: readonly LogFileStart[]): number {
  return (files.at(-1)?.fileNumber ?? 0) + 1;
}

/** The reason why a member is not ready. */
export function notReadyError(member: Member): CopysetError {
  return member.error ?? new CopysetError('read_only', `the journal in ${member.place.disk.root} is ${member.state}`);
}
