/**
 * With automatic failover, the home *releases* a standby that keeps failing, so that writes go on without it. A standby
 * fails if it is silent, unfit or full, or if its link has stopped. A slow one does not fail, so it stays.
 *
 * Whatever waits for the standby sees these failures first, so it also releases the standby, on any node. That is safe,
 * because the arbiter and the commit of the new roles are both fenced. The standby is then `behind`, and gets ready
 * again like the old home after a failover.
 */
import { type CallOptions, LinkedAbort } from '../../../base/async/abort.ts';
import { settlesWithin } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import type { BucketSites } from '../../../store/catalog/records/bucket-sites.ts';
import { releasesLostStandby } from '../protocol/core/change-roles.ts';
import { haveRolesChanged, rolesChanged } from '../protocol/problems.ts';
import type { Partner } from './agree.ts';
import { requireFit } from './fitness.ts';
import { leaseMs, maxSilenceMs } from './sets/arbiter.ts';
import { releaseStandby } from './sets/release.ts';
import { changeSites, findUnchanged } from './store-roles.ts';

type Call = (options: CallOptions) => Promise<unknown>;

const pauseMs = 500;
/** The release itself waits for the end of the standby's lease. */
const maxFailingMs = maxSilenceMs - leaseMs;
/** A call may have worked for most of its time, so only its end counts towards the standby's failure. */
const maxCountedMs = maxSilenceMs / 2;

/**
 * Runs a call to the standby, which must reject with `site.unreachable` if the standby fails. If the bucket releases a
 * lost standby, the call is repeated until it succeeds or the standby is released. In that case, the function rejects
 * with `conflict`, and the caller must read the bucket again. It rejects with `site.unreachable` if the standby cannot
 * be released.
 */
export async function untilDoneOrReleased(standby: Partner, call: Call, options: CallOptions): Promise<void> {
  const { deps, bucket } = standby;
  const { clock, kv } = deps.context;
  if (!releasesLostStandby(bucket.sites)) return void (await call(options));
  let failingSinceMs: number | undefined;
  for (;;) {
    const beganMs = clock.monotonicMs();
    try {
      return await whileRolesLast(standby, call, options);
    } catch (error) {
      if (!isCopysetError(error, 'site.unreachable')) throw error;
      failingSinceMs ??= Math.max(beganMs, clock.monotonicMs() - maxCountedMs);
      if (clock.monotonicMs() - failingSinceMs >= maxFailingMs) throw await release(standby, error, options);
    }
    await clock.sleep(pauseMs, options);
    await findUnchanged(kv, bucket, options);
  }
}

/** A call to a site that has lost power hangs for long, so it is given up when another caller has released the site. */
async function whileRolesLast({ deps, bucket }: Partner, call: Call, options: CallOptions): Promise<void> {
  const { clock, kv } = deps.context;
  using abort = new LinkedAbort(options.signal);
  const calling = call({ signal: abort.signal });
  try {
    while (!(await settlesWithin(calling, pauseMs, { clock }))) await findUnchanged(kv, bucket, options);
  } catch (error) {
    abort.abort(error);
    throw error;
  }
  await calling;
}

/** Releases the standby, and resolves with the error that ends the caller's wait. */
async function release(standby: Partner, failure: CopysetError, options: CallOptions): Promise<unknown> {
  try {
    await releaseBucket(standby, options, failure);
    return rolesChanged(standby.bucket.name);
  } catch (error) {
    throwIfBug(error);
    // `status` shows what prevents the release, and the client needs to hear only of the standby.
    return haveRolesChanged(error) ? error : failure;
  }
}

/** Makes the writes to the bucket stop waiting for the standby. That needs the release of the bucket's whole set. */
export async function releaseBucket({ deps, bucket, site }: Partner, options: CallOptions, error?: CopysetError) {
  const plan = async (own: BucketSites) => {
    if (own.hold !== undefined) throw new CopysetError('conflict', 'This site accepts no writes at the moment');
    await requireFit(deps, bucket, options);
    const sites = { ...own, standby: { site, state: 'behind' as const }, changeCount: own.changeCount + 1 };
    return { sites, also: await releaseStandby(deps, bucket, sites, options) };
  };
  await changeSites(deps, bucket, plan, options);
  deps.log.warn('A bucket is unprotected, because its standby has failed.', { bucket: bucket.name, error });
}
