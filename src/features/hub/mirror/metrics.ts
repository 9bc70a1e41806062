/** The metrics of the hub's mirror. Each node counts its own requests to the upstream. */

import type { Metrics } from '../../../base/observe/metrics/metrics.ts';
import type { MirrorCounters } from '../../hub/mirror/upstream.ts';

export function mirrorMetrics(metrics: Metrics): MirrorCounters {
  const requests = metrics.counter('copyset_hub_upstream_requests_total', 'Requests to the upstream hub, by result.');
  const fetchedBytes = metrics.counter('copyset_hub_fetched_bytes_total', 'Bytes of files from the upstream hub.');
  const mismatches = metrics.counter('copyset_hub_hash_mismatches_total', 'Fetched files that had a wrong hash.');
  for (const result of ['ok', 'refused', 'throttled', 'failed']) requests.add(0, { result });
  for (const counter of [fetchedBytes, mismatches]) counter.add(0);
  return { requests, fetchedBytes, mismatches };
}
