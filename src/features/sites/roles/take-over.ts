/**
 * Makes this site the home of a bucket. If the home answers, that is a planned move (move-home.ts). Otherwise it is a
 * forced failover, in which the operator asserts that the home is down:
 *
 * 1. This site asks the other sites what they have. If one of them is a better successor, that site takes over first,
 *    and then hands over to this site.
 * 2. The successor commits new roles with a higher epoch. Its links from the old home can then commit nothing more.
 * 3. In a multi-primary bucket, it catches up with the writers that have answered. They learn the epoch from that call,
 *    and stop reading from the old home. The successor then knows every decision of the old home that has survived.
 *
 * The old home learns the epoch at its first contact with any of these sites, and starts over (core/roles.ts).
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { orForce, orRun } from '../../../contracts/admin/advice.ts';
import type { TakeOver } from '../../../contracts/admin/replication-status.ts';
import { findBucket } from '../../../store/catalog/buckets.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import type { BucketSites } from '../../../store/catalog/records/bucket-sites.ts';
import {
  isReplicated,
  type ReplicatedBucket,
  readOwnReport,
  sitesOf,
  sourcesOf,
} from '../../../store/catalog/replicated.ts';
import { answering, isSiteFailure, type PeerMethod } from '../peers.ts';
import { returningStandby } from '../protocol/core/change-roles.ts';
import { haveSameRoles } from '../protocol/core/roles.ts';
import { setOf } from '../protocol/core/sets.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { type Copy, readLostInMove, requestFailover } from '../protocol/messages.ts';
import { remedyOf, rolesChanged } from '../protocol/problems.ts';
import type { TakeOverOptions } from '../replication.ts';
import { askAbout, findAgreed, type Partner, withCurrentRoles } from './agree.ts';
import { catchUpWith } from './catch-up.ts';
import { askForCopies, describeCopy } from './copies.ts';
import { requireFit } from './fitness.ts';
import { type MoveOptions, moveHere } from './move-home.ts';
import { incomplete, raiseEpoch } from './raise-epoch.ts';
import { findSuccessor, mayBeOutdated, overruleSet, refusePartOfSet, seizeSet } from './sets/force.ts';
import { sidesWith } from './sets/records.ts';
import { adoptNewerRoles, changeSites, findUnchanged } from './store-roles.ts';

/** The copies of this site and of the sites that answer and have the same roles, by the name of the site. */
type Survey = { readonly bucket: ReplicatedBucket; readonly copies: ReadonlyMap<string, Copy> };

/** In the worst case, a takeover needs a failover to another site, two steps to become a writer, and a planned move. */
const maxSteps = 4;

/** See `Replication.previewTakeOver`. */
export function previewTakeOver(deps: SiteDependencies, name: string, options: CallOptions): Promise<TakeOver> {
  const preview = async (record: BucketRecord): Promise<TakeOver> => {
    const found = await survey(deps, record, options);
    const plan = await describe(deps, found, options);
    if (plan.kind !== 'planned') return plan;
    const { uploads, keys, locks } = await askAbout(
      { deps, bucket: found.bucket, site: plan.from },
      readLostInMove,
      {},
      options,
    );
    return {
      ...plan,
      lostUploads: uploads === 0 ? undefined : { count: uploads, keys },
      lostLocks: locks || undefined,
    };
  };
  return withCurrentRoles(deps, name, preview, options);
}

