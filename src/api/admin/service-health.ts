/** The part of `status` about lifecycle rules, encryption and cache tiers. */

import type { CallOptions } from '../../base/async/abort.ts';
import { type CacheTierStatus, describeTierTrouble } from '../../clients/admin/cache-tiers.ts';
import { type Issue, issue } from '../../clients/admin/issues.ts';
import type { CacheTier } from '../../store/cache/cache-tier.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import type { NodeReport } from '../../store/cluster/node-calls.ts';
import { encryptionProblems, encryptionStatus } from './encryption.ts';
import { lifecycleHealth } from './lifecycle-service.ts';
import type { ServiceParts } from './service-parts.ts';

type Sources = {
  readonly buckets: readonly BucketRecord[];
  /** The reports of the other nodes, by name. */
  readonly reports: ReadonlyMap<string, NodeReport>;
};

export async function serviceHealth(parts: ServiceParts, { buckets, reports }: Sources, options: CallOptions) {
  const lifecycle = await lifecycleHealth({ ...parts.storage.context, clock: parts.date.steady }, buckets, options);
  const encryption = await encryptionStatus(parts, options);
  const cacheTiers = await Promise.all(parts.tiers.map(tierStatus));
  return {
    fields: { encryption, lifecycle: lifecycle.statuses, cacheTiers },
    issues: [...encryptionProblems(encryption, reports), ...lifecycle.issues, ...cacheTiers.flatMap(tierWarnings)],
  };
}

async function tierStatus(tier: CacheTier): Promise<CacheTierStatus> {
  await tier.check();
  const { hits, misses } = tier.usage();
  return { tier: tier.name, hits, misses, offline: tier.offline, readOnly: tier.readOnly };
}

/** Reads continue without a cache tier, so its failure is only a warning. */
function tierWarnings(tier: CacheTierStatus): Issue[] {
  const trouble = describeTierTrouble(tier);
  return trouble === undefined ? [] : [issue('cache.failed', {}, `Cache tier ${tier.tier}: ${trouble}`)];
}
