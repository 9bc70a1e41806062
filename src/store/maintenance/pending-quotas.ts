/** Changes quotas. The count for a first quota runs as a job, which is continued if its process has stopped. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Jobs } from '../../base/jobs/jobs.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import { findBucket } from '../catalog/buckets.ts';
import { finishPendingQuota, requestQuota, sharesQuota } from '../catalog/quotas.ts';
import type { BucketRecord } from '../catalog/records/bucket.ts';
import { quotaCountKey } from '../catalog/records/quota-count.ts';
import type { Revision } from '../kv/kv.ts';
import { withRetriedReads } from '../kv/retried-reads.ts';
import type { ObjectContext } from '../object/context.ts';
import type { ObjectStore } from '../object/store.ts';

type Context = Pick<ObjectContext, 'kv' | 'clock' | 'stamps' | 'buckets'>;

const isPending = (bucket: BucketRecord) => bucket.pendingQuotaBytes !== undefined;

/** `store` must have the guards that the S3 API has. */
type QuotaDependencies = {
  readonly context: Context;
  readonly jobs: Jobs;
  readonly store: Pick<ObjectStore, 'changeBucket'>;
};

/** Sets or removes a quota. Resolves when it is in force here, and in a standby that could take over by itself. */
export async function changeQuota(
  { context, jobs, store }: QuotaDependencies,
  { bucket, bytes }: { readonly bucket: string; readonly bytes?: number | undefined },
  call: CallOptions = {},
): Promise<void> {
  const { kv, stamps } = context;
  const isShared = async () => sharesQuota((await findBucket(kv, bucket, call)).record);
  const wasShared = await isShared();
  const state = await requestQuota(kv, bucket, bytes, { ...call, clock: { wallMs: () => stamps.nowMs() } });
  if (state === 'pending') await countForQuota(context, jobs, bucket, call);
  // This change of a shared setting follows the quota in the bucket's log, and the standby confirms it with all before.
  if (wasShared || (await isShared())) await store.changeBucket(bucket, { isQuotaShared: true }, call);
}

/** The job goes on if the caller stops waiting. A second call waits for the same job. */
export function countForQuota(
  { kv, clock, stamps }: Context,
  jobs: Jobs,
  bucket: string,
  call: CallOptions,
): Promise<void> {
  const id = jobs.start({ kind: 'quota-count', bucket, unit: 'records' }, (job) =>
    finishPendingQuota(withRetriedReads(kv, clock), bucket, {
      signal: job.signal,
      clock: { wallMs: () => stamps.nowMs() },
      onProgress: (versions) => job.advance(versions),
    }),
  );
  return jobs.finished(id, call);
}

export class PendingQuotas {
  static readonly pauseMs = 30_000;
  readonly #context: Context;
  readonly #jobs: Jobs;
  /** For each pending quota, the commit that had last written its count in the previous round. */
  #written: ReadonlyMap<BucketId, Revision> = new Map();

  constructor(context: Context, jobs: Jobs) {
    this.#context = context;
    this.#jobs = jobs;
  }

  async round(call: CallOptions): Promise<void> {
    const { kv, buckets } = this.#context;
    const written = new Map<BucketId, Revision>();
    const stopped: string[] = [];
    for (const record of await buckets.where(isPending, call)) {
      const revision = (await kv.get(quotaCountKey(record.id), call))?.revision ?? 0;
      written.set(record.id, revision);
      if (this.#written.get(record.id) === revision) stopped.push(record.name);
    }
    this.#written = written;
    for (const bucket of stopped) await countForQuota(this.#context, this.#jobs, bucket, call);
  }
}