/** See `Replication.takeOver`. It surveys the sites again after each step, until this site is the home. */
export async function takeOver(deps: SiteDependencies, name: string, request: TakeOverOptions) {
  const { force, isOfSite: isTemporary, abortsUploads = force === true, ...options } = request;
  const plans: TakeOver[] = [];
  const step = async (record: BucketRecord) => {
    const found = await survey(deps, record, options);
    const plan = await describe(deps, found, options);
    if (plan.kind === 'forced' && isTemporary !== true) await refusePartOfSet(deps, found.bucket, options);
    if (plan.kind === 'forced' && force !== true) throw homeCannotHandOver(found.bucket);
    plans.push(plan);
    const wasForced = plans.some(({ kind }) => kind === 'forced');
    await carryOut(deps, found, plan, { ...options, isTemporary: isTemporary === true || wasForced, abortsUploads });
    const { sites } = (await findBucket(deps.context.kv, name, options)).record;
    // The home may have released the standby after the survey.
    if (plan.kind === 'forced' && sites?.losslessAt === undefined)
      plans[plans.length - 1] = { ...plan, isLossless: false };
    return sites;
  };
  for (let steps = 0; steps < maxSteps; steps++) {
    const sites = await withCurrentRoles(deps, name, step, options);
    if (sites?.home === sites?.self && sites?.hold !== 'restored')
      return plans.find(({ kind }) => kind === 'forced') ?? (plans[0] as TakeOver);
    // This site has forced a failover and is still not the home, so another site has forced one at the same time and
    // has won. Forcing again would overrule that site, which only the operator may decide.
    if (plans.at(-1)?.kind === 'forced' && plans.at(-1)?.via === undefined) break;
  }
  const advice = `Check which site is the home now ${orRun('`copyset status`')}`;
  throw new CopysetError('conflict', `The sites of bucket ${name} changed during the failover. ${advice}`);
}

async function carryOut(
  deps: SiteDependencies,
  found: Survey,
  { kind, via }: TakeOver,
  { isTemporary, abortsUploads, ...options }: MoveOptions,
) {
  const { bucket } = found;
  if (kind === 'none') return await finishTakeOver(deps, bucket, options);
  if (kind === 'planned')
    return await moveHere(deps, bucket, { ...options, isTemporary, abortsUploads }).catch(explainFailedMove(bucket));
  if (via === undefined) return void (await forceHere(deps, found, options));
  const { roles } = await askAbout({ deps, bucket, site: via }, requestFailover, {}, options);
  await adoptNewerRoles(deps, bucket, roles, options);
}

function explainFailedMove({ name, sites: { home } }: ReplicatedBucket) {
  return (cause: unknown) => {
    // A home that is busy with another move is healthy, and its error already says what to do.
    if (!isSiteFailure(cause) || cause.code === 'site.not_home') throw cause;
    const problem = `Site ${home} could not hand over bucket ${name}: ${cause.message}`;
    const advice =
      cause.code === 'timeout'
        ? 'Try again when its links are in sync, or pause the clients that write to it'
        : `A failover is forced only if the home is silent, so stop site ${home} if you cannot repair it`;
    throw new CopysetError(cause.code, `${problem}. ${advice}`, { cause });
  };
}

function homeCannotHandOver({ name, sites: { home, self } }: ReplicatedBucket): CopysetError {
  const state = home === self ? 'was restored or replaced' : 'does not answer or accepts no writes';
  const advice = `To fail over to site ${self} anyway, and perhaps lose recent writes, force it ${orForce}`;
  return new CopysetError('precondition_failed', `Site ${home}, the home of bucket ${name}, ${state}. ${advice}`);
}

/** Creates the method with which another site asks this site, as the better successor, to take over first. */
export function serveFailovers(deps: SiteDependencies): PeerMethod {
  return answering(requestFailover, async (request, peer, options) => {
    const bucket = await findAgreed(deps, request, peer, options);
    return { roles: await forceHere(deps, await survey(deps, bucket, options), options) };
  });
}

/** Runs step 1. Rejects with `conflict` if another site has newer roles. */
async function survey(deps: SiteDependencies, bucket: BucketRecord, options: CallOptions): Promise<Survey> {
  if (!isReplicated(bucket)) throw new CopysetError('precondition_failed', `Bucket ${bucket.name} is not replicated`);
  const { self, home: source } = bucket.sites;
  const copies = new Map<string, Copy>();
  const askSite = async (site: string) => {
    const [copy] = (await askForCopies(deps, { site, buckets: [bucket], source, isForFailover: true }, options)) ?? [];
    if (copy === undefined) return;
    if (haveSameRoles(copy.roles, bucket.sites)) copies.set(site, copy);
    else await adoptNewerRoles(deps, bucket, copy.roles, options);
  };
  await Promise.all(sitesOf(bucket.sites).flatMap((site) => (site === self ? [] : askSite(site))));
  const { record } = await findUnchanged(deps.context.kv, bucket, options);
  return { bucket: record, copies: copies.set(self, await describeCopy(deps, record, source, options)) };
}

