/**
 * Replicas cannot follow the catalog's own change log. It contains all records of the site, a rebuild or a migration
 * loses it, and a reader that is down for a week would block the compaction of etcd. So the writer copies the changes
 * of each replicated bucket into a log of ordinary records:
 *
 * 1. It reads the clock, and then the catalog's revision.
 * 2. It reads the change log from its cursor up to that revision.
 * 3. It appends one batch for each bucket that has a log, and moves its cursor in the same commit. If that takes
 *    several commits, some logs get ahead of the cursor, and their heads say how far they are.
 *
 * The logs then cover everything that was committed before the time of step 1; watermarks rely on that. Every node may
 * run the writer, because its commits expect the cursor. If the changes after the cursor are lost, the writer starts a
 * new generation, in which all logs begin again and all replicas scan.
 */

import { assert, present } from '../../../../base/assert.ts';
import { type CallOptions, raceAbort } from '../../../../base/async/abort.ts';
import { mapBounded } from '../../../../base/async/promises.ts';
import { equalBytes } from '../../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../../base/errors.ts';
import type { Log } from '../../../../base/observe/log.ts';
import type { Random } from '../../../../base/random.ts';
import { KiB } from '../../../../base/units.ts';
import { type BucketId, newId } from '../../../../contracts/storage/ids.ts';
import { logCursorKey } from '../../../../store/catalog/positions.ts';
import {
  type LogCursor,
  type LogHead,
  logBatchCodec,
  logBatchKey,
  logCursorCodec,
  logHeadCodec,
  logHeadKey,
} from '../../../../store/catalog/records/bucket-log.ts';
import type { LogPosition } from '../../../../store/catalog/records/bucket-sites.ts';
import { absent, asRead, maxAttempts, readRecord, type Stored, unchanged } from '../../../../store/catalog/stored.ts';
import type { Commit, Kv, Put, Revision } from '../../../../store/kv/kv.ts';
import { assertCursorAdvances, encodeHead } from './invariants.ts';
import { type LoggedPut, loggedPuts, toBucketChange } from './logged-puts.ts';
import { grownBetween, withAppends } from './recent-appends.ts';

/** The logs contain everything that was committed before `atMs`, and everything up to `revision`. */
export type Coverage = { readonly atMs: number; readonly revision: Revision; readonly generation: string };

export type LogWriterOptions = {
  readonly kv: Kv;
  readonly random: Random;
  readonly log: Log;
  readonly wallMs: () => number;
  /**
   * The signal aborts when the process stops. A run serves many callers, so it must not use the signal of one of them.
   */
  readonly signal: AbortSignal;
};

const revisionsPerPage = 200;
const headsAtOnce = 256;
/** One commit holds at most this many buckets and bytes. A single larger change is committed alone. */
const maxBucketsPerCommit = 24;
const maxBytesPerCommit = 256 * KiB;
/** The key and the header of a batch take about this much. */
const bytesPerBatch = 80;
/** While no logged bucket changes, the cursor is still stored now and then, so that the change log can be trimmed. */
const maxUnstoredRevisions = 1_000;
const maxUnstoredMs = 60_000;

/** An append replaces the heads that it has changed. */
type Heads = Map<BucketId, Stored<LogHead>>;

export class LogWriter {
  readonly #options: LogWriterOptions;
  /**
   * What the last complete run has covered. It can be ahead of the stored cursor, if the changes in between belong to
   * no log. It is forgotten when another node moves the cursor.
   */
  #last: (Coverage & { readonly incarnation: string }) | undefined;
  /** The stored cursor as this process last read or wrote it. */
  #seenCursor: Uint8Array | undefined;
  /** When this process first saw that cursor. The time in the cursor may be from another node's wrong clock. */
  #seenAtMs = 0;
  #running: Promise<unknown> = Promise.resolve();
  /** The run that has not begun yet. Callers share only this run, because a run in progress may miss their commits. */
  #next: Promise<Coverage | undefined> | undefined;
  readonly #listeners = new Map<() => void, BucketId>();
  #onNextListener: (() => void) | undefined;

  constructor(options: LogWriterOptions) {
    this.#options = options;
  }

