/** A home *releases* its set before it does anything without the standby. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { CopysetError, isCopysetError, needsForce, throwIfBug, toCopysetError } from '../../../../base/errors.ts';
import { sh } from '../../../../base/shell.ts';
import { type Issue, issue } from '../../../../contracts/admin/issues.ts';
import type { BucketRecord } from '../../../../store/catalog/records/bucket.ts';
import type { BucketSites } from '../../../../store/catalog/records/bucket-sites.ts';
import { isReplicated, type ReplicatedBucket } from '../../../../store/catalog/replicated.ts';
import type { Commit, Expectation } from '../../../../store/kv/kv.ts';
import { countStep, needsRelease } from '../../protocol/core/sets.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import type { ForcedOptions } from '../../replication.ts';
import { isClaim, isForeign, leaseMs, readEntry } from './arbiter.ts';
import { retireBucketRecords } from './migrate-arbiter.ts';
import { changeSets, ownSet, readSets, sidesWith } from './records.ts';

/**
 * Makes sure that `site` can neither take over this site's set nor answer for it, and resolves with what a commit must
 * expect to rely on that. Rejects with `precondition_failed` if the arbiter has a claim, with `conflict` if it shows
 * that this site was restored, and with the arbiter's error if that fails. The set gets ready again by itself.
 */
export async function releaseSet(deps: SiteDependencies, site: string, options: CallOptions): Promise<Expectation> {
  const { kv, clock } = deps.context;
  const sides = await sidesWith(deps, site, options);
  for (;;) {
    const before = await readSets(kv, site, options);
    if (before.record.state === 'released') return before.unchanged;
    const { record, replace } = await readEntry(sides, ownSet(sides), options);
    const { record: own } = await readSets(kv, site, options);
    if (isClaim(record)) throw new CopysetError('precondition_failed', `Site ${site} has taken over`, claimed);
    if (isForeign(record, own)) throw new CopysetError('conflict', 'it knows of changes that this site does not have');
    const epoch = record === undefined ? await retireBucketRecords(sides, options) : undefined;
    if (epoch !== undefined) {
      await replace({ state: 'overruled', count: own.count, epoch });
      continue;
    }
    // Leases are granted only while the set is ready, and a set that is arming has not been since its last release.
    let mayHaveLease = own.count > 0;
    const { record: disarmed } = await changeSets(
      sides,
      ({ state, count }) => {
        if (state === 'arming') mayHaveLease = false;
        return (state === 'arming' || state === 'ready') && { state: 'releasing', count: count + countStep };
      },
      options,
    );
    const { count } = disarmed;
    const leaseEndMs = clock.monotonicMs() + (mayHaveLease || own.state === 'ready' ? leaseMs : 0);
    const isWritten = record?.state === 'released' && record.count === count;
    if (disarmed.state !== 'releasing' || !(isWritten || (await replace({ state: 'released', count })))) continue;
    await clock.sleep(Math.max(0, leaseEndMs - clock.monotonicMs()), options);
    await changeSets(
      sides,
      (now) => now.state === 'releasing' && now.count === count && { state: 'released' },
      options,
    );
  }
}

const claimed = { details: { reason: 'claimed' } };

/**
 * The options that overrule the arbiter. With `force`, the home goes on if the arbiter does not answer, or shows that
 * the home was restored. `isGone` says that the standby has left the group; the home then goes on even if the standby
 * has taken over.
 */
type Overruling = ForcedOptions & { readonly isGone?: boolean };

/** Call this before the home stores `next`, and add the result to that commit. It releases the set if need be. */
export async function releaseStandby(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  next: BucketSites,
  { force, isGone, ...options }: Overruling,
): Promise<Commit> {
  const site = bucket.sites.standby?.site;
  if (site === undefined || !needsRelease(bucket.sites, next)) return {};
  try {
    return { expect: [await releaseSet(deps, site, options)] };
  } catch (error) {
    throwIfBug(error);
    if (isCopysetError(error) && error.details.reason === 'claimed' && isGone !== true)
      throw new CopysetError('precondition_failed', takenOverBy(bucket.name, site).message.slice(0, -1));
    if (force !== true) throw needsForce([mayTakeOver(bucket, toCopysetError(error).message)]);
    return {};
  }
}

/** Returns a sentence that describes the risk if `releaseStandby` would need `force`, and otherwise an empty list. */
export async function standbyRisks(
  deps: SiteDependencies,
  bucket: BucketRecord,
  next: BucketSites,
  options: CallOptions,
) {
  const site = bucket.sites?.standby?.site;
  if (site === undefined || !isReplicated(bucket) || !needsRelease(bucket.sites, next)) return [];
  if ((await readSets(deps.context.kv, site, options)).record.state === 'released') return [];
  try {
    const sides = await sidesWith(deps, site, options);
    await readEntry(sides, ownSet(sides), options);
    return [];
  } catch (error) {
    throwIfBug(error);
    return [mayTakeOver(bucket, toCopysetError(error).message)];
  }
}

function mayTakeOver({ name, sites: { standby } }: ReplicatedBucket, reason: string): string {
  return (
    `The arbiter cannot confirm that site ${standby?.site} will not take over bucket ${name}: ${reason}. Unless that ` +
    'site is down, both sites would accept writes.'
  );
}

export function takenOverBy(bucket: string, site: string): Issue {
  return issue(
    'arbiter.disagrees',
    { site, buckets: [bucket] },
    (offer) =>
      `The arbiter says that site ${site} has taken over bucket ${bucket}. Send clients there. If that site is down ` +
      `too, ${offer(sh`copyset failover ${bucket} --force`)} here takes the bucket back with its whole failover set, ` +
      `without the writes that site ${site} has accepted.`,
  );
}
