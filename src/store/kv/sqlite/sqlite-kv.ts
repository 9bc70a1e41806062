/**
 * The embedded store: one SQLite file in WAL mode, with one connection for writing, one for reading, and one per
 * snapshot. After a failed sync or damage it rejects all calls until it is opened again.
 */

import type { DatabaseSync } from 'node:sqlite';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { type Permit, Semaphore } from '../../../base/async/semaphore.ts';
import { Steps } from '../../../base/async/steps.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import { MiB } from '../../../base/units.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import { CommitQueue, type CommitQueueLimits } from '../commit-queue.ts';
import { type Evaluation, evaluate, replay } from '../evaluate.ts';
import {
  type Change,
  type Commit,
  type CommitResult,
  commonLimits,
  type Entry,
  type KvLimits,
  type KvStatus,
  type RangeQuery,
  type RangeResult,
  type Revision,
} from '../kv.ts';
import { checkChanges, checkCommit, checkKey, checkRange, checkTrim } from '../limits.ts';
import { checkNotTrimmed, checkReplay } from '../log-rules.ts';
import { runVerification, sharedConfirmation, type VerifiedSoFar } from '../single-copy.ts';
import { batchBytes, type KvSnapshot, type StagedBatch, type StagingKv, stagedBatch } from '../staging.ts';
import type { Verification, VerifyOptions } from '../verification.ts';
import { createCatalogFile, ensureSchema, openConnection, sqliteError, translated } from './catalog-file.ts';
import { type EntryCacheLimits, ReadCache } from './read-cache.ts';
import { SqliteReader } from './reader.ts';
import { Snapshots } from './snapshots.ts';
import { checkpointBytes, pageBytes, Reserve, type SqliteWriter, Transactions } from './transactions.ts';

export type SqliteKvOptions = {
  readonly path: string;
  /** The source of the incarnation id for a new file. */
  readonly random: Random;
  /**
   * With `full`, a commit is durable when it resolves. With `normal`, a power cut can revert the newest commits, which
   * is acceptable if journals protect the store.
   */
  readonly synchronous?: 'normal' | 'full';
  /** Disk space reserved next to the database and freed when the disk is full. Default: none. */
  readonly reserveBytes?: number;
  readonly limits?: KvLimits;
};

const queueLimits: CommitQueueLimits = {
  maxQueuedCommits: 4096,
  maxQueuedBytes: 64 * MiB,
  maxBatchCommits: 256,
  maxBatchBytes: 4 * MiB,
};
const cacheLimits: EntryCacheLimits = { maxEntries: 8192, maxBytes: 8 * MiB };
const pageCache = 'PRAGMA cache_size = -16384';
const maxWaitingWriters = 1024;
/** One call of `maintain` returns up to 4 MiB. Its steps are small, because SQLite searches a list for each page. */
const shrinking = { steps: 32, pagesPerStep: 32 };

/**
 * Opens or creates the file. Rejects damaged files, files of other programs or newer formats, and old SQLite versions.
 */
export async function openSqliteKv(options: SqliteKvOptions): Promise<SqliteKv> {
  const { path, reserveBytes = 0 } = options;
  createCatalogFile(path);
  try {
    return await openFile(options);
  } catch (error) {
    if (!isCopysetError(error, 'disk.full') || !new Reserve(path, reserveBytes).give()) throw error;
    return openFile(options);
  }
}

async function openFile(options: SqliteKvOptions): Promise<SqliteKv> {
  const kv = connect(options);
  try {
    await kv.dropPartialRestore();
    return kv;
  } catch (error) {
    await kv.close();
    throw error;
  }
}

function connect(options: SqliteKvOptions): SqliteKv {
  const { path, random, synchronous = 'normal' } = options;
  const database = openConnection(path, { readOnly: false });
  try {
    return translated(path, () => {
      ensureSchema(database, path, newId(random));
      database.exec(`PRAGMA synchronous = ${synchronous}; PRAGMA wal_autocheckpoint = 0`);
      database.exec(`PRAGMA journal_size_limit = ${8 * checkpointBytes}; ${pageCache}`);
      return new SqliteKv(database, options);
    });
  } catch (error) {
    database.close();
    throw error;
  }
}

