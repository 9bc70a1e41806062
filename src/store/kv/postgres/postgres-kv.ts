/**
 * The catalog in PostgreSQL 15 or newer. Commits are sent in batches, with one statement per batch. Revisions have no
 * gaps. After a lost connection, the next call searches for the primary again.
 *
 * Linearizability across a failover has two requirements. The standby server must be synchronous. And the caller must
 * stop reading when it has been unable to commit for some time, as the holder of a lease does, because a primary that
 * was cut off keeps answering reads until it is stopped. Calls to a new primary wait for that time, except for
 * essential commits (failover-wait.ts). Their effects may therefore be missed by a reader of the old primary.
 */
import { setImmediate as nextIteration } from 'node:timers/promises';
import { anySignal, type CallOptions, raceAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { InFlight } from '../../../base/async/promises.ts';
import { asBuffer, equalBytes } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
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
import type { DatabaseMembers } from '../members.ts';
import { untilAnswered } from '../retried-reads.ts';
import { damage, runVerification, sharedConfirmation, type VerifiedSoFar } from '../single-copy.ts';
import type { Verification, VerifyOptions } from '../verification.ts';
import { commitBatch } from './commit-batch.ts';
import {
  boundedScan,
  deleteLogPage,
  type EntryRow,
  entryColumns,
  entryOf,
  headColumn,
  headRow,
  type RangeRow,
  rangeOf,
  rangeStatement,
  readHead,
  readLog,
} from './rows.ts';
import { type Names, namesIn } from './schema.ts';
import { refuseAsynchronousStandby, surveyServers } from './servers.ts';
import { type Lane, openSession, type Session, type SessionOptions, type Statement } from './session.ts';
import { verifyTables } from './verify.ts';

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

type ShortRange = { readonly from: Uint8Array; readonly to: Uint8Array };
type Numbered = { readonly number: number };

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
  readonly #urgentCommits = this.#newQueue(() => this.#connected());
  readonly #confirm = sharedConfirmation(this);
  readonly #stop = new AbortController();
  /** The highest revision that `status` has returned. */
  #newestStatus: Revision = -1;
  /** Reads that began at this revision or earlier are never confirmed. */
  #newestDoubted: Revision = -1;
  /** Whether another primary has taken over since the last range was returned. */
  #hasFailedOver = false;
  #doubtedTo: Revision = 0;
  #restarts = 0;
  #indexFile: number | undefined;
  #hasFailedVerification = false;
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
      const row = await this.#gets.read(key, options);
      const entry = row && entryOf(row);
      if (entry !== undefined && !equalBytes(entry.key, key)) throw damage('returned the record of another key');
      return entry;
    });
  }

  range(query: RangeQuery, options: CallOptions = {}): Promise<RangeResult> {
    return this.#admit(options, async () => {
      checkRange(query);
      const { from, to, limit } = query;
      const isShort = to !== undefined && limit <= maxShortRange && query.isUrgent !== true;
      const rows = isShort
        ? await this.#shortRanges.read({ from, to }, options)
        : await this.#read<RangeRow>(rangeStatement(this.#names, query), laneOf(query));
      const page = rangeOf(this.#names, rows, query);
      // The value must change with each failover, even if the revision has gone back.
      if (this.#hasFailedOver) this.#doubtedTo = Math.max(page.revision, this.#doubtedTo + 1);
      this.#hasFailedOver = false;
      const [doubtedTo, restarts] = [this.#doubtedTo, this.#restarts];
      return { ...page, ...(doubtedTo > 0 && { doubtedTo }), ...(restarts > 0 && { restarts }) };
    });
  }

  commit(commit: Commit, options: CallOptions = {}): Promise<CommitResult> {
    return this.#admit(options, async () => {
      checkCommit(commit, this.limits);
      if (commit.isUrgent === true) return this.#urgentCommits.submit(commit, options);
      return (commit.isEssential === true ? this.#essentialCommits : this.#commits).submit(commit, options);
    });
  }

  changes(after: Revision, limit: number, options: CallOptions = {}): Promise<readonly Change[]> {
    return this.#admit(options, async () => {
      checkChanges(after, limit);
      return (await readLog(await this.#settled(), this.#names, after, limit)).map(({ change }) => change);
    });
  }

  trim(upTo: Revision, options: CallOptions = {}): Promise<void> {
    return this.#admit(options, async () => {
      const session = await this.#settled();
      const { revision, trimmedTo, deletedTo } = await readHead(session, this.#names);
      checkTrim(upTo, revision);
      // The statements are plain text, so that their locks do not depend on this process (see `Statement`).
      const columns = `trimmed_to = ${upTo}, checksum = checksum + ${upTo} - trimmed_to`;
      const text = `UPDATE ${this.#names.head} SET ${columns} WHERE id = 1 AND trimmed_to < ${upTo}`;
      if (upTo > trimmedTo) await session.read({ text });
      for (let after = deletedTo; after < upTo;) {
        after = await deleteLogPage(session, this.#names, after, upTo);
        if (after < upTo) this.#refuseEnded(options);
      }
    });
  }

  status(options: CallOptions = {}): Promise<KvStatus> {
    return this.#admit(options, () => this.#status());
  }

  verify(options: VerifyOptions = {}): Promise<Verification> {
    return this.#admit(options, async () => {
      const found = await runVerification(this.#verifySteps(options), options);
      // The damage may have lasted until this verification.
      if (this.#hasFailedVerification) this.#doubtEarlierReads();
      this.#hasFailedVerification = found.problems.length > 0;
      return found;
    });
  }

  async confirmReads(since: Revision, options: CallOptions = {}): Promise<void> {
    await this.#confirm(options);
    await this.status(options); // This call notices a rebuilt index.
    if (since > this.#newestDoubted) return;
    const problem = `PostgreSQL has failed over or was repaired since revision ${since}`;
    throw new CopysetError('busy', `${problem}; read the catalog again`);
  }

  members(options: CallOptions = {}): Promise<DatabaseMembers> {
    return this.#admit(options, async () => surveyServers(this.#options.url, await this.#connected()));
  }

  refuseLossyFailover(options: CallOptions = {}): Promise<void> {
    return this.#admit(options, async () => refuseAsynchronousStandby(this.#options.url, await this.#connected()));
  }

  close(): Promise<void> {
    this.#closing ??= this.#finish();
    return this.#closing;
  }

  async #finish(): Promise<void> {
    this.#stop.abort(new CopysetError('closed', 'the catalog was closed'));
    await this.#inFlight.settled();
    await Promise.all([this.#commits.idle(), this.#essentialCommits.idle(), this.#urgentCommits.idle()]);
    const session = await this.#session?.catch(() => undefined);
    await session?.close();
  }

  async #admit<T>(options: CallOptions, work: () => Promise<T>): Promise<T> {
    this.#refuseEnded(options);
    return raceAbort(this.#inFlight.track(work()), options.signal);
  }

  #refuseEnded({ signal }: CallOptions): void {
    throwIfAborted(signal);
    if (this.#closing !== undefined) throw new CopysetError('closed', 'the catalog was closed');
  }

  /** A verification says nothing about reads from a former primary, or from files that were repaired since. */
  #doubtEarlierReads(): void {
    this.#newestDoubted = this.#newestStatus;
  }

  /** A page is read again after a lost connection, but the pass ends if another server answers. */
  async *#verifySteps(options: CallOptions): AsyncGenerator<VerifiedSoFar> {
    const { incarnation } = await this.#settled();
    const signal = anySignal(this.#stop.signal, options.signal);
    const read = async <Row extends object>(statement: Statement) => {
      const rows = await untilAnswered(() => this.#read<Row>(statement, 'large'), systemClock, { signal });
      if (this.#latest?.incarnation === incarnation) return rows;
      throw new CopysetError('busy', 'PostgreSQL has failed over while the catalog was verified; try again');
    };
    for await (const step of verifyTables({ session: { read }, names: this.#names })) {
      yield step;
      this.#refuseEnded(options);
    }
  }

  #newQueue(session: () => Promise<Session>): CommitQueue {
    return new CommitQueue({
      limits: queueLimits,
      run: async (commits) => commitBatch(await session(), this.#names, commits),
      gather: () => nextIteration(),
    });
  }

  /** Each caller verifies its own rows, so that a damaged record does not fail the other reads of its group. */
  async #readKeys(keys: readonly Uint8Array[]): Promise<readonly (EntryRow | undefined)[]> {
    const rows = await this.#read<EntryRow & Numbered>({
      name: 'get',
      text: `SELECT asked.number::int, found.* FROM unnest($1::bytea[]) WITH ORDINALITY AS asked (wanted, number),
             LATERAL (SELECT ${entryColumns} FROM ${this.#names.entries} WHERE key = asked.wanted LIMIT 1) AS found`,
      values: [keys.map(asBuffer)],
    });
    const found = new Map(rows.map((row) => [row.number - 1, row]));
    return keys.map((_, at) => found.get(at));
  }

  /** The statement has a constant limit, so that PostgreSQL never plans to read and sort a whole range. */
  async #readRanges(ranges: readonly ShortRange[]): Promise<readonly RangeRow[][]> {
    const scan = boundedScan(this.#names, { from: 'asked.low', to: 'asked.high', limit: String(maxShortRange + 1) });
    const rows = await this.#read<RangeRow & Numbered>({
      name: 'ranges',
      text: `SELECT (SELECT ${headColumn} FROM ${headRow(this.#names)}), asked.number::int, found.*
             FROM unnest($1::bytea[], $2::bytea[]) WITH ORDINALITY AS asked (low, high, number)
             LEFT JOIN LATERAL (${scan}) AS found ON true ORDER BY asked.number, found.key`,
      values: [ranges.map(({ from }) => asBuffer(from)), ranges.map(({ to }) => asBuffer(to))],
    });
    const byRange = Map.groupBy(rows, ({ number }) => number - 1);
    return ranges.map((_, at) => byRange.get(at) ?? []);
  }

  async #status(): Promise<KvStatus> {
    const session = await this.#settled();
    const { revision, trimmedTo, logBytes, indexFile } = await readHead(session, this.#names);
    if (indexFile !== this.#indexFile) this.#doubtEarlierReads();
    this.#indexFile = indexFile;
    this.#newestStatus = Math.max(this.#newestStatus, revision);
    return { revision, trimmedTo, logBytes, incarnation: session.incarnation };
  }

  async #read<Row extends object>(statement: Statement, lane: Lane = 'small'): Promise<readonly Row[]> {
    return (await this.#settled()).read<Row>(statement, lane);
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
      if (this.#latest !== undefined && opened.incarnation !== this.#latest.incarnation) {
        this.#doubtEarlierReads();
        this.#hasFailedOver = true;
      }
      if (this.#latest !== undefined && opened.instance !== this.#latest.instance) this.#restarts += 1;
      this.#latest = opened;
      return opened;
    });
    session.catch(() => undefined); // This avoids an unhandled rejection. The callers still get the error.
    this.#session = session;
    return session;
  }
}

function laneOf(query: RangeQuery): Lane {
  if (query.isUrgent === true) return 'urgent';
  return isLargeRead(query) ? 'large' : 'small';
}
