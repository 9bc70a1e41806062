/**
 * In a protected pair, each site makes its *partner* the standby of its buckets, with automatic failover. A new bucket
 * has those roles from the start (names/create-bucket.ts). This job protects the others: those from before the pair,
 * restored ones, and those that were beyond the limit. It makes the same change as `copyset bucket replicate`.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { deadline } from '../../../base/clock.ts';
import { isCopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import { isReplicated, type ReplicatedBucket } from '../../../store/catalog/replicated.ts';
import { type GroupView, isSiteFailure } from '../peers.ts';
import { pairStateOf } from '../protocol/core/change-roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { rolesChanged } from '../protocol/problems.ts';
import { trySetRoles } from './bucket-sites.ts';
import { inheritedSites } from './fork-sites.ts';
import { moveHere } from './move-home.ts';
import { becomeActive } from './sets/active-site.ts';
import { isReady, membersOf, readPair } from './sets/records.ts';

const maxAttemptMs = 10_000;
const maxExplanationMs = 1_000;

/** Whether the bucket is protected by the pair and is in no third site. Clients may delete only such a bucket. */
export function belongsToPair({ sites }: ReplicatedBucket, { self, partner }: GroupView): boolean {
  const { home, replicas, failsOverAutomatically } = sites;
  return failsOverAutomatically === true && [home, ...replicas].every((site) => site === self.name || site === partner);
}

/** Runs one round of the job. `status` reports the buckets that it cannot protect. */
export async function protectBuckets(deps: SiteDependencies, group: GroupView, options: CallOptions): Promise<void> {
  const { partner } = group;
  if (partner === undefined) return;
  const missing = (await deps.context.buckets.all(options)).filter((each) => pairStateOf(each, partner) === 'missing');
  // The buckets that are replicated already come first, because the limit does not stop them.
  for (const bucket of missing.toSorted((left, right) => Number(isReplicated(right)) - Number(isReplicated(left)))) {
    using limit = deadline(deps.context.clock, maxAttemptMs, `the answer of site ${partner}`, options);
    const error = await protect(deps, bucket, { ...group, partner }, { signal: limit.signal });
    const stopsAll = isSiteFailure(error) ? error.code !== 'site.not_home' : isCopysetError(error, 'request.too_large');
    if (stopsAll || options.signal?.aborted === true) return;
  }
}

/**
 * Gives the pair's buckets and its active role one site, because the balancer's site could not serve the other one's
 * buckets while the link is cut. It leaves alone the homes that an operator has chosen in both sites.
 */
export async function gatherBuckets(deps: SiteDependencies, { self }: GroupView, options: CallOptions): Promise<void> {
  const pair = await readPair(deps, options);
  if (pair === undefined) return;
  const { partner, isActive, sets } = pair;
  const theirs = await membersOf(deps, { home: partner, standby: self.name }, options);
  if (isActive) {
    const move = { ...options, isTemporary: sets.record.isTemporary === true, abortsUploads: false };
    for (const bucket of theirs.filter((each) => each.sites.movesToActive === true && isReady(each)))
      await moveHere(deps, bucket, move).catch(throwIfBug);
    return;
  }
  // The first active site was chosen by its number, and may have none of the buckets of an earlier release.
  const isPlaced = ({ sites }: ReplicatedBucket) => sites.movesToActive !== true;
  if (sets.record.term > 0 || theirs.some(isPlaced)) return;
  const members = await membersOf(deps, { home: self.name, standby: partner }, options);
  const own = members.filter(isPlaced);
  // A bucket that an operator has just moved here must not pull all others after it.
  const wasMoved = theirs.length > 0 && own.some(({ sites }) => sites.inherited !== undefined);
  if (own.length === 0 || wasMoved || sets.record.state !== 'ready') return;
  const move = own.some(({ sites }) => sites.former?.home === partner) ? 'planned' : 'for-good';
  await becomeActive(deps, move, options).catch(throwIfBug);
}

/** See `Replication.whyUnprotected`. */
export async function whyUnprotected(deps: SiteDependencies, bucket: BucketRecord, options: CallOptions) {
  const group = await deps.readGroup(options);
  if (group?.partner === undefined) return undefined;
  const { partner } = group;
  using limit = deadline(deps.context.clock, maxExplanationMs, `the answer of site ${partner}`, options);
  const error = await protect(deps, bucket, { ...group, partner }, { signal: limit.signal, isDryRun: true });
  return error === undefined || error.code === 'conflict' ? undefined : error.message.replace(/\.?$/, '.');
}

/**
 * Resolves with the reason if the bucket cannot be protected. It gives way to any change of the roles since the bucket
 * was read.
 */
async function protect(
  deps: SiteDependencies,
  bucket: BucketRecord,
  group: GroupView & { readonly partner: string },
  options: CallOptions & { readonly isDryRun?: boolean },
) {
  const { name, sites } = bucket;
  const { partner } = group;
  // A standby that an operator has chosen promises that no write goes without it, and the pair keeps that promise.
  const keepsLostStandby = sites?.standby !== undefined || bucket.inheritedRoles?.keepsLostStandby === true;
  const roles = { standby: partner, failsOverAutomatically: true, keepsLostStandby, movesToActive: true };
  const change = { ...roles, sites: [...(sites?.replicas ?? []), ...inheritedSites(bucket, group), partner] };
  const check = (now: BucketRecord) => {
    if (now.sites?.changeCount !== sites?.changeCount || now.sites?.epoch !== sites?.epoch) throw rolesChanged(name);
  };
  try {
    await trySetRoles(deps, bucket, { group, name, change, check }, options);
    return undefined;
  } catch (error) {
    throwIfBug(error);
    return toCopysetError(error);
  }
}