  /** Logs everything that was committed before the call. Resolves with undefined if the site has no bucket logs. */
  catchUp({ signal }: CallOptions = {}): Promise<Coverage | undefined> {
    if (this.#next === undefined) {
      this.#next = this.#running.then(() => {
        this.#next = undefined;
        return this.#run({ signal: this.#options.signal });
      });
      this.#running = this.#next.catch(() => undefined);
    }
    return raceAbort(this.#next, signal);
  }

  /**
   * Works like `catchUp`, and then returns the head of the bucket's log. If the bucket has no log in this generation,
   * the call creates an empty log, in which no earlier position is valid.
   */
  async open(bucket: BucketId, options: CallOptions = {}): Promise<{ coverage: Coverage; head: Stored<LogHead> }> {
    const { kv } = this.#options;
    for (let tries = 0; tries < maxAttempts; tries++) {
      const coverage = await this.catchUp(options);
      const head = await readRecord(kv, logHeadCodec, logHeadKey(bucket), options);
      if (coverage !== undefined && head?.record.generation === coverage.generation) return { coverage, head };
      await kv.commit({ ...(await this.#planOpening(bucket, head, options)), isEssential: true }, options);
    }
    throw new CopysetError('conflict', `${maxAttempts} attempts to open a bucket log conflicted with other changes`);
  }

  /**
   * Returns the head of an empty log that begins at `start`. The caller must commit it while the bucket cannot change.
   */
  async planStart(bucket: BucketId, start: LogPosition, options: CallOptions): Promise<Put> {
    const { kv } = this.#options;
    const { generation } = (await this.open(bucket, options)).coverage;
    const { revision: afterRevision } = await kv.status(options);
    return { key: logHeadKey(bucket), value: encodeHead({ generation, start, end: start, afterRevision }) };
  }

  /** Calls `listener` whenever the bucket's log may have grown, until the result is disposed. */
  listen(bucket: BucketId, listener: () => void): Disposable {
    this.#listeners.set(listener, bucket);
    this.#onNextListener?.();
    this.#onNextListener = undefined;
    return { [Symbol.dispose]: () => void this.#listeners.delete(listener) };
  }

  /** Calls `act` once, at the next call of `listen`. It replaces an earlier function. */
  onNextListener(act: () => void): void {
    this.#onNextListener = act;
  }

  get hasListeners(): boolean {
    return this.#listeners.size > 0;
  }

  /** Resolves when the runs that were requested so far have ended. */
  async settled(): Promise<void> {
    await this.#running;
  }

  /** Plans the next step towards an open log: first the cursor, and then the head. */
  async #planOpening(bucket: BucketId, head: Stored<LogHead> | undefined, options: CallOptions): Promise<Commit> {
    const { kv, random, wallMs } = this.#options;
    const cursor = await readRecord(kv, logCursorCodec, logCursorKey, options);
    const coveredMs = Math.floor(wallMs());
    const { revision } = await kv.status(options);
    if (cursor === undefined) {
      const value = logCursorCodec.encode({ revision, logged: 0, generation: newId(random), coveredMs });
      return { expect: [absent(logCursorKey)], put: [{ key: logCursorKey, value }] };
    }
    const { generation } = cursor.record;
    if (head?.record.generation === generation) return {};
    const end = head?.record.end ?? { sequence: 0, changes: 0, removals: 0, bytes: 0, recordBytes: 0 };
    const start = { ...end, sequence: end.sequence + 1, nonce: newId<string>(random) };
    const key = logHeadKey(bucket);
    const value = encodeHead({ generation, start, end: start, afterRevision: revision });
    return { expect: [unchanged(cursor), asRead(key, head)], put: [{ key, value }] };
  }

  async #run(options: CallOptions): Promise<Coverage | undefined> {
    const { kv, wallMs } = this.#options;
    const atMs = Math.floor(wallMs());
    const { revision, incarnation } = await kv.status(options);
    for (;;) {
      const stored = await readRecord(kv, logCursorCodec, logCursorKey, options);
      if (stored === undefined) return undefined;
      if (this.#seenCursor === undefined || !equalBytes(this.#seenCursor, stored.value)) {
        // Another node has moved the cursor. Continue from its cursor, not from `#last`.
        this.#last = undefined;
        this.#seenAtMs = atMs;
        this.#notify(grownBetween(this.#seenCursor && logCursorCodec.decode(this.#seenCursor), stored.record));
      }
      this.#seenCursor = stored.value;
      const coverage = { atMs, revision, generation: stored.record.generation };
      try {
        if (!(await this.#logUpTo(stored, this.#skipAhead(stored.record, incarnation), coverage, options))) continue;
      } catch (error) {
        // A version of nearly the maximum size does not fit into a batch, but a scan can transfer it.
        if (!isCopysetError(error, 'kv.compacted', 'disk.full', 'request.too_large')) throw error;
        await this.#abandon(stored, error, options);
        continue;
      }
      this.#last = { ...coverage, incarnation };
      return coverage;
    }
  }

  /** Returns the cursor moved past the revisions that the last run has read, and in which it found nothing to log. */
  #skipAhead(cursor: LogCursor, incarnation: string): LogCursor {
    const last = this.#last;
    if (last?.incarnation !== incarnation || last.revision < cursor.revision) return cursor;
    const logged = last.revision === cursor.revision ? cursor.logged : 0;
    return { ...cursor, revision: last.revision, logged, coveredMs: last.atMs };
  }

  /** Logs at most one page of changes. Resolves with true if the logs then cover `goal`. */
  async #logUpTo(stored: Stored<LogCursor>, from: LogCursor, goal: Coverage, options: CallOptions): Promise<boolean> {
    let read = from;
    while (read.revision < goal.revision) {
      const changes = await this.#options.kv.changes(read.revision, revisionsPerPage, options);
      const puts = changes.flatMap(loggedPuts).slice(read.logged);
      const heads = await this.#readHeads(puts, read.generation, options);
      const logged = puts.filter(
        ({ bucket, revision }) => revision > (heads.get(bucket)?.record.afterRevision ?? revision),
      );
      read = { ...read, revision: changes.at(-1)?.revision ?? goal.revision, logged: 0 };
      if (logged.length === 0) continue;
      const isDone = read.revision >= goal.revision;
      const cursor = { ...read, coveredMs: isDone ? goal.atMs : read.coveredMs };
      const page = { cursor, puts: logged, heads, sinceMs: from.coveredMs };
      return (await this.#appendPage(stored, page, options)) && isDone;
    }
    const unstored = read.revision - stored.record.revision;
    const isOverdue = unstored !== 0 && Math.abs(goal.atMs - this.#seenAtMs) >= maxUnstoredMs;
    if (unstored < maxUnstoredRevisions && !isOverdue) return true;
    const cursor = { ...read, coveredMs: goal.atMs };
    return this.#appendPage(stored, { cursor, puts: [], heads: new Map(), sinceMs: from.coveredMs }, options);
  }

  /** Appends the puts in as few commits as possible. Resolves with false if another commit has come between them. */
  async #appendPage(first: Stored<LogCursor>, page: Append, options: CallOptions): Promise<boolean> {
    let left = page.puts;
    for (let stored: Stored<LogCursor> | undefined = first; stored !== undefined;) {
      const whole = wholeBucketsThatFit(left);
      const taken = new Set(whole.length > 0 ? whole : left.slice(0, countThatFit(left)));
      left = left.filter((put) => !taken.has(put));
      const [next] = left;
      const stop = next && { revision: next.revision - 1, logged: next.index, coveredMs: page.sinceMs };
      const cursor: LogCursor = { ...page.cursor, recent: stored.record.recent, ...stop };
      const isAhead = whole.length > 0 && next !== undefined;
      stored = await this.#append(stored, { ...page, cursor, puts: [...taken], isAhead }, options);
      if (next === undefined) return stored !== undefined;
    }
    return false;
  }

  /**
   * Reads the heads of the logs to which the puts belong. Call this after reading the puts, so that a log which was
   * opened before one of them was committed is always found.
   */
  async #readHeads(puts: readonly LoggedPut[], generation: string, options: CallOptions): Promise<Heads> {
    const buckets = [...new Set(puts.map((put) => put.bucket))];
    const heads = await mapBounded(buckets, headsAtOnce, async (bucket) => {
      const head = await readRecord(this.#options.kv, logHeadCodec, logHeadKey(bucket), options);
      return head?.record.generation === generation ? [[bucket, head] as const] : [];
    });
    return new Map(heads.flat());
  }

  /** Makes one commit. Resolves with the new cursor, or with undefined if the cursor or a head has changed. */
  async #append(
    stored: Stored<LogCursor>,
    { cursor, puts, heads, sinceMs, isAhead }: Append & Pick<BatchOptions, 'isAhead'>,
    options: CallOptions,
  ): Promise<Stored<LogCursor> | undefined> {
    const { kv, random, wallMs } = this.#options;
    const byBucket = Map.groupBy(puts, ({ bucket }) => bucket);
    const changed = [...heads].filter(([bucket]) => byBucket.has(bucket));
    assertCursorAdvances(stored.record, cursor);
    assert(
      changed.every(([, head]) => head.record.generation === cursor.generation),
      'batches are appended only to logs of the current generation',
    );
    const record = withAppends(cursor, [...byBucket.keys()]);
    const value = logCursorCodec.encode(record);
    const planned = changed.map(([bucket, head]) =>
      planBatch(bucket, head.record, byBucket.get(bucket) ?? [], { sinceMs, isAhead, nonce: newId(random) }),
    );
    const batches = planned.flatMap(({ batch, head }) => [batch, { key: head.key, value: head.value }]);
    const expect = [unchanged(stored), ...changed.map(([, head]) => unchanged(head))];
    const put = [{ key: logCursorKey, value }, ...batches];
    if (!(await kv.commit({ expect, put, isEssential: puts.length === 0 }, options)).committed) return undefined;
    for (const { bucket, head } of planned) heads.set(bucket, head);
    this.#seenCursor = value;
    this.#seenAtMs = wallMs();
    this.#notify((bucket) => byBucket.has(bucket));
    return { key: logCursorKey, value, record };
  }

  /** Removes the cursor. A full catalog can then trim its change log, and the next `open` starts a new generation. */
  async #abandon(cursor: Stored<LogCursor>, error: CopysetError, options: CallOptions): Promise<void> {
    const { kv, log } = this.#options;
    const result = await kv.commit({ expect: [unchanged(cursor)], delete: [cursor.key], isEssential: true }, options);
    if (result.committed) log.warn('The bucket logs cannot be continued, so all replicas will scan.', { error });
    this.#notify(() => true);
  }

  #notify(hasChanged: (bucket: BucketId) => boolean): void {
    for (const [listener, bucket] of this.#listeners) if (hasChanged(bucket)) listener();
  }
}

