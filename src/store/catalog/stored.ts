/**
 * Reads, scans and changes records of any kind.
 *
 * The catalog has no locks. A transaction reads records, decides, and then commits on the condition that they are still
 * `unchanged` or `absent`. If another commit came first, `transact` begins again.
 *
 * A record that seems absent may only be damaged, or missing from one member of etcd. Whatever deletes for lack of a
 * record therefore confirms its reads first; see docs/design/catalog-damage.md. That costs a pass over the catalog, so
 * `beginReads` and the helpers after it share one confirmation between many deletions.
 */
import { assert, present } from '../../base/assert.ts';
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { equalBytes, successor } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { once } from '../../base/collections/memoize.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { Rest } from '../../base/jobs/runner.ts';
import { runForTeam, serverTeam } from '../../base/teams/current-team.ts';
import {
  type Commit,
  type Entry,
  type Expectation,
  type Kv,
  type RangeQuery,
  type RangeResult,
  type Revision,
  smallReadLimit,
} from '../kv/kv.ts';
import type { RecordCodec, RecordDecoder } from './codec.ts';

/** A record with its exact bytes, which a commit can expect to be unchanged. */
export type Stored<R> = { readonly key: Uint8Array; readonly value: Uint8Array; readonly record: R };

/** `revision` is that of the commit that last wrote the record. */
export type Scanned<R> = Stored<R> & { readonly revision: Revision };

export type KeyRange = { readonly from: Uint8Array; readonly to: Uint8Array };

/** `suffixBytes` has the meaning defined in `RangeQuery`. */
type FirstRecordQuery = KeyRange & { readonly suffixBytes?: number };

const scanPageSize = 500;

export async function readRecord<R>(
  kv: Pick<Kv, 'get'>,
  codec: RecordDecoder<R>,
  key: Uint8Array,
  options: CallOptions = {},
): Promise<Scanned<R> | undefined> {
  const entry = await kv.get(key, options);
  return entry && { key, value: entry.value, revision: entry.revision, record: codec.decode(entry.value) };
}

/** The first record of the range. */
export async function firstRecord<R>(
  kv: Kv,
  codec: RecordCodec<R>,
  { from, to, suffixBytes }: FirstRecordQuery,
  options: CallOptions = {},
): Promise<Scanned<R> | undefined> {
  const { entries } = await kv.range({ from, to, suffixBytes, limit: 1 }, options);
  const entry = entries[0];
  return entry && { key: entry.key, value: entry.value, revision: entry.revision, record: codec.decode(entry.value) };
}

/** Works like `kv.range`, for a range that is nearly always short. A small read shares its call with other reads. */
export async function readShortRange(kv: Kv, query: RangeQuery, options: CallOptions = {}): Promise<RangeResult> {
  const page = await kv.range({ ...query, limit: Math.min(query.limit, smallReadLimit) }, options);
  return page.more && query.limit > smallReadLimit ? kv.range(query, options) : page;
}

export async function isEmptyRange(kv: Kv, range: KeyRange, options: CallOptions = {}): Promise<boolean> {
  return (await kv.range({ ...range, limit: 1 }, options)).entries.length === 0;
}

/** Lets a job rest until any node puts a record into the range. */
export function restWhileEmpty(kv: Kv, range: KeyRange): Rest {
  return new Rest((call) => isEmptyRange(kv, range, call));
}

type ScannedRange = KeyRange & { readonly pageSize?: number; readonly firstPageSize?: number | undefined };

/**
 * All records of a range, read in pages. Records that change during the scan may or may not appear. A caller that stops
 * after a few records passes their number as `pageSize`, or as `firstPageSize` if it sometimes reads them all.
 */
export async function* scanRecords<R>(
  kv: Kv,
  codec: RecordDecoder<R>,
  range: ScannedRange,
  options: CallOptions = {},
): AsyncGenerator<Scanned<R>> {
  for await (const entries of scanPages(kv, range, options))
    for (const { key, value, revision } of entries) yield { key, value, revision, record: codec.decode(value) };
}

