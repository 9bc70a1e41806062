/**
 * A site is *fit* for a bucket if it can commit, and has enough working volumes for that bucket's placement class. An
 * unfit site still answers, but is as good as down: it sends no heartbeat, counts as silent in a failover, confirms
 * nothing, and neither takes over nor releases a standby.
 *
 * Full volumes or a full catalog do not make a site unfit. The standby of a full home holds the same data, so the home
 * would only move back and forth.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { coldPlacingOf } from '../../../store/catalog/bucket-classes.ts';
import { type BucketRecord, classOf } from '../../../store/catalog/records/bucket.ts';
import type { ReplicatedBucket } from '../../../store/catalog/replicated.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';

/** Returns a sentence without its period that says why this site is unfit for the bucket, or undefined if it is fit. */
export async function whyUnfitFor(deps: SiteDependencies, bucket: ReplicatedBucket, { signal }: CallOptions) {
  const { name, sites, writeQuorum: quorum } = bucket;
  const because = (reason: string) =>
    `Site ${sites.self} cannot store bucket ${name}, because ${reason}. \`copyset status\` there says what to repair`;
  if (deps.isCatalogReadOnly?.() === true) return because('its catalog is read-only');
  const canWrite = await deps.context.blocks.canWrite(classOf(bucket), { quorum, signal });
  return canWrite ? undefined : because('too few of its volumes work');
}

/** Failed cold volumes leave a site fit, so that new objects still reach it. But its cold objects may be unreadable. */
export async function hasColdFailure({ context }: SiteDependencies, bucket: BucketRecord, { signal }: CallOptions) {
  const cold = coldPlacingOf(bucket);
  return cold !== undefined && !(await context.blocks.canWrite(classOf(cold), { quorum: cold.writeQuorum, signal }));
}

export async function isFit(deps: SiteDependencies, bucket: ReplicatedBucket, options: CallOptions): Promise<boolean> {
  return (await whyUnfitFor(deps, bucket, options)) === undefined;
}

/** Rejects with `site.refused` unless this site is fit for the bucket. */
export async function requireFit(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  options: CallOptions,
): Promise<void> {
  const problem = await whyUnfitFor(deps, bucket, options);
  if (problem !== undefined) throw new CopysetError('site.refused', problem);
}
