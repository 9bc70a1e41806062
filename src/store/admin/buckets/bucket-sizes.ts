/**
 * The sizes of buckets. Only a bucket with a quota has a counter, because a counter makes all its writes contend. A
 * small bucket is counted on request. A large one is counted in the background, and callers get the last
 * result. Nothing is counted while nobody asks.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import type { BucketStatus, ColdPlacement } from '../../../contracts/admin/contract.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import { showsAsCold } from '../../catalog/bucket-classes.ts';
import { isEmpty } from '../../catalog/buckets.ts';
import { quotaUsage } from '../../catalog/quotas.ts';
import type { BucketRecord } from '../../catalog/records/bucket.ts';
import { versionCodec, versionsIn } from '../../catalog/records/version.ts';
import { scanRecords } from '../../catalog/stored.ts';
import type { Storage } from '../../startup/storage.ts';

type ColdSize = Pick<ColdPlacement, 'usedBytes' | 'waitingBytes'>;
type Size = Pick<BucketStatus, 'usedBytes' | 'objects' | 'sizeIs' | 'countedAtMs'> & {
  readonly cold?: ColdSize | undefined;
};
type Count = {
  readonly versions: number;
  readonly objects: number;
  readonly usedBytes: number;
  readonly cold?: ColdSize;
};
type BackgroundCount = Count & { readonly countedAtMs: number; readonly dueAtMs: number };

/** A large bucket is counted again after this time, or after `pauseFactor` times the duration of its last count. */
const minPauseMs = 30_000;
const pauseFactor = 20;
/** A count that has been due for longer is dropped, because the last garbage collection probably knows better. */
const maxOverdueMs = 3_600_000;
/** A background count rests after this many versions, so that requests are not delayed. */
const versionsPerRest = 1_000;
const restMs = 5;
/** A bucket that is known to be large is still counted this far, which shows at once that it was emptied. */
const probedVersions = 1_000;

const sizeDecoder = versionCodec.only('isDeleteMarker', 'bytes', 'classId', 'isCold');

export class BucketSizes {
  readonly #storage: Storage;
  readonly #counts = new Map<BucketId, BackgroundCount>();
  /** The buckets that wait for a background count. The first one is being counted. */
  readonly #queue = new Map<BucketId, BucketRecord>();
  #droppedAtMs = Number.NEGATIVE_INFINITY;

  constructor(storage: Storage) {
    this.#storage = storage;
  }

  /**
   * Counts at most `maxCounted` versions. With 0, it only checks whether the bucket is empty, and with undefined it
   * reads no version at all. Neither starts a background count.
   */
  async of(bucket: BucketRecord, maxCounted: number | undefined, options: CallOptions = {}): Promise<Size> {
    const tracked = await quotaUsage(this.#storage.context.kv, bucket, options);
    if (tracked === undefined) return await this.#estimate(bucket, maxCounted, options);
    // The counter of a quota does not know the placements.
    const counted = bucket.cold && (await this.#estimate(bucket, maxCounted, options));
    const cold = counted?.sizeIs === 'at least' ? undefined : counted?.cold;
    return { usedBytes: tracked.bytes, objects: tracked.objects, sizeIs: 'exact', cold };
  }

  async #estimate(bucket: BucketRecord, maxCounted: number | undefined, options: CallOptions): Promise<Size> {
    const { context, collector } = this.#storage;
    const collected = collector.usageOf(bucket.id);
    const earlier = { usedBytes: collected?.bytes, objects: collected?.objects, sizeIs: 'earlier' } as const;
    if (maxCounted === undefined) return earlier;
    if (maxCounted === 0)
      return (await isEmpty(context.kv, bucket, options)) ? { usedBytes: 0, objects: 0, sizeIs: 'exact' } : earlier;

    const nowMs = context.clock.monotonicMs();
    this.#dropOldCounts(nowMs);
    const known = this.#counts.get(bucket.id);
    const limit =
      (known?.versions ?? collected?.objects ?? 0) > maxCounted ? Math.min(maxCounted, probedVersions) : maxCounted;
    const { versions, ...size } = await this.#count(bucket, { ...options, limit });
    if (versions <= limit) {
      this.#counts.delete(bucket.id);
      return { ...size, sizeIs: 'exact' };
    }
    if (known === undefined || nowMs >= known.dueAtMs) this.#enqueue(bucket);
    if (known !== undefined && known.versions > limit) {
      const { versions: _, dueAtMs: __, ...count } = known;
      return { ...count, sizeIs: 'earlier' };
    }
    return (collected?.objects ?? 0) > size.objects ? earlier : { ...size, sizeIs: 'at least' };
  }

  #dropOldCounts(nowMs: number): void {
    if (nowMs < this.#droppedAtMs + minPauseMs) return;
    this.#droppedAtMs = nowMs;
    for (const [id, { dueAtMs }] of this.#counts) if (nowMs > dueAtMs + maxOverdueMs) this.#counts.delete(id);
  }

  /** If the bucket has more than `limit` versions, `versions` is `limit` + 1. Without a limit, the count rests. */
  async #count(bucket: BucketRecord, { limit, ...options }: CallOptions & { readonly limit?: number }): Promise<Count> {
    const { kv, clock } = this.#storage.context;
    let [versions, objects, usedBytes] = [0, 0, 0];
    const cold = { usedBytes: 0, waitingBytes: 0 };
    const range = { ...versionsIn(bucket.id), pageSize: (limit ?? Number.POSITIVE_INFINITY) + 1 };
    for await (const { record } of scanRecords(kv, sizeDecoder, range, options)) {
      if (versions++ === limit) break;
      objects += record.isDeleteMarker ? 0 : 1;
      usedBytes += record.bytes;
      if (record.isCold === true) cold[showsAsCold(bucket, record) ? 'usedBytes' : 'waitingBytes'] += record.bytes;
      if (limit === undefined && versions % versionsPerRest === 0) await clock.sleep(restMs);
    }
    return { versions, objects, usedBytes, ...(bucket.cold && { cold }) };
  }

  #enqueue(bucket: BucketRecord): void {
    const isIdle = this.#queue.size === 0;
    this.#queue.set(bucket.id, bucket);
    // A count fails if the catalog is closed or unavailable. The next caller gets that error, or starts a new count.
    if (isIdle) this.#countQueued().catch(() => this.#queue.clear());
  }

  async #countQueued(): Promise<void> {
    const { clock } = this.#storage.context;
    for (const [id, bucket] of this.#queue) {
      const [countedAtMs, startMs] = [clock.wallMs(), clock.monotonicMs()];
      const count = await this.#count(bucket, {});
      const endMs = clock.monotonicMs();
      const dueAtMs = endMs + Math.max(minPauseMs, pauseFactor * (endMs - startMs));
      this.#counts.set(id, { ...count, countedAtMs, dueAtMs });
      this.#queue.delete(id);
    }
  }
}