type Append = {
  readonly cursor: LogCursor;
  readonly puts: readonly LoggedPut[];
  readonly heads: Heads;
  readonly sinceMs: number;
};

/**
 * Returns all puts of as many buckets as fit into one commit. In the order of their revisions, writes that are spread
 * over many buckets would each need a batch, and the writer could not keep up with the clients.
 */
function wholeBucketsThatFit(puts: readonly LoggedPut[]): LoggedPut[] {
  const taken: LoggedPut[][] = [];
  let remainingBytes = maxBytesPerCommit;
  for (const own of Map.groupBy(puts, ({ bucket }) => bucket).values()) {
    const bytes = own.reduce((sum, { bytes }) => sum + bytes, 0);
    if (bytes > remainingBytes) continue;
    remainingBytes -= bytes;
    if (taken.push(own) === maxBucketsPerCommit) break;
  }
  return taken.flat();
}

/** Returns how many of the first puts fit into one commit. */
function countThatFit(puts: readonly LoggedPut[]): number {
  const buckets = new Set<BucketId>();
  let bytes = 0;
  const beyond = puts.findIndex((put) => {
    bytes += put.bytes;
    return buckets.add(put.bucket).size > maxBucketsPerCommit || bytes > maxBytesPerCommit;
  });
  return beyond < 0 ? puts.length : Math.max(1, beyond);
}

