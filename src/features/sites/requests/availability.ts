/**
 * Finds out whether this site can serve a bucket's writes at the moment. Load balancers ask that, and a request that
 * needs the home waits for it during an automatic failover.
 *
 * The answer comes from a *probe*, a call to the site on which the writes depend. It guarantees nothing, because that
 * site may fail a moment later. A request that fails after it was sent is not repeated. Only its error waits.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { settlesWithin } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import { currentTeam, runForTeam, serverTeam } from '../../../base/teams/current-team.ts';
import { TeamPlaces } from '../../../base/teams/team-places.ts';
import { findBucket } from '../../../store/catalog/buckets.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import { acceptsWrites, isReplica, isReplicated, type ReplicatedBucket } from '../../../store/catalog/replicated.ts';
import { releasesLostStandby } from '../protocol/core/change-roles.ts';
import { haveSameEpoch } from '../protocol/core/roles.ts';
import { setOf, targetSetOf } from '../protocol/core/sets.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import type { Partner } from '../roles/agree.ts';
import { reachMs } from '../roles/catch-up.ts';
import { askForCopies } from '../roles/copies.ts';
import { whyUnfitFor } from '../roles/fitness.ts';
import { whyNotServing } from '../roles/sets/exchange.ts';
import type { Leases, Proof } from '../roles/sets/leases.ts';
import { readPair, sidesWith } from '../roles/sets/records.ts';
import type { SetKeepers } from '../roles/sets/set-keepers.ts';
import { adoptNewerRoles } from '../roles/store-roles.ts';

/** An automatic failover takes 9 to 12 seconds. */
const maxWaitMs = 20_000;
/** The number of requests that may wait in one process. One team can use only half of these places. */
const maxWaiters = 1024;
/** The result of a probe is used for this long. */
const trustMs = 1_000;
/** The shortest pause between two probes, and between two looks at the roles while requests wait. */
const pauseMs = 250;

/** What the probes of one bucket have found. */
type Contact = { last?: { readonly isGood: boolean; readonly atMs: number }; running?: Promise<void> | undefined };

type Asking = { readonly site: string; readonly waitMs: number };

type Dependencies = SiteDependencies & { readonly leases: Leases; readonly sets: SetKeepers };

/** The requests that wait for one bucket. They share one loop, which ends when `count` is 0. */
type Waiters = { count: number; readonly ended: Promise<void> };

export class Availability {
  readonly #deps: Dependencies;
  readonly #contacts: BoundedMap<string, Contact>;
  readonly #waiters = new Map<string, Waiters>();
  readonly #places = new TeamPlaces('requests that wait for a failover', maxWaiters);

  constructor(deps: Dependencies) {
    this.#deps = deps;
    this.#contacts = new BoundedMap(2 * deps.limits.maxBuckets);
  }

