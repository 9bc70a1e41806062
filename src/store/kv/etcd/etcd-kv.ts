/**
 * The catalog in etcd, for deployments with several machines. Concurrent commits are sent in one etcd transaction and
 * get the same revision. Reads from the same event loop iteration are batched in the same way. Reads are linearizable,
 * revisions are etcd's own (increasing, with gaps), and changes come from watches.
 *
 * The incarnation is the cluster id. A cluster restored from a backup needs a new `--initial-cluster-token`. With the
 * old token it has the same id, and lost revisions go unnoticed.
 */

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { MessageInitShape } from '@bufbuild/protobuf';
import { type CallOptions, raceAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { InFlight } from '../../../base/async/promises.ts';
import { fromUtf8, utf8 } from '../../../base/bytes.ts';
import { type Clock, systemClock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { CommitQueue } from '../commit-queue.ts';
import { GroupedReads } from '../grouped-reads.ts';
import {
  type Change,
  type Commit,
  type CommitResult,
  commonLimits,
  type Entry,
  type Kv,
  type KvStatus,
  type Put,
  type RangeQuery,
  type RangeResult,
  type Revision,
} from '../kv.ts';
import { checkChanges, checkCommit, checkKey, checkRange, checkTrim, isAcceptedWhenFull } from '../limits.ts';
import { checkNotTrimmed } from '../log-rules.ts';
import type { DatabaseMembers } from '../members.ts';
import type { Verification, VerifyOptions } from '../verification.ts';
import { commitError, EtcdClient } from './client.ts';
import type { EtcdTls, EtcdUser } from './endpoint.ts';
import { type Event, Event_EventType, type KeyValue } from './generated/kv_pb.js';
import type { RangeRequestSchema, WatchResponse } from './generated/rpc_pb.js';
import { readSpace, type SpaceUsage } from './space.ts';
import type { ManagedCluster } from './survey.ts';
import {
  groupResults,
  groupTransaction,
  KeySpace,
  newGroup,
  operation,
  transactionWithSharedChecks,
  unchangedSince,
} from './transaction.ts';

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
};

/** First and newest revision of this store (0 before the first commit), and the revision to which it was trimmed. */
type LogBounds = {
  readonly first: Revision;
  readonly newest: Revision;
  readonly trimmedTo: Revision;
  readonly cluster: bigint;
};

type RangeRequest = MessageInitShape<typeof RangeRequestSchema>;

const defaultCallTimeoutMs = 5_000;
const maxReadsPerCall = 100;
/**
 * An etcd request is limited to 1.5 MiB, and keys can occur in it twice. A commit that is larger than `maxBatchBytes`
 * is sent alone.
 */
const queueLimits = {
  maxQueuedCommits: 10_000,
  maxQueuedBytes: 64 * 1024 * 1024,
  maxBatchCommits: 64,
  maxBatchBytes: 512 * 1024,
};
/** When etcd has reached its quota, a commit that deletes keys may still put this many bytes. */
const maxPutBytesWhenFull = 4096;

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
  readonly #inFlight = new InFlight();
  readonly #reads = new GroupedReads(maxReadsPerCall, (requests: readonly RangeRequest[]) => this.#readAll(requests));
  readonly #commits = new CommitQueue({
    limits: queueLimits,
    run: (commits) => this.#commitAll(commits),
    newBatch: newGroup,
    gather: () => nextTurn(),
  });
  #closing: Promise<void> | undefined;

  constructor({ endpoints, managed, prefix, tls, user, ...timing }: EtcdKvOptions) {
    const { callTimeoutMs = defaultCallTimeoutMs, clock = systemClock } = timing;
    this.#space = new KeySpace(prefix);
    const addressesKey = this.#space.addresses;
    this.#client = new EtcdClient({
      endpoints: [...new Set(endpoints)],
      managed,
      addressesKey,
      tls,
      user,
      callTimeoutMs,
      clock,
    });
  }

  get(key: Uint8Array, options: CallOptions = {}): Promise<Entry | undefined> {
    return this.#admit(options, async () => {
      checkKey(key, this.limits);
      const { entries } = await this.#reads.read({ key: this.#space.inside(key) }, options);
      return entries[0];
    });
  }

  range(query: RangeQuery, options: CallOptions = {}): Promise<RangeResult> {
    return this.#admit(options, async () => {
      checkRange(query);
      const { from, to, limit } = query;
      return await this.#reads.read(
        {
          key: this.#space.inside(from),
          rangeEnd: to === undefined ? this.#space.end : this.#space.inside(to),
          limit: BigInt(limit),
        },
        options,
      );
    });
  }

  commit(commit: Commit, options: CallOptions = {}): Promise<CommitResult> {
    return this.#admit(options, async () => {
      checkCommit(commit, this.limits);
      return this.#commits.submit(commit, options);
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
      const changes = await this.#collect(start, { upTo: logBounds.newest, limit }, options);
      await this.#refuseCompacted(start, options);
      return changes;
    });
  }

  /**
   * Trims the change log. This compacts the history of the whole cluster, including that of other users, because etcd
   * has no other way to free space.
   */
  trim(upTo: Revision, options: CallOptions = {}): Promise<void> {
    return this.#admit(options, async () => {
      const { newest, trimmedTo } = await this.#logBounds(options);
      checkTrim(upTo, newest);
      if (upTo <= trimmedTo) return;
      await this.#raiseTrimmedTo(upTo, options);
      await this.#compact(upTo, options);
    });
  }

  status(options: CallOptions = {}): Promise<KvStatus> {
    return this.#admit(options, async () => {
      const { first, newest, trimmedTo, cluster } = await this.#logBounds(options);
      const compacted = newest === 0 ? 0 : await this.#compactedTo(Math.max(first - 1, trimmedTo), options);
      return { revision: newest, trimmedTo: Math.max(trimmedTo, compacted), incarnation: cluster.toString(16) };
    });
  }

  async verify(options: VerifyOptions = {}): Promise<Verification> {
    const { revision } = await this.status(options);
    return { revision, records: 0, problems: [], members: [] };
  }

  async confirmReads(_since: Revision, options: CallOptions = {}): Promise<void> {
    await this.verify(options);
  }

  /** Returns the space usage of the fullest etcd member, or undefined if no member reports its usage. */
  space(options: CallOptions = {}): Promise<SpaceUsage | undefined> {
    const { endpoints } = this.#client;
    return this.#admit(options, async () => {
      const usage = await readSpace({ ...this.#client.options, endpoints }, options);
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

  async #finish(): Promise<void> {
    await this.#inFlight.settled();
    await this.#commits.idle();
    this.#client.close();
  }

  async #admit<T>({ signal }: CallOptions, work: () => Promise<T>): Promise<T> {
    throwIfAborted(signal);
    if (this.#closing !== undefined) throw new CopysetError('closed', 'the store was closed');
    return raceAbort(this.#inFlight.track(work()), signal);
  }

  #readAll(requests: readonly RangeRequest[]): Promise<readonly RangeResult[]> {
    return this.#client.readRanges(requests, (key) => this.#space.ofEntry(key));
  }

  async #commitAll(commits: readonly Commit[]): Promise<readonly (CommitResult | CopysetError)[]> {
    try {
      return await this.#send(commits, { isFull: false });
    } catch (error) {
      if (!isCopysetError(error, 'disk.full')) throw error;
      const accepted = commits.filter((commit) => isAcceptedWhenFull(commit, maxPutBytesWhenFull));
      const results = accepted.length === 0 ? [] : await this.#send(accepted, { isFull: true });
      return commits.map((commit) => results[accepted.indexOf(commit)] ?? error);
    }
  }

  async #send(commits: readonly Commit[], group: { readonly isFull: boolean }): Promise<CommitResult[]> {
    try {
      const short = group.isFull ? undefined : transactionWithSharedChecks(commits, this.#space);
      const results = short?.resultsOf(await this.#client.txn(short.transaction));
      if (results !== undefined) return results;
      const answer = await this.#client.txn(groupTransaction(commits, this.#space, group));
      return groupResults(commits, answer, group);
    } catch (error) {
      throw commitError(error);
    }
  }

  async #logBounds(options: CallOptions): Promise<LogBounds> {
    const ranges = [this.#space.head, this.#space.trimmed].map((key) => ({
      request: { case: 'requestRange' as const, value: { key } },
    }));
    const { responses, header } = await this.#client.txn({ success: ranges }, options);
    const [head, trimmed] = responses.map(({ response }) =>
      response.case === 'responseRange' ? response.value.kvs[0] : undefined,
    );
    return {
      first: Number(head?.createRevision ?? 0n),
      newest: Number(head?.modRevision ?? 0n),
      trimmedTo: trimmedToOf(trimmed),
      cluster: header?.clusterId ?? 0n,
    };
  }

  async #collect(after: Revision, until: { upTo: Revision; limit: number }, options: CallOptions): Promise<Change[]> {
    const { head, end } = this.#space;
    const request = { key: head, rangeEnd: end, startRevision: BigInt(after + 1), fragment: true };
    return collectChanges(this.#client.history(request, options), this.#space, until);
  }

  /**
   * Rejects if changes after `after` were compacted. etcd accepts a watch that starts exactly at the compacted
   * revision, although the deletes of that revision are missing. A read at the preceding revision detects this case.
   * Call this after the watch, so that a compaction during the watch is detected too.
   */
  async #refuseCompacted(after: Revision, options: CallOptions): Promise<void> {
    await this.#client.range({ key: this.#space.head, revision: BigInt(Math.max(after, 1)), countOnly: true }, options);
  }

  /** Returns the revision to which the cluster was compacted, or 0 if all changes after `floor` are available. */
  async #compactedTo(floor: Revision, options: CallOptions): Promise<Revision> {
    try {
      await this.#refuseCompacted(floor, options);
      return 0;
    } catch (error) {
      if (!isCopysetError(error, 'kv.compacted')) throw error;
    }
    for await (const response of this.#client.history({ key: this.#space.head, startRevision: 1n }, options)) {
      if (response.compactRevision > 0n) return Number(response.compactRevision);
      checkNotCancelled(response);
    }
    return 0;
  }

  async #raiseTrimmedTo(upTo: Revision, options: CallOptions): Promise<void> {
    const key = this.#space.trimmed;
    const { kvs } = await this.#client.range({ key }, options);
    if (trimmedToOf(kvs[0]) >= upTo) return;
    const { succeeded } = await this.#client.txn(
      {
        compare: [unchangedSince(key, kvs[0]?.modRevision ?? 0n)],
        // The put is in a nested transaction, so that etcd accepts it even when the quota is reached.
        success: [operation('requestTxn', { success: [operation('requestPut', { key, value: utf8(String(upTo)) })] })],
      },
      options,
    );
    if (!succeeded) await this.#raiseTrimmedTo(upTo, options);
  }

  async #compact(upTo: Revision, options: CallOptions): Promise<void> {
    try {
      await this.#client.compact({ revision: BigInt(upTo) }, options);
    } catch (error) {
      if (!isCopysetError(error, 'kv.compacted')) throw error; // This means that etcd was already compacted further.
    }
  }
}