/** Works like `scanRecords`, but yields the pages without decoding them. */
export async function* scanPages(
  kv: Kv,
  range: ScannedRange,
  options: CallOptions = {},
): AsyncGenerator<readonly Entry[]> {
  const pageSize = Math.min(range.pageSize ?? scanPageSize, scanPageSize);
  for (let from = range.from, limit = range.firstPageSize ?? pageSize; ; limit = pageSize) {
    const { entries, more } = await kv.range({ from, to: range.to, limit }, options);
    yield entries;
    if (!more) return;
    from = successor(present(entries.at(-1), 'an entry of a page that is not the last').key);
  }
}

/** Returns the names that follow the prefix of a range in its keys, where a zero ends them. Each costs one read. */
export async function namesIn(kv: Kv, { from: prefix, to }: KeyRange, options: CallOptions): Promise<string[]> {
  const names: string[] = [];
  for (let from = prefix; ;) {
    const [first] = (await kv.range({ from, to, limit: 1 }, options)).entries;
    if (first === undefined) return names;
    const end = first.key.indexOf(0, prefix.length);
    assert(end >= 0, 'a zero ends the name in a key');
    const name = Buffer.from(first.key.subarray(prefix.length, end));
    names.push(name.toString());
    from = Buffer.concat([prefix, name, Uint8Array.of(1)]);
  }
}

export async function collectRecords<R>(
  kv: Kv,
  codec: RecordCodec<R>,
  range: KeyRange,
  options: CallOptions = {},
): Promise<R[]> {
  const records: R[] = [];
  for await (const { record } of scanRecords(kv, codec, range, options)) records.push(record);
  return records;
}

export function unchanged(stored: Stored<unknown>): Expectation {
  return { kind: 'value', key: stored.key, value: stored.value };
}

export function absent(key: Uint8Array): Expectation {
  return { kind: 'absent', key };
}

/** Expects that the record with this key is as it was read: unchanged, or still absent. */
export function asRead(key: Uint8Array, stored: Stored<unknown> | undefined): Expectation {
  return stored === undefined ? absent(key) : unchanged(stored);
}

/** Keeps the first of equal expectations of a value. Large records would exceed the size of a commit if repeated. */
export function withoutRepeats(expectations: readonly Expectation[]): Expectation[] {
  const repeats = (one: Expectation, other: Expectation) =>
    one.kind === 'value' &&
    other.kind === 'value' &&
    equalBytes(one.key, other.key) &&
    equalBytes(one.value, other.value);
  return expectations.filter((each, at) => !expectations.slice(0, at).some((earlier) => repeats(each, earlier)));
}

export function emptyRange(range: KeyRange): Expectation {
  return { kind: 'empty-range', from: range.from, to: range.to };
}

/**
 * The maximum number of attempts of a commit that conflicts with others. One writer wins each round, so this many
 * clients can write the same key concurrently.
 */
export const maxAttempts = 256;

/**
 * Reads, decides and commits until the commit succeeds. `attempt` reads the current state and returns a commit and the
 * result, or throws. Throws `conflict` after `maxAttempts`.
 */
export async function transact<T>(
  kv: Kv,
  attempt: () => Promise<{ readonly commit: Commit; readonly value: T }>,
  options: CallOptions = {},
): Promise<T> {
  for (let tries = 0; tries < maxAttempts; tries++) {
    const { commit, value } = await attempt();
    const result = await kv.commit(commit, options);
    if (result.committed) return value;
  }
  throw new CopysetError('conflict', `${maxAttempts} attempts conflicted with other changes of the same record`);
}

/**
 * Commits changes that do not depend on each other, as many at a time as fit into one commit. A change whose
 * expectations fail is skipped. Resolves with the changes that were committed.
 */
export async function commitEach<C extends Commit>(
  kv: Kv,
  changes: readonly C[],
  options: CallOptions = {},
): Promise<C[]> {
  const committed: C[] = [];
  for (let left = [...changes]; left.length > 0;) {
    const batch = firstThatFit(left, kv.limits.maxOpsPerCommit);
    const result = await kv.commit(
      {
        expect: batch.flatMap(({ expect = [] }) => expect),
        put: batch.flatMap(({ put = [] }) => put),
        delete: batch.flatMap((change) => change.delete ?? []),
        isEssential: batch.some(({ isEssential }) => isEssential === true),
      },
      options,
    );
    if (result.committed) {
      committed.push(...batch);
      left = left.slice(batch.length);
    } else {
      const changeByExpectation = batch.flatMap((change) => (change.expect ?? []).map(() => change));
      left = left.filter((change) => change !== changeByExpectation[result.failed]);
    }
  }
  return committed;
}

