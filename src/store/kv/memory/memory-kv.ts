/**
 * The reference implementation of `Kv`. Tests and simulations use it as their catalog. Its states are immutable, so
 * readers never see a partial commit.
 */

import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import { bytesOfChange, bytesOfChanges, bytesOfEntry } from '../change-codec.ts';
import { boundsOf, Draft, mapKey } from '../draft.ts';
import { evaluate, replay } from '../evaluate.ts';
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
import { ascend, find, insert, type OrderedMap } from '../ordered-map.ts';
import { firstPage } from '../pages.ts';
import { entryBatches, type KvSnapshot, type StagedBatch, type StagingKv, stagedBatch } from '../staging.ts';
import type { Verification, VerifyOptions } from '../verification.ts';

export type MemoryKvOptions = {
  /** The source of the incarnation id for a new file. */
  readonly random: Random;
  /** The simulated database file of an earlier store. By default, a new file is created. */
  readonly file?: MemoryKvFile;
  readonly limits?: KvLimits;
};

const maxWaitingWriters = 4096;

export class MemoryKv implements StagingKv {
  readonly limits: KvLimits;
  readonly isFull = false;
  readonly #file: MemoryKvFile;
  readonly #writer = new Semaphore('writes to the store', 1, maxWaitingWriters);
  #closing: Promise<void> | undefined;

  constructor({ random, file = new MemoryKvFile(newId(random)), limits = commonLimits }: MemoryKvOptions) {
    this.limits = limits;
    this.#file = file;
    file.openBy(this);
  }

