/** The part of `status` about the cache tiers on other servers, as this node sees them. */
import { type CacheTierStatus, describeTierTrouble } from '../../../contracts/admin/cache-tiers.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import type { CacheTier } from '../../cache/cache-tier.ts';

/** Asks the servers of the tier first, so that the result is current. */
export async function checkTier(tier: CacheTier): Promise<CacheTierStatus> {
  await tier.check();
  return lastStatusOf(tier);
}

/** Reads continue without a cache tier, so its failure is only a warning. */
export function tierWarnings(tier: CacheTier): Issue[] {
  const trouble = describeTierTrouble(lastStatusOf(tier));
  return trouble === undefined ? [] : [issue('cache.failed', {}, `Cache tier ${tier.name}: ${trouble}`)];
}

function lastStatusOf(tier: CacheTier): CacheTierStatus {
  const { hits, misses } = tier.usage();
  return { tier: tier.name, hits, misses, offline: tier.offline, readOnly: tier.readOnly };
}