/** Decides from the survey whether a takeover is needed, whether it must be forced, and what it may lose. */
async function describe(deps: SiteDependencies, found: Survey, options: CallOptions): Promise<TakeOver> {
  const { bucket, copies } = found;
  const { home, self, replicas } = bucket.sites;
  if (home !== self) await requireFit(deps, bucket, options);
  const silentSites = replicas.filter((site) => !copies.has(site));
  const ends = { bucket: bucket.name, from: home, to: self, silentSites, pendingChanges: 0, pendingBytes: 0 };
  // A writer that fails during step 3 would hold up the new home forever, so the failover can be forced again.
  const isStuck = home === self && bucket.sites.hold === 'taking-over' && !sourcesOf(bucket.sites).every(isWriting);
  const report = (await readOwnReport(deps.context.kv, bucket, home, options))?.record;
  // A planned move would fail while this site's link has stopped. The link's problem says what to do first.
  if (isWriting(home) && report?.problem !== undefined)
    throw new CopysetError('precondition_failed', report.problem.replace(/\.$/, ''));
  // If the arbiter says that the standby has replaced this home, the bucket must be taken back from that site by force.
  const rival = await findSuccessor(deps, bucket, options);
  if (rival !== undefined && !copies.has(rival.site)) {
    const others = silentSites.filter((site) => site !== rival.site);
    return { ...ends, from: rival.site, silentSites: others, kind: 'forced', isLossless: false };
  }
  if (isWriting(home)) requireReturningStandby(found);
  if (isWriting(home) && home !== self && (await deps.mayHaveLostObjects?.(options)) === true) throw lacksData(bucket);
  if (isWriting(home) && !isStuck) return { ...ends, kind: home === self ? 'none' : 'planned', isLossless: true };
  const successor = home === self ? self : chooseSuccessor(found);
  return {
    ...ends,
    kind: 'forced',
    isLossless: await hasEveryWrite(deps, found, successor, options),
    via: successor === self ? undefined : successor,
    watermarkMs: report?.watermarkMs,
    // A home that has lost the bucket still answers, but no longer says what this site lacks.
    lastContactMs: remedyOf(report ?? {}) === 'failover' ? undefined : report?.contactMs,
    pendingChanges: report?.pendingChanges ?? 0,
    pendingBytes: report?.pendingBytes ?? 0,
  };

  function isWriting(site: string): boolean {
    return copies.get(site)?.state === 'writing';
  }
}

/** A site whose disks were replaced has the records of all writes, so only it can tell that it lacks their data. */
function lacksData({ name, sites: { self } }: ReplicatedBucket): CopysetError {
  return new CopysetError(
    'precondition_failed',
    `Site ${self} cannot become the home of bucket ${name}, because it has lost objects or is still searching for ` +
      `them. Verify the sites and repair the differences ${orRun('`copyset site verify --repair`')}, and then ` +
      'check the status there',
  );
}

/** Throws if a move to this site would make writes wait for a standby that does not answer. */
function requireReturningStandby({ bucket: { name, sites }, copies }: Survey): void {
  const standby = returningStandby(sites, sites.self);
  if (standby === undefined || copies.has(standby) || sites.standby?.state === 'behind') return;
  throw new CopysetError(
    'precondition_failed',
    `Writes to bucket ${name} would fail, because site ${standby} would be its standby again, and is down or cannot ` +
      'store it. ' +
      `Try again when it is back, or fail back without moving anything ${orRun('`copyset failback --stay`')} ` +
      `and then fail the bucket over ${orRun(cmd`copyset failover ${name}`)}`,
  );
}

/** Whether `site` is the ready standby, and neither the arbiter nor another replica knows of a write that it lacks. */
async function hasEveryWrite(deps: SiteDependencies, { bucket, copies }: Survey, site: string, options: CallOptions) {
  const { standby } = bucket.sites;
  if (standby?.site !== site || standby.state !== 'ready') return false;
  const applied = copies.get(site)?.applied;
  // No replica gets a change before the standby has it, not even in a scan. So if a replica is ahead, the standby was
  // restored or dismissed.
  if (copies.values().some((copy) => (copy.applied?.sequence ?? 0) > (applied?.sequence ?? 0))) return false;
  return !(await mayBeOutdated(deps, bucket, options));
}

/**
 * Returns the best site to take over. A writer is better than a replica that only follows. Among followers, the site
 * that has received the most is best, and then the ready standby. This site wins a tie.
 */
