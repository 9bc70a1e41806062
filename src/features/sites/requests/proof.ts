/** Holds back the requests to a failover set until this site has proof that it is current; see roles/sets/leases.ts. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { findBucket } from '../../../store/catalog/buckets.ts';
import { isReplicated, type ReplicatedBucket } from '../../../store/catalog/replicated.ts';
import { setOf, targetSetOf } from '../protocol/core/sets.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { type Leases, maxProofWaitMs, withoutProof } from '../roles/sets/leases.ts';
import { isReady } from '../roles/sets/records.ts';

type Dependencies = SiteDependencies & { readonly leases: Leases };

/** A home looks this often at whether it has been replaced, and a standby waits this long before it forwards. */
const waitMs = 500;

/**
 * Resolves with whether this site may answer from its copy. If not, the home must answer. A home waits for its proof,
 * and rejects with `site.unreachable` if none arrives. Whatever the answer rests on must be read afterwards.
 */
export async function mayAnswerFor(
  deps: Dependencies,
  found: ReplicatedBucket,
  { signal }: CallOptions,
): Promise<boolean> {
  const { leases, context } = deps;
  const sinceMs = context.clock.monotonicMs();
  for (let bucket = found; ;) {
    const { self } = bucket.sites;
    const set = setOf(bucket.sites);
    if (targetSetOf(bucket.sites)?.standby === self) {
      if (set === undefined || !isReady(bucket)) return false;
      if (await leases.holds(set.home, 'standby', { signal, waitMs, untilRefused: true })) return true;
    } else {
      if (set?.home !== self || bucket.sites.hold === 'restored') return true;
      if (await leases.holds(set.standby, 'home', { signal, waitMs, sinceMs })) return true;
      if (context.clock.monotonicMs() >= sinceMs + maxProofWaitMs) throw withoutProof(set.standby);
    }
    const { record } = await findBucket(context.kv, bucket.name, { signal });
    if (!isReplicated(record)) return true;
    if (set?.standby === self && record.sites.home !== self) return false;
    bucket = record;
  }
}