function firstThatFit<C extends Commit>(changes: readonly C[], maxOperations: number): C[] {
  let operations = 0;
  const beyond = changes.findIndex((change) => {
    operations += (change.expect?.length ?? 0) + (change.put?.length ?? 0) + (change.delete?.length ?? 0);
    return operations > maxOperations;
  });
  return beyond < 0 ? [...changes] : changes.slice(0, Math.max(1, beyond));
}

const deletesPerCommit = 64;

/** Deletes all records of the range. It stops early if an expectation fails. */
export async function deleteRange(
  kv: Kv,
  range: KeyRange,
  expect: readonly Expectation[],
  options: CallOptions,
): Promise<void> {
  for (;;) {
    const { entries } = await kv.range({ ...range, limit: deletesPerCommit }, options);
    if (entries.length === 0) return;
    if (!(await kv.commit({ expect, delete: entries.map(({ key }) => key) }, options)).committed) return;
  }
}

/**
 * Call this before the first read, and the returned function after the last one. Further calls of that function get
 * the result of the first.
 */
export async function beginReads(kv: Kv, call: CallOptions): Promise<() => Promise<void>> {
  const options = { signal: call.signal };
  const { revision } = await kv.status(options);
  return once(() => kv.confirmReads(revision, options));
}

export async function readConfirmed<T>(kv: Kv, read: () => Promise<T>, call: CallOptions): Promise<T> {
  const confirm = await beginReads(kv, call);
  const result = await read();
  await confirm();
  return result;
}

/**
 * Returns a test of whether the record with an id is really gone. Use it for one round of a job, and only for records
 * that seem to be gone. All its answers share one confirmation.
 */
export function absenceCheck<Id>(
  kv: Kv,
  list: () => Promise<readonly { readonly id: Id }[]>,
  call: CallOptions,
): (id: Id) => Promise<boolean> {
  let confirmed: ReturnType<typeof list> | undefined;
  return async (id) => {
    confirmed ??= readConfirmed(kv, list, call);
    // The second list has the records that were created since the first one.
    return ![...(await confirmed), ...(await list())].some((record) => record.id === id);
  };
}

const reusedPerTimeTaken = 9;
/** A failure that says nothing about the records is reused for at most this long. */
const maxRetryMs = 1_000;

/**
 * For a job that deletes continuously, and so has no batch to confirm. It awaits `ensure`, and then reads again or
 * commits with expectations. A result is reused, so that confirmations take at most a tenth of the time.
 */
export class RecentConfirmation {
  readonly #kv: Kv;
  readonly #clock: Clock;
  #last: Promise<void> = Promise.resolve();
  #expiresMs = Number.NEGATIVE_INFINITY;

  constructor({ kv, clock }: { readonly kv: Kv; readonly clock: Clock }) {
    this.#kv = kv;
    this.#clock = clock;
  }

  ensure(call: CallOptions): Promise<void> {
    if (this.#clock.monotonicMs() >= this.#expiresMs) this.#last = runForTeam(serverTeam, () => this.#confirm(call));
    return raceAbort(this.#last, call.signal);
  }

  async #confirm(call: CallOptions): Promise<void> {
    const beganMs = this.#clock.monotonicMs();
    this.#expiresMs = Number.POSITIVE_INFINITY;
    let maxReuseMs = Number.POSITIVE_INFINITY;
    try {
      const confirm = await beginReads(this.#kv, call);
      await confirm();
    } catch (error) {
      if (!isCopysetError(error, 'catalog.damaged')) maxReuseMs = call.signal?.aborted === true ? 0 : maxRetryMs;
      throw error;
    } finally {
      const nowMs = this.#clock.monotonicMs();
      this.#expiresMs = nowMs + Math.min(maxReuseMs, reusedPerTimeTaken * (nowMs - beganMs));
    }
  }
}
