/** Keeps this site's own set: it writes the heartbeat, releases a standby that is lost, and gets it ready again. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { mapBounded } from '../../../../base/async/promises.ts';
import { throwIfBug, toCopysetError } from '../../../../base/errors.ts';
import type { SetsRecord } from '../../group/failover-sets.ts';
import { releasesLostStandby } from '../../protocol/core/change-roles.ts';
import { activeOf, countStep, isAhead } from '../../protocol/core/sets.ts';
import { releaseBucket } from '../lost-standby.ts';
import { type ArbiterRecord, isForeign, leaseMs, maxSilenceMs, readEntry } from './arbiter.ts';
import { exchangeSets, isSilent, whyNotServing } from './exchange.ts';
import { getReady, meet } from './get-ready.ts';
import { changeSets, isReady, membersOf, ownSet, readSets, type Sides } from './records.ts';
import { releaseSet } from './release.ts';
import { bucketsAtOnce } from './take-over-set.ts';

export class HomeKeeper {
  /** The arbiter's record, if this site may not change it; see `isForeign`. */
  foreign: ArbiterRecord | undefined;
  /** Why the last heartbeat has failed. */
  failure: string | undefined;
  /** The name of a bucket of the set that only the standby has. */
  staleBucket: string | undefined;
  /** The monotonic time at which the first of the calls to the standby began that have all failed. */
  #silentSinceMs: number | undefined;

  /** Every node calls this, so that each can report a problem. Only the coordinator writes. */
  async heartbeat(sides: Sides, options: CallOptions): Promise<void> {
    const { deps, site } = sides;
    try {
      const { record, replace } = await readEntry(sides, ownSet(sides), options);
      const own = (await readSets(deps.context.kv, site, options)).record;
      this.failure = undefined;
      this.foreign = isForeign(record, own) ? record : undefined;
      if (this.foreign !== undefined) return await stopGoingAlone(sides, own, options);
      if (!deps.isCoordinator() || (await whyNotServing(sides, options)) !== undefined) return;
      const { state, count } = own;
      const next = state === 'ready' || state === 'released' ? { state, count } : record;
      if (next !== undefined) await replace(next);
    } catch (error) {
      throwIfBug(error);
      this.failure = toCopysetError(error).message;
    }
  }

  /** The coordinator calls this once per heartbeat. Each step starts from the catalog alone. */
  async round(sides: Sides, options: CallOptions): Promise<void> {
    const { deps, site } = sides;
    const beganMs = deps.context.clock.monotonicMs();
    const before = (await readSets(deps.context.kv, site, options)).record;
    const beats = before.state === 'ready' && this.foreign === undefined;
    const request = beats ? { count: before.count + 1, after: before.count } : {};
    const answer = await exchangeSets(sides, request, options).catch(throwIfBug);
    this.#silentSinceMs = answer === undefined ? (this.#silentSinceMs ?? beganMs) : undefined;
    if (answer === undefined) return await this.#withoutStandby(sides, before, options);
    const { theirs, own } = answer;
    if (theirs.isTakingOver === true) return;
    if (this.foreign !== undefined || isAhead(theirs, own)) {
      await meet(sides, options);
      this.foreign = undefined;
    } else if (beats && theirs.heardCount === request.count) await countHeartbeat(sides, before, options);
    // A site that cannot serve its set leaves it as it is, so that the standby can take over.
    if ((await whyNotServing(sides, options)) !== undefined) return;
    await this.#advance(sides, { wasRestored: beats && theirs.heardCount < before.count }, options);
  }

  /** `wasRestored` says that the standby has forgotten heartbeats, and so perhaps writes. */
  async #advance(sides: Sides, { wasRestored }: { readonly wasRestored: boolean }, options: CallOptions) {
    const { deps, group, site } = sides;
    const members = await membersOf(deps, ownSet(sides), options);
    const { state } = (await readSets(deps.context.kv, site, options)).record;
    if (state === 'ready' && !wasRestored && members.every(isReady)) return;
    // The commit that has asked for the release gets one round, and a planned move all the time that it needs.
    if (state === 'ready' || state === 'releasing') return void (await releaseSet(deps, site, options));
    if (members.some(({ sites }) => sites.hold === 'moving')) return;
    const arm = (own: SetsRecord): Partial<SetsRecord> | false =>
      own.state === 'released' && {
        state: 'arming',
        count: own.count + countStep,
        // A site that replaces this one has another number, which must not change the active site.
        active: own.active ?? activeOf(group, site, own),
      };
    const { record } = await changeSets(sides, arm, options);
    if (record.state === 'arming') this.staleBucket = await getReady(sides, record, options);
  }

  /** The set is released a little before its buckets, so that the standby's lease has ended by then. */
  async #withoutStandby(sides: Sides, own: SetsRecord, options: CallOptions): Promise<void> {
    const { deps, group, site } = sides;
    const silentMs = () => deps.context.clock.monotonicMs() - (this.#silentSinceMs ?? Number.POSITIVE_INFINITY);
    if (own.state !== 'releasing' && silentMs() < maxSilenceMs - leaseMs) return;
    const members = await membersOf(deps, ownSet(sides), options);
    const impatient = members.filter(({ sites }) => releasesLostStandby(sites));
    // A set whose buckets all wait for the standby stays ready, so that this site can still be replaced.
    const goesAlone =
      members.length === 0
        ? activeOf(group, site, own) === group.self.name
        : impatient.length > 0 || !members.every(isReady);
    if ((!goesAlone && own.state === 'ready') || (await whyNotServing(sides, options)) !== undefined) return;
    await releaseSet(deps, site, options);
    const awaited = impatient.filter(({ sites }) => sites.standby?.state !== 'behind');
    if (awaited.length === 0 || silentMs() < maxSilenceMs) return;
    if (!(await isSilent(sides, options))) return;
    await mapBounded(awaited, bucketsAtOnce, (bucket) =>
      releaseBucket({ deps, bucket, site }, options).catch(throwIfBug),
    );
  }
}

/** An operator may force a failover to a standby that this site has released. The leases then end. */
async function stopGoingAlone(sides: Sides, { count }: SetsRecord, options: CallOptions): Promise<void> {
  await changeSets(sides, (now) => now.state === 'released' && now.count === count && { state: 'releasing' }, options);
}

async function countHeartbeat(sides: Sides, { count }: SetsRecord, options: CallOptions): Promise<void> {
  await changeSets(sides, (now) => now.state === 'ready' && now.count === count && { count: count + 1 }, options);
}
