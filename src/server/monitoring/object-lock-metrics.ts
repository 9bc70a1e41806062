/** The metrics of object lock. */

import type { RequestRecord } from '../../api/s3/http/request-record.ts';
import type { Metrics } from '../../base/observe/metrics/metrics.ts';
import type { StatusGauge } from '../../store/admin/feature.ts';

export function defineObjectLock(gauge: StatusGauge): void {
  gauge('copyset_object_lock_buckets', 'Buckets that have object lock.', ({ objectLockBuckets }) => [
    { value: objectLockBuckets.length },
  ]);
}

/** Returns the function that counts a request. Each object of a DeleteObjects counts separately. */
export function objectLockMetrics(metrics: Metrics): (record: RequestRecord) => void {
  const help = 'Deletes and changes of retention that object lock has refused.';
  const refusals = metrics.counter('copyset_object_lock_refusals_total', help);
  refusals.add(0);
  return ({ error, objects }) => {
    if (error?.code === 'object.locked') refusals.add();
    if (objects !== undefined) refusals.add(objects.filter(({ isLocked }) => isLocked).length);
  };
}
