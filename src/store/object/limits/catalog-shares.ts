/**
 * Keeps buckets with a quota from taking the last space of a nearly full etcd. Each node lets such a bucket write a
 * small part of that space, and counts the bucket's records before it allows more. A bucket whose records are larger
 * than the remaining space cannot add any. docs/design/commits.md has the reasons.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { becauseOf } from '../../../base/error-subcodes.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import { idKey, keyPrefixes, type RecordKind, rangeOf } from '../../catalog/codec.ts';
import { keptIn } from '../../catalog/kept.ts';
import { bucketCodec, tracksUsage } from '../../catalog/records/bucket.ts';
import { type KeyRange, scanPages } from '../../catalog/stored.ts';
import { allFinishedUploads, allParts, finishedUploadCodec, partCodec } from '../../catalog/uploads.ts';
import { type Commit, type Kv, type Put, withCommit } from '../../kv/kv.ts';

/** Between two counts, a bucket may write this fraction of the remaining space through one node. */
const allowance = 1 / 16;
/** Overwritten records stay in the change log, where no count sees them. The log is trimmed this often. */
const minPauseMs = 60_000;
/** A refused bucket is counted again only after this many times the duration of its last count. */
const pauseFactor = 8;

const kindsByBucket = ['object', 'upload', 'tombstone', 'bucketLog', 'contentCount', 'appLock'] as const;
const rangesByUpload = [
  { range: allParts, decoder: partCodec.only('bucketId') },
  { range: allFinishedUploads, decoder: finishedUploadCodec.only('bucketId') },
];

type Account = {
  /** The result of the last count. */
  heldBytes: number;
  /** This node has written this many bytes since that count began. */
  writtenBytes: number;
  wantsCount: boolean;
  nextCountMs: number;
};

export class CatalogShares {
  readonly #scarceBytes: () => number | undefined;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #accounts = new Map<BucketId, Account>();

  /** `scarceBytes` returns the bytes that the catalog has left if it is nearly full, and otherwise undefined. */
  constructor(scarceBytes: () => number | undefined, clock: Pick<Clock, 'monotonicMs'>) {
    this.#scarceBytes = scarceBytes;
    this.#clock = clock;
  }

  /** Whether the catalog is nearly full, but still accepts writes. */
  get isScarce(): boolean {
    return this.#scarceBytes() !== undefined;
  }

  /** Wraps the catalog for the requests of clients. */
  guard(kv: Kv): Kv {
    return withCommit(kv, (commit, options) => {
      const availableBytes = this.#scarceBytes();
      const refusal = availableBytes === undefined ? undefined : this.#charge(commit, availableBytes);
      return refusal === undefined ? kv.commit(commit, options) : Promise.reject(refusal);
    });
  }

  /** Counts the buckets that need it. */
  async round(kv: Kv, call: CallOptions): Promise<void> {
    const availableBytes = this.#scarceBytes();
    if (availableBytes === undefined) return this.#accounts.clear();
    const startMs = this.#clock.monotonicMs();
    const due = [...this.#accounts]
      .filter(([, { wantsCount, nextCountMs }]) => wantsCount && nextCountMs <= startMs)
      .map(([id, account]) => ({ id, account, countedBytes: account.writtenBytes }));
    const ids = due.map(({ id }) => id);
    // The margin keeps a bucket refused when a little space is freed.
    const sizes = await countRecordBytes(kv, ids, 2 * availableBytes, call);
    const tookMs = this.#clock.monotonicMs() - startMs;
    for (const { id, account, countedBytes } of due) {
      account.heldBytes = sizes.get(id) ?? 0;
      account.writtenBytes -= countedBytes;
      account.wantsCount = false;
      account.nextCountMs =
        startMs + Math.max(minPauseMs, account.heldBytes > availableBytes ? pauseFactor * tookMs : 0);
    }
  }

  #charge(commit: Commit, availableBytes: number): CopysetError | undefined {
    const { put = [], delete: deletes = [] } = commit;
    const isAdding = put.some(({ key }) => isOfKind(key, 'object', 'upload', 'part'));
    const isDelete = !isAdding && (deletes.length > 0 || put.length === 0);
    const id = isDelete ? undefined : bucketWithQuota(commit);
    if (id === undefined) return undefined;
    const account = this.#accounts.get(id) ?? { heldBytes: 0, writtenBytes: 0, wantsCount: false, nextCountMs: 0 };
    this.#accounts.set(id, account);
    const isTooLarge = isAdding && account.heldBytes > availableBytes;
    // The count begins early, so that writes usually need not wait for it.
    account.wantsCount ||= isTooLarge || account.writtenBytes > (allowance * availableBytes) / 2;
    if (isTooLarge)
      return new CopysetError('disk.full', 'the bucket has too large a share of the nearly full catalog', {
        details: becauseOf('etcd.share'),
      });
    // Uploads must not use up what the bucket needs to renew its locks or to change its policy.
    if (account.writtenBytes > (isAdding ? 1 : 2) * allowance * availableBytes)
      return new CopysetError('busy', 'the bucket writes too fast to the nearly full catalog', {
        details: becauseOf('etcd.pace'),
      });
    for (const record of put) account.writtenBytes += bytesOf(record);
    return undefined;
  }
}

/** A client's write expects that the record of its bucket is unchanged, so the commit contains that record. */
function bucketWithQuota({ expect = [] }: Commit): BucketId | undefined {
  const found = expect.find((each) => each.kind === 'value' && isOfKind(each.key, 'bucket'));
  if (found?.kind !== 'value') return undefined;
  const bucket = bucketCodec.decode(found.value);
  return tracksUsage(bucket) ? bucket.id : undefined;
}

function isOfKind(key: Uint8Array, ...kinds: RecordKind[]): boolean {
  return kinds.some((kind) => key[0] === keyPrefixes[kind].charCodeAt(0));
}

function bytesOf({ key, value }: Put): number {
  return key.byteLength + value.byteLength;
}

/** Returns the size of each bucket's records. A size above `maxBytes` is only a lower bound. */
async function countRecordBytes(kv: Kv, ids: readonly BucketId[], maxBytes: number, call: CallOptions) {
  const sizes = new Map<BucketId, number>();
  const add = async (range: KeyRange, wanted: readonly BucketId[], ownerOf: (value: Uint8Array) => BucketId) => {
    const isDone = () => wanted.every((id) => (sizes.get(id) ?? 0) > maxBytes);
    if (isDone()) return;
    for await (const page of scanPages(kv, range, call)) {
      for (const record of page) {
        const id = ownerOf(record.value);
        sizes.set(id, (sizes.get(id) ?? 0) + bytesOf(record));
      }
      if (isDone()) return;
    }
  };
  for (const id of ids)
    for (const range of [...kindsByBucket.map((kind) => rangeOf(kind, idKey(id))), keptIn(id)])
      await add(range, [id], () => id);
  for (const { range, decoder } of rangesByUpload) await add(range, ids, (value) => decoder.decode(value).bucketId);
  return sizes;
}