function chooseSuccessor({ bucket, copies }: Survey): string {
  const { self, replicas, standby, home } = bucket.sites;
  const merits = (site: string) => {
    const { state, applied, appliedOfNext = 0 } = copies.get(site) ?? {};
    if (state === 'writing') return [2];
    if (state !== 'following') return [0];
    return [1, applied?.sequence ?? 0, appliedOfNext, site === standby?.site && standby.state === 'ready' ? 1 : 0];
  };
  const isBetter = (left: string, right: string) =>
    (merits(left)
      .map((merit, at) => merit - (merits(right)[at] ?? 0))
      .find((difference) => difference !== 0) ?? 0) > 0;
  const best = replicas.reduce((sofar, site) => (isBetter(site, sofar) ? site : sofar), self);
  if (merits(best)[0] === 0) throw incomplete(bucket, copies.get(home)?.state === 'restored');
  return best;
}

/** Runs steps 2 and 3, and resolves with the new roles. */
async function forceHere(deps: SiteDependencies, found: Survey, options: CallOptions): Promise<BucketSites> {
  const { bucket, copies } = found;
  const { self, home, hold } = bucket.sites;
  await requireFit(deps, bucket, options);
  const isSurvivor = (site: string) => site !== self && site !== home && copies.get(site)?.state === 'writing';
  // An operator who forces a failover in a restored home wants its old copy to win. The other writers have the changes
  // that it has forgotten, so they must start over instead of sending them.
  const survivors = hold === 'restored' ? [] : [...copies.keys()].filter(isSurvivor);
  const isSeized = setOf(bucket.sites)?.standby === self;
  if (isSeized) await seizeSet(await sidesWith(deps, home, options), options);
  // A bucket whose set was ready has failed over with it.
  const { record } = await findBucket(deps.context.kv, bucket.name, options);
  const isTaken = isSeized && record.id === bucket.id && record.sites?.home === self;
  const raise = async () => {
    const isLossless = await hasEveryWrite(deps, found, self, options);
    const lastEpoch = (await findSuccessor(deps, bucket, options))?.epoch;
    return await raiseEpoch(deps, bucket, { survivors, isLossless, lastEpoch }, options);
  };
  const { sites } = isTaken && isReplicated(record) ? record : await raise();
  const standby = setOf(sites)?.standby;
  if (standby !== undefined && !copies.has(standby))
    await overruleSet(await sidesWith(deps, standby, options), options);
  await withCurrentRoles(deps, bucket.name, (now) => finishTakeOver(deps, now, options), options);
  return sites;
}

/** Runs step 3, and then ends the hold. It does nothing unless the bucket has the hold `taking-over`. */
export async function finishTakeOver(
  deps: SiteDependencies,
  bucket: BucketRecord,
  options: CallOptions,
): Promise<void> {
  if (!isReplicated(bucket) || bucket.sites.hold !== 'taking-over') return;
  await Promise.all(sourcesOf(bucket.sites).map((site) => collectFrom({ deps, bucket, site }, options)));
  const plan = (sites: BucketSites) =>
    sites.hold === 'taking-over' ? { sites: { ...sites, hold: undefined } } : undefined;
  await changeSites(deps, bucket, plan, options);
}

/**
 * Catches up with a surviving writer. If that site has started over since, because it was restored or because it forced
 * a failover too and lost, it can send nothing more. It is then removed from the writers, and the call rejects with
 * `conflict`.
 */
async function collectFrom(partner: Partner, options: CallOptions): Promise<void> {
  const { deps, bucket, site } = partner;
  try {
    await catchUpWith(partner, options);
  } catch (error) {
    if (!isSiteFailure(error)) throw error;
    const [copy] = (await askForCopies(deps, { site, buckets: [bucket] }, options)) ?? [];
    if (copy === undefined || copy.state === 'writing' || !haveSameRoles(copy.roles, bucket.sites)) throw error;
    const plan = (own: BucketSites) => {
      const writers = own.writers?.filter((writer) => writer.site !== site);
      return { sites: { ...own, writers, changeCount: own.changeCount + 1 } };
    };
    await changeSites(deps, bucket, plan, options);
    throw rolesChanged(bucket.name);
  }
}
