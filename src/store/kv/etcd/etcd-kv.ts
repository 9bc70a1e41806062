/**
 * The catalog in etcd, for deployments with several machines. Concurrent commits are sent in one etcd transaction and
 * get the same revision. Reads from the same event loop iteration are batched in the same way. Reads are linearizable,
 * revisions are etcd's own (increasing, with gaps), and changes come from its history.
 *
 * The incarnation is the cluster id. A cluster restored from a backup needs a new `--initial-cluster-token`. With the
 * old token it has the same id, and lost revisions go unnoticed.
 */

import { setImmediate as nextIteration } from 'node:timers/promises';
import { present } from '../../../base/assert.ts';
import { type CallOptions, raceAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { InFlight } from '../../../base/async/promises.ts';
import { fromUtf8, utf8 } from '../../../base/bytes.ts';
import { type Clock, systemClock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { type Random, systemRandom } from '../../../base/random.ts';
import { CommitQueue } from '../commit-queue.ts';
import { GroupedReads } from '../grouped-reads.ts';
import {
  type Change,
  type Commit,
  type CommitResult,
  commonLimits,
  type Entry,
  isLargeRead,
  type Kv,
  type KvStatus,
  type RangeQuery,
  type RangeResult,
  type Revision,
} from '../kv.ts';
import { checkChanges, checkCommit, checkKey, checkRange, checkTrim } from '../limits.ts';
import { checkNotTrimmed } from '../log-rules.ts';
import type { DatabaseMembers } from '../members.ts';
import type { Verification, VerifyOptions } from '../verification.ts';
import type { EtcdRecord, Read, WatchAnswer } from './answers.ts';
import { BoundarySecret } from './boundary-secret.ts';
import { collectChanges, compactionIn, revisionsIn, type WantedChanges } from './changes.ts';
import { commitError, EtcdClient, type VerifiedPage } from './client.ts';
import { type DamagedRecord, dropRecords, findDamagedRecords } from './damaged-records.ts';
import type { EtcdTls, EtcdUser } from './endpoint.ts';
import type { Damage } from './exclusions.ts';
import { LogSize } from './log-size.ts';
import { isFarBehind, readOldChanges } from './old-changes.ts';
import { readRange } from './read-range.ts';
import { Reserve } from './reserve.ts';
import { compactionPauseMs, readSpace, type SpaceUsage, scarceBytesIn } from './space.ts';
import type { ManagedCluster } from './survey.ts';
import {
  cutLog,
  groupResults,
  groupTransaction,
  KeySpace,
  newGroup,
  type Outcome,
  putOf,
  readRequest,
  transactionWithSharedChecks,
  unchangedSince,
} from './transaction.ts';
import { Windows } from './windows.ts';

export type EtcdKvOptions = {
  /** `host:port` of each member. */
  readonly endpoints: readonly string[];
  readonly managed?: ManagedCluster | undefined;
  /** Prefix of all keys of this store. Nothing else may write below it. */
  readonly prefix: Uint8Array;
  readonly tls?: EtcdTls | undefined;
  /** The credentials, if etcd requires a login. */
  readonly user?: EtcdUser | undefined;
  readonly callTimeoutMs?: number;
  readonly clock?: Clock;
  readonly random?: Random;
  /** Tests use small windows. All clients of a store must use the same number. */
  readonly keysPerWindow?: number;
};

/** First and newest revision of this store (0 before the first commit), and the revision to which it was trimmed. */
type LogBounds = {
  readonly first: Revision;
  readonly newest: Revision;
  readonly trimmedTo: Revision;
  readonly cluster: string;
};

const defaultCallTimeoutMs = 5_000;
const maxReadsPerCall = 100;
const following = { pageLimit: 1_000, retryMs: 100 };
/**
 * An etcd request is limited to 1.5 MiB, and keys can occur in it three times. A commit that is larger than
 * `maxBatchBytes` is sent alone.
 */
const queueLimits = {
  maxQueuedCommits: 10_000,
  maxQueuedBytes: 64 * 1024 * 1024,
  maxBatchCommits: 64,
  maxBatchBytes: 512 * 1024,
};

/** Rejects with `kv.unreachable` or `timeout` when no member answers. */
export async function openEtcdKv(options: EtcdKvOptions): Promise<EtcdKv> {
  const kv = new EtcdKv(options);
  try {
    await firstAnswer(kv, options.endpoints.length);
    return kv;
  } catch (error) {
    await kv.close();
    throw error;
  }
}

/** Asks for the status until an endpoint answers. Every failed attempt switches the client to its next endpoint. */
async function firstAnswer(kv: EtcdKv, attempts: number): Promise<KvStatus> {
  try {
    return await kv.status();
  } catch (error) {
    if (attempts <= 1 || !isCopysetError(error, 'kv.unreachable', 'timeout')) throw error;
    return firstAnswer(kv, attempts - 1);
  }
}

export class EtcdKv implements Kv {
  readonly limits = commonLimits;
  readonly #client: EtcdClient;
  readonly #space: KeySpace;
  readonly #secret: BoundarySecret;
  readonly #windows: Windows;
  readonly #logSize: LogSize;
  readonly #reserve: Reserve;
  readonly #inFlight = new InFlight();
  readonly #reads = new GroupedReads(maxReadsPerCall, (reads: readonly Read[]) => this.#client.read(reads));
  readonly #commits = this.#newQueue();
  readonly #urgentCommits = this.#newQueue();
  #compactedAtMs = Number.NEGATIVE_INFINITY;
  #isCompactionOwed = false;
  #closing: Promise<void> | undefined;

  constructor({ endpoints, managed, prefix, tls, user, keysPerWindow, random, ...timing }: EtcdKvOptions) {
    const { callTimeoutMs = defaultCallTimeoutMs, clock = systemClock } = timing;
    this.#space = new KeySpace(prefix, { ownsCluster: managed !== undefined, keysPerWindow });
    this.#reserve = new Reserve((call) => this.#readSpace(call), clock);
    this.#client = new EtcdClient({
      endpoints: [...new Set(endpoints)],
      managed,
      space: this.#space,
      tls,
      user,
      callTimeoutMs,
      clock,
    });
    this.#secret = new BoundarySecret(this.#client, random ?? systemRandom);
    this.#windows = new Windows(this.#space, clock, async (read) => (await this.#secret.readWith([read]))[0]);
    this.#logSize = new LogSize(this.#client);
  }

  get(key: Uint8Array, options: CallOptions = {}): Promise<Entry | undefined> {
    return this.#admit(options, async () => {
      checkKey(key, this.limits);
      const [record] = (await this.#read({ key: this.#space.inside(key) }, options)).records;
      return record && this.#space.entryOf(record);
    });
  }

  range(query: RangeQuery, options: CallOptions = {}): Promise<RangeResult> {
    return this.#admit(options, async () => {
      checkRange(query);
      const { from, to, limit } = query;
      const rangeEnd = to === undefined ? this.#space.end : this.#space.inside(to);
      const isAlone = query.isUrgent === true || isLargeRead(query);
      const read = (window: Read) => this.#read(window, options, isAlone);
      const source = { space: this.#space, windows: this.#windows, read, isUrgent: query.isUrgent === true };
      const page = await readRange(source, { key: this.#space.inside(from), rangeEnd }, limit, options);
      const { doubtedTo, restarts } = this.#client;
      return { ...page, ...(doubtedTo > 0 && { doubtedTo }), ...(restarts > 0 && { restarts }) };
    });
  }

  commit(commit: Commit, options: CallOptions = {}): Promise<CommitResult> {
    return this.#admit(options, async () => {
      checkCommit(commit, this.limits);
      await this.#reserve.admit(commit, options);
      if (this.#space.secret === undefined) await this.#secret.establish();
      if (this.#client.isDisputed) await this.#refuseDisputed(commit, options);
      const result = await (commit.isUrgent === true ? this.#urgentCommits : this.#commits).submit(commit, options);
      if (result.committed) this.#windows.noteCommit(commit);
      return result;
    });
  }

  changes(after: Revision, limit: number, options: CallOptions = {}): Promise<readonly Change[]> {
    return this.#admit(options, async () => {
      checkChanges(after, limit);
      const logBounds = await this.#logBounds(options);
      checkNotTrimmed(after, logBounds);
      if (after >= logBounds.newest) return [];
      // Revisions before `logBounds.first` belong to other users of the cluster.
      const start = Math.max(after, logBounds.first - 1);
      const changes = await this.#collect({ after: start, upTo: logBounds.newest, limit }, options);
      await this.#refuseCompacted(start, options);
      // The member may have been excluded during the watch.
      checkNotTrimmed(after, { trimmedTo: this.#client.doubtedTo });
      return changes;
    });
  }

  /**
   * Passes each revision after `after` to `onChange` as soon as it is committed, even one that has changed no entry.
   * `changes` is too slow for that, because etcd serves a new watch only every 100 ms. It outlasts a restart of etcd,
   * and ends only by rejecting, as with `kv.compacted`.
   */
  async follow(after: Revision, onChange: (change: Change) => Promise<void>, options: CallOptions): Promise<never> {
    let last = after;
    const pass = async (changes: Iterable<Change> | AsyncIterable<Change>) => {
      for await (const change of changes) {
        await onChange(change);
        last = change.revision;
      }
    };
    const consume = (responses: AsyncIterable<WatchAnswer>) =>
      pass(revisionsIn(responses, this.#client.options)).catch((error: unknown) => this.#blame(error, last, options));
    for (; ; await this.#client.options.clock.sleep(following.retryMs, options)) {
      try {
        // This checks the bounds of the log, and gets through a backlog that is too large for a watch.
        await pass(await this.changes(last, following.pageLimit, options));
        await this.#client.history(this.#watchAfter(last), consume, options);
      } catch (error) {
        if (!isCopysetError(error, 'kv.unreachable', 'timeout', 'request.too_large')) throw error;
      }
    }
  }

  /**
   * Trims the change log. This compacts the history of the whole cluster, including that of other users, because etcd
   * has no other way to free space. In a large catalog, the compaction may be left to a later call.
   */
  trim(upTo: Revision, options: CallOptions = {}): Promise<void> {
    return this.#admit(options, async () => {
      const { newest, trimmedTo } = await this.#logBounds(options);
      checkTrim(upTo, newest);
      if (upTo > trimmedTo) {
        this.#isCompactionOwed = true;
        await this.#raiseTrimmedTo(upTo, options);
      }
      const nowMs = this.#client.options.clock.monotonicMs();
      if (!this.#isCompactionOwed || nowMs - this.#compactedAtMs < compactionPauseMs(this.#reserve.usage)) return;
      await this.#compact(Math.max(upTo, trimmedTo), options);
      this.#compactedAtMs = nowMs;
      this.#isCompactionOwed = false;
    });
  }

  status(options: CallOptions = {}): Promise<KvStatus> {
    return this.#admit(options, async () => {
      const { first, newest, trimmedTo, cluster } = await this.#boundsOfOneSource(options);
      const compacted = newest === 0 ? 0 : await this.#compactedTo(Math.max(first - 1, trimmedTo), options);
      const status = { revision: newest, trimmedTo: Math.max(trimmedTo, compacted), incarnation: cluster };
      const logBytes = await this.#logSize.estimate(Math.max(first - 1, status.trimmedTo), newest);
      return logBytes === undefined ? status : { ...status, logBytes };
    });
  }

  verify(options: VerifyOptions = {}): Promise<Verification> {
    return this.#admit(options, () => this.#client.verify(options));
  }

  confirmReads(since: Revision, options: CallOptions = {}): Promise<void> {
    return this.#admit(options, () => this.#client.confirmReads(since, options));
  }

  /** Returns the suspected and outvoted members by their hexadecimal ids, with one read. Some may have been removed. */
  damagedMembers(options: CallOptions = {}): Promise<ReadonlyMap<string, Damage>> {
    return this.#admit(options, () => this.#client.damagedMembers(options));
  }

  /** Reads all records. Rejects with `precondition_failed` if `dropRecords` is not the remedy. */
  damagedRecords(options: CallOptions = {}): Promise<DamagedRecord[]> {
    return this.#admit(options, () => findDamagedRecords(this.#client, options));
  }

  dropRecords(records: readonly DamagedRecord[], options: CallOptions = {}): Promise<void> {
    return this.#admit(options, () => dropRecords(this.#client, records, options));
  }

  scarceBytes(): number | undefined {
    return scarceBytesIn(this.#reserve.usage);
  }

  /** Returns the space usage of the fullest etcd member, or undefined if no member reports its usage. */
  space(options: CallOptions = {}): Promise<SpaceUsage | undefined> {
    return this.#admit(options, async () => {
      const usage = await this.#readSpace(options);
      this.#reserve.observe(usage);
      return usage && this.#client.options.managed ? { ...usage, isManaged: true } : usage;
    });
  }

  members(options: CallOptions = {}): Promise<DatabaseMembers> {
    return this.#admit(options, () => this.#client.members());
  }

  /** Returns the sorted client addresses of the voting members, as one of them knows them. */
  voters(options: CallOptions = {}): Promise<string[]> {
    return this.#admit(options, () => this.#client.voters(options));
  }

  close(): Promise<void> {
    this.#closing ??= this.#finish();
    return this.#closing;
  }

  #newQueue(): CommitQueue {
    return new CommitQueue({
      limits: queueLimits,
      run: (commits) => this.#commitAll(commits),
      newBatch: () => newGroup(this.#space),
      gather: () => nextIteration(),
    });
  }

  async #finish(): Promise<void> {
    this.#reserve.stop();
    await this.#client.stopComparing();
    await this.#inFlight.settled();
    await Promise.all([this.#commits.idle(), this.#urgentCommits.idle()]);
    this.#client.close();
  }

  async #admit<T>({ signal }: CallOptions, work: () => Promise<T>): Promise<T> {
    throwIfAborted(signal);
    if (this.#closing !== undefined) throw new CopysetError('closed', 'the store was closed');
    return raceAbort(this.#inFlight.track(work()), signal);
  }

  #readSpace(options: CallOptions): Promise<SpaceUsage | undefined> {
    return readSpace({ ...this.#client.options, endpoints: this.#client.endpoints }, options);
  }

  /** A read at a past revision travels alone, because a compaction would make its whole group fail. */
  async #read(read: Read, options: CallOptions, isAlone = false): Promise<VerifiedPage> {
    if (!isAlone && read.revision === undefined) return intact(await this.#reads.read(read, options));
    return intact(present((await this.#client.read([read], options))[0], 'the answer to a read'));
  }

  /** Rejects if the members differ in what the commit expects, because only some of them would then apply it. */
  async #refuseDisputed({ expect = [] }: Commit, options: CallOptions): Promise<void> {
    await Promise.all(expect.map((expectation) => this.#read(readRequest(expectation, this.#space), options)));
  }

  /** No write is sent twice, because the other members may have applied what a damaged one has refused. */
  async #commitAll(commits: readonly Commit[]): Promise<readonly Outcome[]> {
    try {
      const short = transactionWithSharedChecks(commits, this.#space);
      if (short === undefined) return await this.#send(commits);
      const results = await this.#client.commit(short.transaction, short.resultsOf);
      if (results.some(isCommitted)) return results;
      // The expectations alone show which of them is the first to fail.
      const checks = await this.#send(commits.map(({ expect = [] }) => ({ expect })));
      return checks.map((check, at) => (isCommitted(check) ? (results[at] as Outcome) : check));
    } catch (error) {
      throw commitError(error);
    }
  }

  #send(commits: readonly Commit[]): Promise<Outcome[]> {
    const space = this.#space;
    return this.#client.commit(groupTransaction(commits, space), (answer) => groupResults(commits, answer, space));
  }

  async #logBounds(options: CallOptions): Promise<LogBounds> {
    const reads = [this.#space.head, this.#space.trimmed, this.#space.marks].map((key) => ({ key }));
    let results = await this.#client.read(reads, options);
    if (results.some((result) => result instanceof CopysetError)) {
      // No member knows the bounds of the log. A new log needs none of the damaged values.
      await this.#client.write({ success: cutLog(this.#space) }, options);
      results = await this.#client.read(reads, options);
    }
    const pages = results.map(intact);
    const [head, trimmed, cut] = pages.map(({ records }) => records[0]);
    return {
      first: head?.created ?? 0,
      newest: head?.revision ?? 0,
      trimmedTo: Math.max(trimmedToOf(trimmed), cut?.revision ?? 0),
      cluster: pages[0]?.cluster ?? '',
    };
  }

  /**
   * Makes a new revision if this client has changed members during the newest one. In an idle store, `confirmReads`
   * would otherwise keep asking for a member that served only before the caller's reads.
   */
  async #boundsOfOneSource(options: CallOptions): Promise<LogBounds> {
    const bounds = await this.#logBounds(options);
    if (bounds.newest === 0 || this.#client.sources.since(bounds.newest).length <= 1) return bounds;
    await this.#client.write({ success: [putOf(this.#space.head)] }, options).catch(throwIfBug);
    return this.#logBounds(options);
  }

  /** After damage, the log is cut, so that no reader stays in front of a damaged change for ever. */
  async #collect(wanted: WantedChanges, options: CallOptions): Promise<Change[]> {
    const { after } = wanted;
    const space = this.#space;
    const collect = (responses: AsyncIterable<WatchAnswer>) =>
      collectChanges(responses, this.#client.options, wanted).catch((error: unknown) =>
        this.#blame(error, after, options),
      );
    try {
      if (await isFarBehind(this.#client, wanted)) return await readOldChanges(this.#client, wanted, options);
      return await this.#client.history(this.#watchAfter(after), collect, options).catch((error: unknown) => {
        if (!isCopysetError(error, 'request.too_large')) throw error;
        return readOldChanges(this.#client, wanted, options);
      });
    } catch (error) {
      if (!isCopysetError(error, 'catalog.damaged')) throw error;
      checkNotTrimmed(after, await this.#logBounds(options));
      await this.#client.write({ success: cutLog(space) }, options);
      throw error;
    }
  }

  #watchAfter(after: Revision) {
    return { key: this.#space.head, rangeEnd: this.#space.end, startRevision: BigInt(after + 1) };
  }

  /** Rethrows the error of a watch. A compaction removes events too, and must not make the member a suspect. */
  async #blame(error: unknown, after: Revision, options: CallOptions): Promise<never> {
    if (isCopysetError(error, 'catalog.damaged')) await this.#refuseCompacted(after, options);
    throw error;
  }

  /**
   * Rejects if changes after `after` were compacted. etcd accepts a watch that starts exactly at the compacted
   * revision, although the deletes of that revision are missing. A read at the preceding revision detects this case.
   * Call this after the watch, so that a compaction during the watch is detected too.
   */
  async #refuseCompacted(after: Revision, options: CallOptions): Promise<void> {
    await this.#client.read(
      [{ key: this.#space.head, revision: BigInt(Math.max(after, 1)), countOnly: true }],
      options,
    );
  }

  /** Returns the revision to which the cluster was compacted, or 0 if all changes after `floor` are available. */
  async #compactedTo(floor: Revision, options: CallOptions): Promise<Revision> {
    try {
      await this.#refuseCompacted(floor, options);
      return 0;
    } catch (error) {
      if (!isCopysetError(error, 'kv.compacted')) throw error;
    }
    return this.#client.history({ key: this.#space.head, startRevision: 1n }, compactionIn, options);
  }

  async #raiseTrimmedTo(upTo: Revision, options: CallOptions): Promise<void> {
    const key = this.#space.trimmed;
    const [stored] = (await this.#client.read([{ key }], options)).flatMap((page) => intact(page).records);
    if (trimmedToOf(stored) >= upTo) return;
    const raise = { compare: [unchangedSince(key, stored?.revision ?? 0)], success: [putOf(key, utf8(String(upTo)))] };
    try {
      if (!(await this.#client.write(raise, options))) await this.#raiseTrimmedTo(upTo, options);
    } catch (error) {
      // At the quota, the compaction must still happen. Readers detect it as they do one by another program.
      if (!isCopysetError(error, 'disk.full')) throw error;
    }
  }

  async #compact(upTo: Revision, options: CallOptions): Promise<void> {
    try {
      await this.#client.compact(upTo, options);
    } catch (error) {
      if (isCopysetError(error, 'access.denied')) {
        const message = 'etcd will fill up, because its user may not compact it. Give that user the role root';
        throw new CopysetError('access.denied', message, { cause: error });
      }
      if (!isCopysetError(error, 'kv.compacted')) throw error; // This means that etcd was already compacted further.
    }
  }
}

function trimmedToOf(record: EtcdRecord | undefined): Revision {
  return record === undefined ? 0 : Number(fromUtf8(record.value));
}

function intact(result: VerifiedPage | CopysetError): VerifiedPage {
  if (result instanceof CopysetError) throw result;
  return result;
}

function isCommitted(outcome: Outcome): boolean {
  return !(outcome instanceof CopysetError) && outcome.committed;
}