/** `isAhead` says that the cursor may stay before the puts. They must include all of their last revision. */
type BatchOptions = { readonly sinceMs: number; readonly nonce: string; readonly isAhead: boolean };

/** Returns the records of the next batch and of the new head. */
function planBatch(bucket: BucketId, head: LogHead, puts: readonly LoggedPut[], options: BatchOptions) {
  const { sinceMs, nonce, isAhead } = options;
  assert(puts.length > 0, 'a batch has at least one change');
  const changes = puts.map(toBucketChange);
  const end = {
    sequence: head.end.sequence + 1,
    nonce,
    changes: head.end.changes + changes.length,
    removals: head.end.removals + changes.filter(({ removed }) => removed !== undefined).length,
    // A version whose attributes have changed was logged before, and its data does not cross the link again.
    bytes: changes.reduce(
      (sum, { version }) => sum + (version?.changeCount ? 0 : (version?.bytes ?? 0)),
      head.end.bytes,
    ),
    recordBytes: puts.reduce((sum, { bytes }) => sum + bytes, head.end.recordBytes + bytesPerBatch),
  };
  const sinceRevision = (puts[0]?.revision ?? 1) - 1;
  const afterRevision = isAhead ? present(puts.at(-1), 'the last change').revision : head.afterRevision;
  const record = { ...head, end, afterRevision };
  const value = logBatchCodec.encode({ end, sinceMs, sinceRevision, changes });
  return {
    bucket,
    batch: { key: logBatchKey(bucket, end.sequence), value },
    head: { key: logHeadKey(bucket), value: encodeHead(record), record },
  };
}