function trimmedToOf(kv: KeyValue | undefined): Revision {
  return kv === undefined ? 0 : Number(fromUtf8(kv.value));
}

type RevisionEvents = { revision: Revision; puts: Put[]; deletes: Uint8Array[] };

/**
 * Reads the change log from a watch on past revisions: the events of one revision are one change. Collects changes
 * until the revision `upTo` is reached or `limit` changes are complete. `upTo` must be a revision that has events.
 */
async function collectChanges(
  responses: AsyncIterable<WatchResponse>,
  space: KeySpace,
  { upTo, limit }: { readonly upTo: Revision; readonly limit: number },
): Promise<Change[]> {
  const groups: RevisionEvents[] = [];
  for await (const response of responses) {
    checkNotCancelled(response);
    for (const event of response.events) addEvent(groups, event, space);
    // In a fragmented response, the events of the last revision can continue in the next fragment.
    const whole = groups.slice(0, response.fragment ? -1 : groups.length);
    const changes = whole.filter(({ puts, deletes }) => puts.length + deletes.length > 0);
    if (changes.length >= limit || (whole.at(-1)?.revision ?? 0) >= upTo) return changes.slice(0, limit);
  }
  return [];
}

function checkNotCancelled({ canceled, compactRevision, cancelReason }: WatchResponse): void {
  if (compactRevision > 0n)
    throw new CopysetError('kv.compacted', `etcd has compacted changes before revision ${compactRevision}`);
  if (canceled) throw new CopysetError('kv.unreachable', `etcd cancelled a watch: ${cancelReason}`);
}

function addEvent(groups: RevisionEvents[], { type, kv }: Event, space: KeySpace): void {
  if (kv === undefined) return;
  const revision = Number(kv.modRevision);
  if (groups.at(-1)?.revision !== revision) groups.push({ revision, puts: [], deletes: [] });
  const key = space.outside(kv.key);
  if (key === undefined) return;
  if (type === Event_EventType.DELETE) groups.at(-1)?.deletes.push(key);
  else groups.at(-1)?.puts.push({ key, value: kv.value });
}
