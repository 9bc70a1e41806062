/**
 * The catalog in PostgreSQL 15 or newer. Commits are sent in batches, with one statement per batch. Revisions have no
 * gaps. After a lost connection, the next call searches for the primary again.
 *
 * Linearizability across a failover has two requirements. The standby server must be synchronous. And the caller must
 * stop reading when it has been unable to commit for some time, as the holder of a lease does, because a primary that
 * was cut off keeps answering reads until it is stopped. Calls to a new primary wait for that time, except for
 * essential commits (failover-wait.ts). Their effects may therefore be missed by a reader of the old primary.
 */

import { setImmediate as nextTurn } from 'node:timers/promises';
import { type CallOptions, raceAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { InFlight } from '../../../base/async/promises.ts';
import { asBuffer } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { decodeChanges } from '../change-codec.ts';
import { CommitQueue } from '../commit-queue.ts';
import { mapKey } from '../draft.ts';
import { GroupedReads } from '../grouped-reads.ts';
import {
  type Change,
  type Commit,
  type CommitResult,
  commonLimits,
  type Entry,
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
import { commitBatch } from './commit-batch.ts';
import { type Names, namesIn } from './schema.ts';
import { surveyServers } from './servers.ts';
import { openSession, type Session, type SessionOptions } from './session.ts';

export type PostgresKvOptions = {
  /** `postgres://USER:PASSWORD@HOST:PORT/DATABASE`, with several `HOST:PORT` if there are standby servers. */
  readonly url: string;
  /** The schema that contains the tables. The default is `copyset`. */
  readonly schema?: string;
  readonly callTimeoutMs?: number;
  /**
   * How long calls other than essential commits wait after a failover. It must not be shorter than the lease of any
   * process that uses the database. The default is 4 s.
   */
  readonly failoverWaitMs?: number;
};

const defaultCallTimeoutMs = 5_000;
const defaultFailoverWaitMs = 4_000;
const maxKeysPerStatement = 500;
/** Ranges with this limit are read in batches, like single keys. Each request for an object reads such a range. */
const maxShortRange = 2;
const queueLimits = {
  maxQueuedCommits: 10_000,
  maxQueuedBytes: 64 * 1024 * 1024,
  maxBatchCommits: 256,
  maxBatchBytes: 4 * 1024 * 1024,
};

type ShortRange = { readonly from: Uint8Array; readonly to: Uint8Array; readonly limit: number };
type HeadRow = { readonly head: string; readonly trimmed_to: string };
type EntryRow = { readonly key: Buffer | null; readonly value: Buffer; readonly revision: string };

/** Creates the tables if necessary. Rejects with `kv.unreachable` if no server is a primary. */
export async function openPostgresKv(options: PostgresKvOptions): Promise<PostgresKv> {
  const kv = new PostgresKv(options);
  try {
    await kv.connect();
    return kv;
  } catch (error) {
    await kv.close();
    throw error;
  }
}

export class PostgresKv implements Kv {
  readonly limits = commonLimits;
  readonly #options: SessionOptions;
  readonly #names: Names;
  readonly #inFlight = new InFlight();
  readonly #gets = new GroupedReads(maxKeysPerStatement, (keys: readonly Uint8Array[]) => this.#readKeys(keys));
  readonly #shortRanges = new GroupedReads(maxKeysPerStatement, (all: readonly ShortRange[]) => this.#readRanges(all));
  readonly #commits = this.#newQueue(() => this.#settled());
  /** Essential commits have their own queue, so that they can pass the commits that wait after a failover. */
  readonly #essentialCommits = this.#newQueue(() => this.#connected());
  #session: Promise<Session> | undefined;
  /** The last session that was opened, even if it was lost since. */
  #latest: Session | undefined;
  #closing: Promise<void> | undefined;

  constructor(options: PostgresKvOptions) {
    const { url, schema = 'copyset' } = options;
    const { callTimeoutMs = defaultCallTimeoutMs, failoverWaitMs = defaultFailoverWaitMs } = options;
    this.#names = namesIn(schema);
    this.#options = { url, callTimeoutMs, failoverWaitMs, names: this.#names };
  }

  /** Connects to the primary now. Otherwise the first call does. */
  async connect(options: CallOptions = {}): Promise<void> {
    await this.#admit(options, () => this.#connected());
  }

  get(key: Uint8Array, options: CallOptions = {}): Promise<Entry | undefined> {
    return this.#admit(options, async () => {
      checkKey(key, this.limits);
      return this.#gets.read(key, options);
    });
  }

  range(query: RangeQuery, options: CallOptions = {}): Promise<RangeResult> {
    return this.#admit(options, async () => {
      checkRange(query);
      const { from, to, limit } = query;
      if (to !== undefined && limit <= maxShortRange) return this.#shortRanges.read({ from, to, limit }, options);
      const { entries, head } = this.#names;
      const rows = await this.#read<HeadRow & EntryRow>({
        name: `range ${to === undefined}`,
        text: `SELECT head.revision AS head, found.* FROM ${head} AS head LEFT JOIN LATERAL (
                 SELECT key, value, revision FROM ${entries}
                 WHERE key >= $1 ${to === undefined ? '' : 'AND key < $3'} ORDER BY key LIMIT $2
               ) AS found ON true ORDER BY found.key`,
        values: [asBuffer(from), limit + 1, ...(to === undefined ? [] : [asBuffer(to)])],
      });
      return rangeOf(rows, limit);
    });
  }

  commit(commit: Commit, options: CallOptions = {}): Promise<CommitResult> {
    return this.#admit(options, async () => {
      checkCommit(commit, this.limits);
      return (commit.isEssential === true ? this.#essentialCommits : this.#commits).submit(commit, options);
    });
  }

  changes(after: Revision, limit: number, options: CallOptions = {}): Promise<readonly Change[]> {
    return this.#admit(options, async () => {
      checkChanges(after, limit);
      const { head, log } = this.#names;
      const rows = await this.#read<HeadRow & { change: Buffer | null }>({
        name: 'changes',
        text: `SELECT head.trimmed_to, found.change FROM ${head} AS head LEFT JOIN LATERAL (
                 SELECT revision, change FROM ${log} WHERE revision > $1 ORDER BY revision LIMIT $2
               ) AS found ON true ORDER BY found.revision`,
        values: [after, limit],
      });
      checkNotTrimmed(after, { trimmedTo: Number(rows[0]?.trimmed_to) });
      return rows.flatMap(({ change }) => (change === null ? [] : decodeChanges(plainBytes(change))));
    });
  }

  trim(upTo: Revision, options: CallOptions = {}): Promise<void> {
    return this.#admit(options, async () => {
      const { revision, trimmedTo } = await this.#status();
      checkTrim(upTo, revision);
      if (upTo <= trimmedTo) return;
      const { head, log } = this.#names;
      // The statements are plain text, so that their locks do not depend on this process (see `Statement`).
      await this.#read({ text: `UPDATE ${head} SET trimmed_to = greatest(trimmed_to, ${upTo})` });
      await this.#read({ text: `DELETE FROM ${log} WHERE revision <= ${upTo}` });
    });
  }

  status(options: CallOptions = {}): Promise<KvStatus> {
    return this.#admit(options, () => this.#status());
  }

  async verify(options: VerifyOptions = {}): Promise<Verification> {
    const { revision } = await this.status(options);
    return { revision, records: 0, problems: [], members: [] };
  }

  async confirmReads(_since: Revision, options: CallOptions = {}): Promise<void> {
    await this.verify(options);
  }

  members(options: CallOptions = {}): Promise<DatabaseMembers> {
    return this.#admit(options, async () => surveyServers(this.#options.url, await this.#connected()));
  }

  close(): Promise<void> {
    this.#closing ??= this.#finish();
    return this.#closing;
  }

  async #finish(): Promise<void> {
    await this.#inFlight.settled();
    await Promise.all([this.#commits.idle(), this.#essentialCommits.idle()]);
    const session = await this.#session?.catch(() => undefined);
    await session?.close();
  }

  async #admit<T>({ signal }: CallOptions, work: () => Promise<T>): Promise<T> {
    throwIfAborted(signal);
    if (this.#closing !== undefined) throw new CopysetError('closed', 'the catalog was closed');
    return raceAbort(this.#inFlight.track(work()), signal);
  }

  #newQueue(session: () => Promise<Session>): CommitQueue {
    return new CommitQueue({
      limits: queueLimits,
      run: async (commits) => commitBatch(await session(), this.#names, commits),
      gather: () => nextTurn(),
    });
  }

  async #readKeys(keys: readonly Uint8Array[]): Promise<readonly (Entry | undefined)[]> {
    const rows = await this.#read<EntryRow>({
      name: 'get',
      text: `SELECT key, value, revision FROM ${this.#names.entries} WHERE key = ANY($1::bytea[])`,
      values: [keys.map(asBuffer)],
    });
    const found = new Map(rows.map(entryOf).map((entry) => [mapKey(entry.key), entry]));
    return keys.map((key) => found.get(mapKey(key)));
  }

  /** The statement has a constant limit, so that PostgreSQL never plans to read and sort a whole range. */
  async #readRanges(ranges: readonly ShortRange[]): Promise<readonly RangeResult[]> {
    const { entries, head } = this.#names;
    const rows = await this.#read<HeadRow & EntryRow & { readonly number: number }>({
      name: 'ranges',
      text: `SELECT (SELECT revision FROM ${head}) AS head, asked.number::int, found.*
             FROM unnest($1::bytea[], $2::bytea[]) WITH ORDINALITY AS asked (low, high, number)
             LEFT JOIN LATERAL (
               SELECT key, value, revision FROM ${entries}
               WHERE key >= asked.low AND key < asked.high ORDER BY key LIMIT ${maxShortRange + 1}
             ) AS found ON true ORDER BY asked.number, found.key`,
      values: [ranges.map(({ from }) => asBuffer(from)), ranges.map(({ to }) => asBuffer(to))],
    });
    const byRange = Map.groupBy(rows, ({ number }) => number - 1);
    return ranges.map(({ limit }, at) => rangeOf(byRange.get(at) ?? [], limit));
  }

  async #status(): Promise<KvStatus> {
    const session = await this.#settled();
    const [row] = await session.read<HeadRow>({
      name: 'status',
      text: `SELECT revision AS head, trimmed_to FROM ${this.#names.head}`,
      values: [],
    });
    const { incarnation } = session;
    return { revision: Number(row?.head), trimmedTo: Number(row?.trimmed_to), incarnation };
  }

  async #read<Row extends object>(statement: Parameters<Session['read']>[0]): Promise<readonly Row[]> {
    return (await this.#settled()).read<Row>(statement);
  }

  /** Returns the current session as soon as it may be used for all calls. */
  async #settled(): Promise<Session> {
    const session = await this.#connected();
    await session.settled;
    return session;
  }

  /** Returns the current session, or opens a new session if the connection was lost. */
  async #connected(): Promise<Session> {
    const session = this.#session;
    const current = await session?.catch(() => undefined);
    if (current !== undefined && !current.isLost) return current;
    return this.#reconnect(session);
  }

  /** Opens a new session. All callers that saw the same session fail wait for the same attempt. */
  #reconnect(failed: Promise<Session> | undefined): Promise<Session> {
    if (this.#session !== failed) return this.#connected();
    const session = openSession(this.#options, this.#latest).then((opened) => {
      this.#latest = opened;
      return opened;
    });
    session.catch(() => undefined); // This avoids an unhandled rejection. The callers still get the error.
    this.#session = session;
    return session;
  }
}

/** `rows` were read with a greater limit. An empty range has one row without a key. */
function rangeOf(rows: readonly (HeadRow & EntryRow)[], limit: number): RangeResult {
  const found = rows.filter(({ key }) => key !== null).map(entryOf);
  return { entries: found.slice(0, limit), revision: Number(rows[0]?.head), more: found.length > limit };
}

function entryOf({ key, value, revision }: EntryRow): Entry {
  return { key: plainBytes(key as Buffer), value: plainBytes(value), revision: Number(revision) };
}

/** Returns a plain Uint8Array view of the buffer, without copying. */
function plainBytes({ buffer, byteOffset, byteLength }: Buffer): Uint8Array {
  return new Uint8Array(buffer, byteOffset, byteLength);
}
