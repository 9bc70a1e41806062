/**
 * With automatic failover, the standby has the quota of the home. The log and a scan bring the home's record of the
 * bucket, but its quota cannot be copied like other settings, because each site counts its own usage. So the link sets
 * the quota as an operator would, before it moves past that record. A standby that confirms a position therefore
 * enforces the quota that the home enforced there.
 *
 * The home's record first shows a quota as pending, so the two sites count at the same time, while writes go on.
 *
 * A standby may have a quota from the time before the automatic failover, and nobody has asked to lift that. So it
 * keeps the smaller of the two, until an operator sets or removes the quota in the home (`isQuotaShared`).
 */
import { throwIfBug } from '../../../base/errors.ts';
import {
  completeQuotaRequest,
  finishPendingQuota,
  planQuotaRequest,
  sharesQuota,
} from '../../../store/catalog/quotas.ts';
import { type BucketRecord, requestedQuota } from '../../../store/catalog/records/bucket.ts';
import { countForQuota } from '../../../store/maintenance/pending-quotas.ts';
import { readHead } from '../protocol/messages.ts';
import { findUnchanged } from '../roles/store-roles.ts';
import type { LinkRun } from './link-run.ts';

/** An old record in the log may be from a time in which each site had its own quota. */
function isBinding(own: BucketRecord, { sites }: BucketRecord): boolean {
  return sharesQuota(own) && sites?.failsOverAutomatically === true && sites.standby?.site === own.sites?.self;
}

function wantedQuota(own: BucketRecord, home: BucketRecord): number | undefined {
  const [ownBytes, homeBytes] = [requestedQuota(own), requestedQuota(home)];
  // If only this site has the flag, it was the home, and has made a change that it never acknowledged.
  if (home.isQuotaShared === true || own.isQuotaShared === true || ownBytes === undefined) return homeBytes;
  return Math.min(ownBytes, homeBytes ?? ownBytes);
}

function isCountOverdue(own: BucketRecord, home: BucketRecord): boolean {
  return own.pendingQuotaBytes !== undefined && home.quotaBytes !== undefined;
}

/** Whether the link must call `followQuota` before it moves past this record of the home. */
export async function lacksQuota({ deps, bucket, call }: LinkRun, home: BucketRecord): Promise<boolean> {
  if (!isBinding(bucket, home)) return false;
  const { record: own } = await findUnchanged(deps.context.kv, bucket, call);
  return requestedQuota(own) !== wantedQuota(own, home) || isCountOverdue(own, home);
}

/** Gives a standby the quota in this record of the home. The run must make no other commit meanwhile. */
export async function followQuota(run: LinkRun, home: BucketRecord): Promise<void> {
  if (!isBinding(run.bucket, home)) return;
  await run.readBucket();
  const bytes = wantedQuota(run.bucket, home);
  if (bytes !== requestedQuota(run.bucket)) await request(run, bytes);
  while (isCountOverdue(run.bucket, home)) {
    await count(run);
    await run.readBucket();
  }
  // If this count fails, the link repeats it when the home's count has ended.
  if (run.bucket.pendingQuotaBytes !== undefined) void count(run).catch(throwIfBug);
}

/** The link makes the first commit, so that a process which was overtaken cannot bring an older quota back. */
async function request(run: LinkRun, bytes: number | undefined): Promise<void> {
  const { kv } = run.deps.context;
  const options = quotaOptions(run);
  let requested: BucketRecord = run.bucket;
  await run.transact(async () => {
    const plan = await planQuotaRequest(kv, run.bucket, bytes, options);
    requested = plan.bucket;
    return plan;
  });
  await completeQuotaRequest(kv, requested, bytes, options);
  await run.readBucket();
}

function count(run: LinkRun): Promise<void> {
  const { context, jobs, bucket } = run.deps;
  return jobs === undefined
    ? finishPendingQuota(context.kv, bucket.name, quotaOptions(run))
    : countForQuota(context, jobs, bucket.name, run.call);
}

function quotaOptions({ deps, call }: LinkRun) {
  return { ...call, clock: { wallMs: () => deps.context.stamps.nowMs() } };
}

/** Asks for the home's quota once, because a link may be past its record without having looked at it. */
export async function compareQuotaOnce(run: LinkRun): Promise<void> {
  if (!sharesQuota(run.bucket) || run.link.hasComparedQuota === true) return;
  await followQuota(run, (await run.ask(readHead, { beginsScan: false })).bucket);
  await run.transact(() => ({ link: { hasComparedQuota: true } }));
}
