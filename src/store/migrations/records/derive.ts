/** Writes the records that follow from others, after all of those have today's format. */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { finishPendingQuota } from '../../catalog/quotas.ts';
import { bucketCodec, bucketRange } from '../../catalog/records/bucket.ts';
import { bucketCountCodec, bucketCountKey } from '../../catalog/records/bucket-count.ts';
import { scanRecords } from '../../catalog/stored.ts';
import type { Kv } from '../../kv/kv.ts';

export async function deriveRecords(kv: Kv, _level: number, options: CallOptions & { clock: Clock }): Promise<void> {
  let buckets = 0;
  for await (const { record } of scanRecords(kv, bucketCodec, bucketRange, options)) {
    buckets++;
    if (record.pendingQuotaBytes !== undefined) await finishPendingQuota(kv, record.name, options);
  }
  if (buckets > 0)
    await kv.commit({ put: [{ key: bucketCountKey(0), value: bucketCountCodec.encode({ buckets }) }] }, options);
}
