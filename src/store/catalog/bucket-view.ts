/**
 * All buckets in memory, for requests and periodic jobs. Every commit that changes a bucket also names it in one small
 * record. A call reads that record, and then only the buckets that have changed. So its result is as current as a scan,
 * whichever node has made the change.
 *
 * `confirmReads` does not cover the view. Use `listBuckets` before you delete something because a bucket is absent.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { shareNextCall } from '../../base/async/shared-call.ts';
import { successor } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { memoize } from '../../base/collections/memoize.ts';
import { isCopysetError } from '../../base/errors.ts';
import type { Random } from '../../base/random.ts';
import { type BucketId, newId } from '../../contracts/storage/ids.ts';
import { type Commit, type Kv, type Revision, withCommit } from '../kv/kv.ts';
import { listBuckets } from './buckets.ts';
import { keyPrefixes } from './codec.ts';
import { type BucketRecord, bucketCodec, bucketKey } from './records/bucket.ts';
import { type BucketChanges, bucketChangesCodec, bucketChangesKey } from './records/bucket-changes.ts';
import { firstRecord, type KeyRange, readRecord, unchanged } from './stored.ts';

/** The record must stay small enough for a full catalog to accept the deletion of a bucket. */
const maxRecentChanges = 32;
const maxRecordBytes = 3_000;
/** After this many conflicts over the record, a commit drops the recent changes, so that all views scan once. */
const maxConflicts = 2;
/** A scan can miss a record that is damaged and later repaired, so it is repeated after this time. */
const maxAgeMs = 600_000;

const bucketPrefix = keyPrefixes.bucket.charCodeAt(0);

/** Returns a view of the catalog whose commits record which bucket they change. */
export function recordingBucketChanges(kv: Kv, random: Random): Kv {
  const commitRecorded = async (commit: Commit, [name, ...others]: readonly string[], options?: CallOptions) => {
    const { expect = [], put = [] } = commit;
    const id = newId<string>(random);
    const putWith = (recent: BucketChanges['recent']) => [
      ...put,
      { key: bucketChangesKey, value: bucketChangesCodec.encode({ id, recent }) },
    ];
    for (let tries = 0; tries < maxConflicts && name !== undefined && others.length === 0; tries++) {
      const last = await readRecord(kv, bucketChangesCodec, bucketChangesKey, options).catch(ignoreDamage);
      if (last === undefined) break;
      const recent = [...last.record.recent, { after: last.record.id, name }].slice(-maxRecentChanges);
      const recorded = { ...commit, expect: [...expect, unchanged(last)], put: putWith(recent) };
      const result = await kv.commit(recorded, options);
      if (result.committed || result.failed < expect.length) return result;
    }
    return kv.commit({ ...commit, put: putWith([]) }, options);
  };
  const commit: Kv['commit'] = (change, options) => {
    const names = changedBuckets(change);
    return names.length === 0 ? kv.commit(change, options) : commitRecorded(change, names, options);
  };
  return withCommit(kv, commit, {
    ...kv.limits,
    maxOpsPerCommit: kv.limits.maxOpsPerCommit - 2,
    maxCommitBytes: kv.limits.maxCommitBytes - 2 * maxRecordBytes,
  });
}

/** The record of changes only saves work. While it is unreadable, views scan, and the next change replaces it. */
function ignoreDamage(error: unknown): undefined {
  if (!isCopysetError(error, 'catalog.damaged', 'format.damaged', 'format.unknown_version')) throw error;
}

function changedBuckets({ put = [], delete: deletes = [] }: Commit): string[] {
  return [...put.map(({ key }) => key), ...deletes]
    .filter((key) => key[0] === bucketPrefix)
    .map((key) => Buffer.from(key.subarray(1)).toString());
}

type Buckets = readonly BucketRecord[];

type Snapshot = {
  /** The id that the record of changes had before the buckets were read. */
  readonly id: string | undefined;
  readonly doubtedTo: Revision | undefined;
  readonly scannedAtMs: number;
  readonly buckets: Buckets;
};