  async get(key: Uint8Array, options: CallOptions = {}): Promise<Entry | undefined> {
    this.#admit(options);
    checkKey(key, this.limits);
    return find(this.#file.state.entries, mapKey(key));
  }

  async range(query: RangeQuery, options: CallOptions = {}): Promise<RangeResult> {
    this.#admit(options);
    checkRange(query);
    const { entries, revision } = this.#file.state;
    const found = [...ascend(entries, boundsOf(query.from, query.to)).take(query.limit + 1)];
    const page = firstPage(found.slice(0, query.limit), bytesOfEntry);
    return { entries: page, revision, more: found.length > page.length };
  }

  async commit(commit: Commit, options: CallOptions = {}): Promise<CommitResult> {
    this.#admit(options);
    checkCommit(commit, this.limits);
    const batch = await this.stage([commit], options);
    await batch.accept();
    return batch.results[0] as CommitResult;
  }

  async changes(after: Revision, limit: number, options: CallOptions = {}): Promise<readonly Change[]> {
    this.#admit(options);
    checkChanges(after, limit);
    checkNotTrimmed(after, this.#file.status);
    return firstPage(this.#file.changes(after, limit), bytesOfChange);
  }

  async trim(upTo: Revision, options: CallOptions = {}): Promise<void> {
    this.#admit(options);
    const { revision, trimmedTo } = this.#file.status;
    checkTrim(upTo, revision);
    if (upTo > trimmedTo) this.#file.trim(upTo);
  }

  async status(options: CallOptions = {}): Promise<KvStatus> {
    this.#admit(options);
    return this.#file.status;
  }

  get file(): MemoryKvFile {
    return this.#file;
  }

  async verify(options: VerifyOptions = {}): Promise<Verification> {
    const { revision } = await this.status(options);
    const records = ascend(this.#file.state.entries, { from: '', to: undefined }).reduce((count) => count + 1, 0);
    options.onProgress?.(records);
    return { revision, records, problems: this.#file.problems, members: [] };
  }

  async confirmReads(_since: Revision, options: CallOptions = {}): Promise<void> {
    this.#admit(options);
    const [problem] = this.#file.problems;
    if (problem !== undefined) throw new CopysetError('catalog.damaged', problem);
  }

  close(): Promise<void> {
    this.#closing ??= this.#finish();
    return this.#closing;
  }

  async stage(commits: readonly Commit[], options: CallOptions = {}): Promise<StagedBatch> {
    this.#admit(options);
    const permit = await this.#writer.acquire(1, options);
    const { entries, revision } = this.#file.state;
    const draft = new Draft(entries);
    const evaluation = evaluate(draft, commits, revision);
    return stagedBatch(evaluation, {
      accept: async () => {
        using _ = permit;
        this.#accept(draft.entries, evaluation.changes);
      },
      discard: async () => permit.release(),
    });
  }

  async apply(changes: readonly Change[], options: CallOptions = {}): Promise<void> {
    this.#admit(options);
    using _ = await this.#writer.acquire(1, options);
    const { entries, revision } = this.#file.state;
    const fresh = checkReplay(changes, revision).map(ownChange);
    const draft = new Draft(entries);
    replay(draft, fresh);
    this.#accept(draft.entries, fresh);
  }

  async snapshot(options: CallOptions = {}): Promise<KvSnapshot> {
    this.#admit(options);
    const { state, status } = this.#file;
    return { status, batches: batchesOf(state.entries) };
  }

  async restore(snapshot: KvSnapshot, options: CallOptions = {}): Promise<void> {
    this.#admit(options);
    using _ = await this.#writer.acquire(1, options);
    this.#file.clear();
    let entries: OrderedMap<Entry>;
    for await (const batch of snapshot.batches) {
      throwIfAborted(options.signal);
      for (const entry of batch.map(ownEntry)) entries = insert(entries, mapKey(entry.key), entry);
    }
    this.#refuseSuperseded();
    this.#file.restore(entries, snapshot.status);
  }

  async #finish(): Promise<void> {
    using _ = await this.#writer.acquire(); // This waits for running writes.
  }

  #accept(entries: OrderedMap<Entry>, changes: readonly Change[]): void {
    this.#refuseSuperseded();
    this.#file.accept(entries, changes);
  }

  #admit({ signal }: CallOptions): void {
    throwIfAborted(signal);
    if (this.#closing !== undefined) throw new CopysetError('closed', 'the store was closed');
    this.#refuseSuperseded();
  }

  #refuseSuperseded(): void {
    if (!this.#file.isOpenBy(this)) throw new CopysetError('closed', 'another store was opened over this file');
  }
}

function ownEntry({ key, value, revision }: Entry): Entry {
  return { key: key.slice(), value: value.slice(), revision };
}

function ownChange({ revision, puts, deletes }: Change): Change {
  return {
    revision,
    puts: puts.map(({ key, value }) => ({ key: key.slice(), value: value.slice() })),
    deletes: deletes.map((key) => key.slice()),
  };
}

async function* batchesOf(entries: OrderedMap<Entry>): AsyncGenerator<readonly Entry[]> {
  yield* entryBatches(ascend(entries, { from: '', to: undefined }));
}

/** An immutable snapshot for readers. */
export type MemoryState = { readonly entries: OrderedMap<Entry>; readonly revision: Revision };

const emptyState: MemoryState = { entries: undefined, revision: 0 };

/** A simulated power cut reverts at most this many accepted batches. Older batches count as durable. */
const volatileStates = 64;

/**
 * Stands in for the database file of a memory store, so that a simulation can crash a store and open another one on
 * what is left. As with SQLite's synchronous=NORMAL, a power cut may revert accepted batches.
 */
export class MemoryKvFile {
  /** The findings of a verification. Records in memory have no checksums, so only tests set this. */
  problems: readonly string[] = [];
  /** Accepted states, oldest first; the last one is current. */
  #states: MemoryState[] = [emptyState];
  /** The change log. Revisions have no gaps, so the change of revision r is at index r - trimmedTo - 1. */
  #log: Change[] = [];
  #logBytes = 0;
  #trimmedTo: Revision = 0;
  #incarnation: string;
  #opener: object | undefined;

  constructor(incarnation: string) {
    this.#incarnation = incarnation;
  }

  /** Makes `opener` the only writer. Earlier openers are treated as crashed processes. */
  openBy(opener: object): void {
    this.#opener = opener;
  }

  isOpenBy(opener: object): boolean {
    return this.#opener === opener;
  }

  get state(): MemoryState {
    return this.#states.at(-1) ?? emptyState;
  }

  get status(): KvStatus {
    return {
      revision: this.state.revision,
      trimmedTo: this.#trimmedTo,
      incarnation: this.#incarnation,
      logBytes: this.#logBytes,
    };
  }

  /** The revisions that can remain after a power cut, ascending; the last one is current. */
  get survivingRevisions(): Revision[] {
    return this.#states.map(({ revision }) => revision);
  }

  changes(after: Revision, limit: number): Change[] {
    const start = after - this.#trimmedTo;
    return this.#log.slice(start, start + limit);
  }

  /** Accepts one batch: `entries` is the state after it, `changes` are its commits. */
  accept(entries: OrderedMap<Entry>, changes: readonly Change[]): void {
    if (changes.length === 0) return;
    this.#states.push({ entries, revision: this.state.revision + changes.length });
    if (this.#states.length > volatileStates) this.#states.shift();
    this.#log.push(...changes);
    this.#logBytes += bytesOfChanges(changes);
  }

  trim(upTo: Revision): void {
    this.#logBytes -= bytesOfChanges(this.#log.splice(0, upTo - this.#trimmedTo));
    this.#trimmedTo = upTo;
    this.#states = this.#states.filter(({ revision }) => revision >= upTo);
  }

  /** Empties the file and resets it to revision 0. A crash during a restore leaves the file in this state. */
  clear(): void {
    this.#states = [emptyState];
    this.#log = [];
    this.#logBytes = 0;
    this.#trimmedTo = 0;
  }

  /** Replaces the content by a snapshot. The change log starts at its revision. */
  restore(entries: OrderedMap<Entry>, status: KvStatus): void {
    this.#states = [{ entries, revision: status.revision }];
    this.#log = [];
    this.#logBytes = 0;
    this.#trimmedTo = status.revision;
    this.#incarnation = status.incarnation;
  }

  /**
   * Simulates a power cut by reverting to the newest accepted state at or below `revision`. It never goes back further
   * than the oldest of the `survivingRevisions`.
   */
  rollbackTo(revision: Revision): void {
    const kept = this.#states.filter((state) => state.revision <= revision);
    this.#states = kept.length === 0 ? this.#states.slice(0, 1) : kept;
    this.#logBytes -= bytesOfChanges(this.#log.splice(this.state.revision - this.#trimmedTo));
  }

  /** Returns an independent copy, as `cp` would. This is cheap, because the immutable states need not be copied. */
  clone(): MemoryKvFile {
    const copy = new MemoryKvFile(this.#incarnation);
    copy.#states = [...this.#states];
    copy.#log = [...this.#log];
    copy.#logBytes = this.#logBytes;
    copy.#trimmedTo = this.#trimmedTo;
    return copy;
  }
}