export class SqliteKv implements StagingKv {
  readonly limits: KvLimits;
  readonly #path: string;
  readonly #transactions: Transactions;
  readonly #reader: SqliteReader;
  readonly #cache = new ReadCache(cacheLimits);
  readonly #snapshots: Snapshots;
  /** Damage that these scans find does not make the store fail. */
  readonly #examinations: Snapshots;
  readonly #failed = Promise.withResolvers<CopysetError>();
  readonly #lock = new Semaphore('writes to the catalog', 1, maxWaitingWriters);
  readonly #queue = new CommitQueue({
    limits: queueLimits,
    run: (commits) => this.#commitGroup(commits),
    gather: () => nextIteration(),
  });
  readonly #confirm = sharedConfirmation(this);
  /** SQLite reads without waiting, so a loop of reads must pause now and then, or no request would be served. */
  readonly #steps = new Steps();
  #restoring = false;
  /** Why all calls are refused: the store has failed or was closed. */
  #refusal: CopysetError | undefined;
  #closing: Promise<void> | undefined;

  constructor(database: DatabaseSync, { path, limits = commonLimits, reserveBytes = 0 }: SqliteKvOptions) {
    this.limits = limits;
    this.#path = path;
    this.#transactions = new Transactions(database, {
      path,
      reserveBytes,
      onFailure: (error) => this.#onFailure(error),
    });
    const reading = openConnection(path, { readOnly: true });
    reading.exec(pageCache);
    this.#reader = new SqliteReader(reading, this.#cache.gaps);
    this.#snapshots = new Snapshots(path, this.#transactions, (error) => this.#transactions.failOnDamage(error));
    this.#examinations = new Snapshots(path, this.#transactions, (error) => sqliteError(error, path));
  }

  get #status(): KvStatus {
    const { incarnation, trimmedTo, revision, logBytes } = this.#transactions.meta;
    return { incarnation, trimmedTo, revision, logBytes };
  }

  get isFull(): boolean {
    return this.#transactions.isFull;
  }

  get hasFailed(): boolean {
    return this.#transactions.hasFailed;
  }

  /** Resolves when the store has failed and rejects all further calls. */
  get failed(): Promise<CopysetError> {
    return this.#failed.promise;
  }

  async get(key: Uint8Array, options: CallOptions = {}): Promise<Entry | undefined> {
    if (this.#steps.isPauseDue()) await this.#steps.pause();
    this.#admitRead(options);
    checkKey(key, this.limits);
    return this.#cache.get(key) ?? this.#transactions.read(() => this.#get(key));
  }

  async range(query: RangeQuery, options: CallOptions = {}): Promise<RangeResult> {
    if (query.isUrgent !== true && this.#steps.isPauseDue()) await this.#steps.pause();
    this.#admitRead(options);
    checkRange(query);
    const { entries, more } = this.#cache.first(query) ?? this.#transactions.read(() => this.#range(query));
    return { entries, revision: this.#status.revision, more };
  }

  async commit(commit: Commit, options: CallOptions = {}): Promise<CommitResult> {
    this.#admit(options);
    checkCommit(commit, this.limits);
    return this.#queue.submit(commit, options);
  }

  async changes(after: Revision, limit: number, options: CallOptions = {}): Promise<readonly Change[]> {
    if (this.#steps.isPauseDue()) await this.#steps.pause();
    this.#admitRead(options);
    checkChanges(after, limit);
    checkNotTrimmed(after, this.#status);
    const upTo = Math.min(after + limit, this.#status.revision);
    return this.#transactions.read(() => this.#reader.changes(after, upTo));
  }

  async trim(upTo: Revision, options: CallOptions = {}): Promise<void> {
    this.#admit(options);
    checkTrim(upTo, this.#status.revision);
    if (upTo <= this.#status.trimmedTo) return;
    await this.#write(options, (writer) => writer.trimTo(upTo));
    while (await this.#write(options, (writer) => writer.forget(upTo), batchBytes / 4)) await nextIteration();
  }

  /** Shrinks a file with many free pages, and checks whether a full disk has space again. Call this periodically. */
  async maintain(options: CallOptions = {}): Promise<void> {
    if (!this.isFull) return this.#shrink(options);
    this.#admit(options);
    using _ = await this.#lock.acquire(1, options);
    this.#transactions.refuseFailed();
    this.#transactions.regainReserve();
  }

  async status(options: CallOptions = {}): Promise<KvStatus> {
    this.#admit(options);
    return this.#status;
  }

  /** Damage makes the store fail, as it does in any other read. `pace` may add pauses between the steps. */
  verify(options: VerifyOptions = {}, pace = (steps: AsyncIterable<VerifiedSoFar>) => steps): Promise<Verification> {
    return runVerification(pace(this.#verifySteps(options)), options);
  }

  /** Works like `verify`, but the store keeps serving its intact records if there is damage. */
  async examine(options: VerifyOptions = {}): Promise<Verification> {
    this.#admitRead(options);
    this.#transactions.checkFiles();
    return runVerification(this.#examinations.verify(options), options);
  }

  confirmReads(_since: Revision, options: CallOptions = {}): Promise<void> {
    return this.#confirm(options);
  }

  close(): Promise<void> {
    this.#refusal = new CopysetError('closed', 'the store was closed');
    this.#closing ??= this.#finish();
    return this.#closing;
  }

  async stage(commits: readonly Commit[], options: CallOptions = {}): Promise<StagedBatch> {
    this.#admit(options);
    return this.#stage(commits, options);
  }

  async apply(changes: readonly Change[], options: CallOptions = {}): Promise<void> {
    this.#admit(options);
    using _ = await this.#lock.acquire(1, options);
    this.#transactions.refuseFailed();
    const fresh = checkReplay(changes, this.#status.revision);
    this.#cache.forget(fresh);
    this.#transactions.run((writer) => redo(writer, fresh), bytesOf(fresh));
    await nextIteration();
  }

  async snapshot(options: CallOptions = {}): Promise<KvSnapshot> {
    this.#admitRead(options);
    return { status: this.#status, batches: this.#snapshots.take() };
  }

  async restore(snapshot: KvSnapshot, options: CallOptions = {}): Promise<void> {
    this.#admit(options);
    using _ = await this.#lock.acquire(1, options);
    this.#admit(options);
    this.#restoring = true;
    this.#cache.clear();
    try {
      await this.#fill(snapshot, options);
    } catch (error) {
      // If this fails too, the next start removes the partial restore.
      await this.dropPartialRestore().catch((cause: unknown) =>
        this.#transactions.fail(sqliteError(cause, this.#path)),
      );
      throw error;
    } finally {
      this.#restoring = false;
    }
  }

  /** Deletes the result of an interrupted restore, if any, and returns to revision 0. No other call may be writing. */
  async dropPartialRestore(): Promise<void> {
    if (!this.#transactions.meta.restoring) return;
    await this.#clear();
    this.#transactions.run((writer) => writer.endRestore(this.#status));
  }

  async #fill({ status, batches }: KvSnapshot, { signal }: CallOptions): Promise<void> {
    await this.#clear();
    for await (const batch of batches) {
      throwIfAborted(signal);
      this.#transactions.run((writer) => writer.insertEntries(batch), batchBytes);
      await nextIteration();
    }
    this.#transactions.run((writer) => writer.endRestore(status));
  }

  async #clear(): Promise<void> {
    this.#transactions.run((writer) => writer.beginRestore());
    while (this.#transactions.run((writer) => writer.clearSome(), batchBytes / 4)) await nextIteration();
  }

  async #shrink(options: CallOptions): Promise<void> {
    const { steps, pagesPerStep } = shrinking;
    for (let step = 0; step < steps && this.#refusal === undefined && this.#transactions.hasExcessPages; step++) {
      await this.#write(options, (writer) => writer.vacuum(pagesPerStep), 2 * pagesPerStep * pageBytes);
      await nextIteration();
    }
  }

  async #stage(commits: readonly Commit[], options: CallOptions): Promise<StagedBatch> {
    const permit = await this.#lock.acquire(1, options);
    try {
      this.#transactions.refuseFailed();
      return this.#staged(this.#evaluate(commits), permit);
    } catch (error) {
      permit.release();
      throw error;
    }
  }

  #evaluate(commits: readonly Commit[]): Evaluation {
    return this.#transactions.begin((writer) => {
      const evaluation = evaluate(writer, commits, this.#status.revision);
      for (const change of evaluation.changes) writer.record(change);
      return evaluation;
    });
  }

  #staged(evaluation: Evaluation, permit: Permit): StagedBatch {
    const { changes } = evaluation;
    return stagedBatch(evaluation, {
      accept: async () => {
        using _ = permit;
        this.#cache.forget(changes);
        this.#transactions.commit(bytesOf(changes), (writer) => redo(writer, changes));
      },
      discard: async () => {
        using _ = permit;
        this.#transactions.rollback();
      },
    });
  }

  #get(key: Uint8Array): Entry | undefined {
    const entry = this.#reader.get(key);
    if (entry !== undefined) this.#cache.keep(entry);
    return entry;
  }

  #range(query: RangeQuery): Pick<RangeResult, 'entries' | 'more'> {
    const page = this.#reader.range(query);
    this.#cache.keepFirst(query, page);
    return page;
  }

  async #commitGroup(commits: readonly Commit[]): Promise<readonly CommitResult[]> {
    const batch = await this.#stage(commits, {});
    await batch.accept();
    return batch.results;
  }

  /** Runs one transaction after the writes that are already waiting. `bytes` estimates how much it writes. */
  async #write<T>(options: CallOptions, work: (writer: SqliteWriter) => T, bytes = 0): Promise<T> {
    using _ = await this.#lock.acquire(1, options);
    this.#transactions.refuseFailed();
    return this.#transactions.run(work, bytes);
  }

  async *#verifySteps(options: CallOptions): AsyncGenerator<VerifiedSoFar> {
    this.#admitRead(options);
    this.#transactions.read(() => this.#transactions.checkFiles());
    yield* this.#snapshots.verify(options);
    this.#transactions.refuseFailed();
  }

  #onFailure(failure: CopysetError): void {
    this.#refusal ??= failure;
    this.#failed.resolve(failure);
  }

  async #finish(): Promise<void> {
    await this.#queue.idle();
    using _ = await this.#lock.acquire();
    this.#snapshots.close();
    this.#examinations.close();
    this.#reader.close();
    this.#transactions.close();
  }

  #admit({ signal }: CallOptions): void {
    throwIfAborted(signal);
    if (this.#refusal !== undefined) throw this.#refusal;
  }

  #admitRead(options: CallOptions): void {
    this.#admit(options);
    if (this.#restoring) throw new CopysetError('busy', `${this.#path} is being restored`);
  }
}

function redo(writer: SqliteWriter, changes: readonly Change[]): void {
  replay(writer, changes);
  for (const change of changes) writer.record(change);
}

/**
 * Estimates the bytes that the changes write: each row modifies one page, and each put is stored in the entries and in
 * the log.
 */
function bytesOf(changes: readonly Change[]): number {
  let bytes = 0;
  for (const { puts, deletes } of changes) {
    bytes += (puts.length + deletes.length) * pageBytes;
    for (const { key, value } of puts) bytes += 2 * (key.byteLength + value.byteLength);
  }
  return bytes;
}