  /** See `Replication.whyUnwritable`. */
  async whyUnwritable(name: string, options: CallOptions): Promise<string | undefined> {
    const { record: bucket } = await findBucket(this.#deps.context.kv, name, options);
    if (bucket.sites?.dropped !== undefined) return `bucket ${name} is read-only in this site`;
    if (bucket.sites?.hold === 'restored') return `bucket ${name} was restored from an old copy in this site`;
    if (!isReplicated(bucket)) return undefined;
    const unfit = isReplica(bucket) ? undefined : await whyUnfitFor(this.#deps, bucket, options);
    if (unfit !== undefined) return unfit;
    const { home, self } = bucket.sites;
    if (targetSetOf(bucket.sites)?.standby === self) return `site ${home} is the home of bucket ${name}`;
    const set = setOf(bucket.sites);
    const ofSet = set?.home === self ? await this.#whyNotLeading(set.standby, 'home', options) : undefined;
    if (ofSet !== undefined) return ofSet;
    const site = neededSite(bucket);
    if (site === undefined) return undefined;
    // A load balancer asks often and waits briefly, so while a probe hangs, it gets the result of the previous one.
    const contact = this.#contactOf(bucket, site);
    const isRecent = () => this.#ageMs(contact) < 2 * reachMs;
    await this.#reaches(bucket, { site, waitMs: isRecent() ? 2 * pauseMs : reachMs }, options);
    if (isRecent() && contact.last?.isGood === true) return undefined;
    const role = site === home ? 'home' : 'standby';
    return `writes to bucket ${name} need its ${role} site ${site}, which cannot serve them`;
  }

  /** See `Replication.whyNotActive`. */
  async whyNotActive(options: CallOptions): Promise<string | undefined> {
    const pair = await readPair(this.#deps, options);
    if (pair === undefined) return 'this site belongs to no protected pair';
    if (!pair.isActive) return `site ${pair.partner} is the active site`;
    if (pair.sets.record.isTakingOver === true) return `this site is still taking over from site ${pair.partner}`;
    const problem = await this.#whyNotLeading(pair.partner, 'names', options);
    // The answer of the partner may have named another active site.
    return (await readPair(this.#deps, options))?.isActive === true
      ? problem
      : `site ${pair.partner} is the active site`;
  }

  async #whyNotLeading(standby: string, proof: Proof, options: CallOptions): Promise<string | undefined> {
    const problem = await whyNotServing(await sidesWith(this.#deps, standby, options), options);
    if (problem !== undefined) return problem;
    const isCurrent = await this.#deps.leases.holds(standby, proof, { ...options, waitMs: trustMs });
    return isCurrent ? undefined : `site ${standby} may have taken over`;
  }

  /**
   * If the bucket can fail over by itself, waits until its home answers or this site has become the home. Rejects with
   * `site.unreachable` after `maxWaitMs`, and with `busy` if too many requests wait. `hasFailed` says that the caller
   * has just failed to reach the home.
   */
  async awaitHome(name: string, options: CallOptions & { readonly hasFailed?: boolean }): Promise<void> {
    const { kv, clock } = this.#deps.context;
    const { signal, hasFailed } = options;
    const { record: bucket } = await findBucket(kv, name, { signal });
    if (!this.#mayFailOver(bucket)) return;
    const { home } = bucket.sites;
    if (hasFailed === true) this.#contactOf(bucket, home).last = { isGood: false, atMs: clock.monotonicMs() };
    if (await this.#reaches(bucket, { site: home, waitMs: 0 }, { signal })) return;
    using _place = this.#places.take(currentTeam());
    const waiters = this.#waiters.getOrInsertComputed(name, () => ({
      count: 0,
      ended: runForTeam(serverTeam, () => this.#watch(name)),
    }));
    waiters.count += 1;
    try {
      if (await settlesWithin(waiters.ended, maxWaitMs, { clock, signal })) return await waiters.ended;
    } finally {
      waiters.count -= 1;
    }
    const problem = `This request needs the bucket's home site ${home}, which cannot be reached`;
    const message = `${problem}, and no site has taken over within ${maxWaitMs / 1000} s; try again`;
    throw new CopysetError('site.unreachable', message, { details: { s3: 'ServiceUnavailable' } });
  }

  async #watch(name: string): Promise<void> {
    const { context, stopping: signal } = this.#deps;
    try {
      do {
        const { record: bucket } = await findBucket(context.kv, name, { signal });
        if (!this.#mayFailOver(bucket)) return;
        const pauseEndMs = context.clock.monotonicMs() + pauseMs;
        if (await this.#reaches(bucket, { site: bucket.sites.home, waitMs: pauseMs }, { signal })) return;
        await context.clock.sleep(Math.max(0, pauseEndMs - context.clock.monotonicMs()), { signal });
      } while (this.#waiters.get(name)?.count !== 0);
    } finally {
      this.#waiters.delete(name);
    }
  }

  /** Whether a recent probe was good. If none was, it waits up to `waitMs` for the next one. */
  async #reaches(bucket: ReplicatedBucket, { site, waitMs }: Asking, options: CallOptions) {
    const { clock } = this.#deps.context;
    const contact = this.#contactOf(bucket, site);
    const isGood = () => contact.last?.isGood === true && this.#ageMs(contact) < trustMs;
    // The probe begins before the last one is outdated, so that a steady stream of requests never waits for one.
    if (this.#ageMs(contact) >= pauseMs)
      contact.running ??= runForTeam(serverTeam, async () => {
        const outcome = await probe({ deps: this.#deps, bucket, site }).catch((error: unknown) => {
          if (toCopysetError(error).code === 'bug') this.#deps.log.error('A probe of a site failed.', { site, error });
          return false;
        });
        contact.last = { isGood: outcome, atMs: clock.monotonicMs() };
        contact.running = undefined;
      });
    if (!isGood() && contact.running !== undefined && waitMs > 0)
      await settlesWithin(contact.running, waitMs, { clock, ...options });
    return isGood();
  }

  #ageMs({ last }: Contact): number {
    return this.#deps.context.clock.monotonicMs() - (last?.atMs ?? Number.NEGATIVE_INFINITY);
  }

  #contactOf({ id, sites }: ReplicatedBucket, site: string): Contact {
    const key = [id, sites.epoch, sites.home, site].join(' ');
    return this.#contacts.getOrInsertComputed(key, (): Contact => ({}));
  }

  #mayFailOver(bucket: BucketRecord): bucket is ReplicatedBucket {
    if (!isReplicated(bucket) || !isReplica(bucket) || this.#deps.sets.isReleasedBy(bucket.sites.home)) return false;
    return bucket.sites.failsOverAutomatically === true && bucket.sites.standby?.state === 'ready';
  }
}

/**
 * Returns the site without which this one cannot acknowledge an ordinary write. A home that can release its standby
 * does not depend on it. Its writes only wait, and a load balancer that took its clients away would end them.
 */
function neededSite({ sites }: ReplicatedBucket): string | undefined {
  if (sites.home !== sites.self) return acceptsWrites(sites) ? undefined : sites.home;
  return sites.standby?.state === 'behind' || releasesLostStandby(sites) ? undefined : sites.standby?.site;
}

/** Resolves with whether the site can do its part. */
async function probe({ deps, bucket, site }: Partner): Promise<boolean> {
  const call = { signal: deps.stopping };
  const [copy] = (await askForCopies(deps, { site, buckets: [bucket], isForFailover: true }, call)) ?? [];
  if (copy === undefined) return false;
  await adoptNewerRoles(deps, bucket, copy.roles, call).catch(throwIfBug);
  return site === bucket.sites.home ? copy.state === 'writing' : haveSameEpoch(copy.roles, bucket.sites);
}