const indexById = memoize((buckets: Buckets) => new Map(buckets.map((bucket) => [bucket.id, bucket])));
const selectionsOf = memoize<Buckets, WeakMap<object, Buckets>>(() => new WeakMap());

export class BucketView {
  readonly #kv: Kv;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #current = shareNextCall((options) => this.#update(options));
  #snapshot: Snapshot | undefined;

  constructor(kv: Kv, clock: Pick<Clock, 'monotonicMs'>) {
    this.#kv = kv;
    this.#clock = clock;
  }

  /** Returns the buckets in the order of their names. The array stays the same until one changes; see `memoize`. */
  all(options: CallOptions = {}): Promise<Buckets> {
    return this.#current(options);
  }

  /** The result is kept for each function `test`, which must therefore depend only on the bucket. */
  where<B extends BucketRecord>(
    test: (bucket: BucketRecord) => bucket is B,
    options?: CallOptions,
  ): Promise<readonly B[]>;
  where(test: (bucket: BucketRecord) => boolean, options?: CallOptions): Promise<Buckets>;
  async where(test: (bucket: BucketRecord) => boolean, options?: CallOptions): Promise<Buckets> {
    const buckets = await this.all(options);
    const selections = selectionsOf(buckets);
    const selected = selections.get(test) ?? buckets.filter((bucket) => test(bucket));
    selections.set(test, selected);
    return selected;
  }

  async byId(options?: CallOptions): Promise<ReadonlyMap<BucketId, BucketRecord>> {
    return indexById(await this.all(options));
  }

  async #readChanges(options: CallOptions) {
    const { entries, doubtedTo } = await this.#kv.range({ ...only(bucketChangesKey), limit: 1 }, options);
    return { changes: entries[0] && bucketChangesCodec.decode(entries[0].value), doubtedTo };
  }

  async #update(options: CallOptions): Promise<Buckets> {
    const read = await this.#readChanges(options).catch(ignoreDamage);
    if (read === undefined) return listBuckets(this.#kv, options);
    const { changes, doubtedTo } = read;
    const known = this.#snapshot;
    const nowMs = this.#clock.monotonicMs();
    const isUsable = known !== undefined && known.doubtedTo === doubtedTo && nowMs < known.scannedAtMs + maxAgeMs;
    const names = isUsable ? changedSince(known.id, changes) : undefined;
    this.#snapshot =
      known === undefined || names === undefined
        ? { id: changes?.id, doubtedTo, scannedAtMs: nowMs, buckets: await listBuckets(this.#kv, options) }
        : { ...known, id: changes?.id, buckets: await this.#readAgain(known.buckets, names, options) };
    return this.#snapshot.buckets;
  }

  async #readAgain(buckets: Buckets, names: ReadonlySet<string>, options: CallOptions): Promise<Buckets> {
    if (names.size === 0) return buckets;
    // A `get` could come from the cache of settings, which learns of another node's change a moment later.
    const reads = [...names].map((name) => firstRecord(this.#kv, bucketCodec, only(bucketKey(name)), options));
    const changed = (await Promise.all(reads)).flatMap((stored) => stored?.record ?? []);
    const others = buckets.filter(({ name }) => !names.has(name));
    return [...others, ...changed].sort((one, other) => (one.name < other.name ? -1 : 1));
  }
}

/** Returns undefined if the recent changes do not reach back to the id. */
function changedSince(id: string | undefined, changes: BucketChanges | undefined): Set<string> | undefined {
  if (id === changes?.id) return new Set();
  const recent = changes?.recent ?? [];
  const first = recent.findIndex(({ after }) => after === id);
  return first < 0 ? undefined : new Set(recent.slice(first).map(({ name }) => name));
}

function only(key: Uint8Array): KeyRange {
  return { from: key, to: successor(key) };
}
