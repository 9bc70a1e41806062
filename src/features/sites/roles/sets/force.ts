/** What a forced failover means for the sets. The operator asserts that the other site is down. */

import type { CallOptions } from '../../../../base/async/abort.ts';
import { mapBounded } from '../../../../base/async/promises.ts';
import { CopysetError, throwIfBug } from '../../../../base/errors.ts';
import { cmd } from '../../../../base/shell.ts';
import { orRun } from '../../../../contracts/admin/advice.ts';
import type { ReplicatedBucket } from '../../../../store/catalog/replicated.ts';
import type { SetsRecord } from '../../group/failover-sets.ts';
import { releasesLostStandby } from '../../protocol/core/change-roles.ts';
import { activeOf, countStep, setOf, takeoverStep, targetSetOf } from '../../protocol/core/sets.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import { ignorePassing } from '../agree.ts';
import { raiseEpoch } from '../raise-epoch.ts';
import { isClaim, mayClaim, readEntry } from './arbiter.ts';
import { isSilent } from './exchange.ts';
import { changeSets, isReady, membersOf, ownSet, readSets, type Sides, sidesWith, theirSet } from './records.ts';
import { releaseSet } from './release.ts';
import { asActive, bucketsAtOnce, finishTakingOver, nextEpoch, takeOverSet } from './take-over-set.ts';

/**
 * Whether this site, as a standby that calls itself ready, may lack acknowledged writes. The home may have released it
 * while it was cut off, and it may have been restored. If the home releases a lost standby by itself, only the arbiter
 * rules that out.
 */
export async function mayBeOutdated(deps: SiteDependencies, { sites }: ReplicatedBucket, options: CallOptions) {
  const set = targetSetOf(sites);
  if (set === undefined) return false;
  if (sites.isEntering === true) return true;
  const sides = await sidesWith(deps, set.home, options);
  const entry = await readEntry(sides, set, options).catch(throwIfBug);
  if (entry === undefined) return releasesLostStandby(sites);
  // A third site, which asks before the standby takes over, does not know the standby's count.
  const own = (await readSets(deps.context.kv, set.home, options)).record;
  return !mayClaim(entry.record, set.standby === sites.self ? own : { ...own, heardCount: Number.POSITIVE_INFINITY });
}

/** At the home, resolves with the site that has taken over according to the arbiter, and with its epoch. */
export async function findSuccessor(deps: SiteDependencies, { sites }: ReplicatedBucket, options: CallOptions) {
  const set = setOf(sites);
  if (set?.home !== sites.self) return undefined;
  const record = (await readEntry(await sidesWith(deps, set.standby, options), set, options).catch(throwIfBug))?.record;
  return isClaim(record) ? { site: set.standby, epoch: record?.epoch } : undefined;
}

/**
 * Rejects with `precondition_failed` if a forced failover of this bucket would leave the rest of its set in a site that
 * is down. Those buckets would be served nowhere, and only the plan for a whole site shows what they lose.
 */
export async function refusePartOfSet(deps: SiteDependencies, { name, sites }: ReplicatedBucket, options: CallOptions) {
  const set = setOf(sites);
  if (set?.standby !== sites.self || (await membersOf(deps, set, options)).length < 2) return;
  const sides = await sidesWith(deps, set.home, options);
  const entry = await readEntry(sides, set, options).catch(throwIfBug);
  const own = (await readSets(deps.context.kv, set.home, options)).record;
  if (mayClaim(entry?.record, own) || !(await isSilent(sides, options))) return;
  const problem = `Bucket ${name} fails over only together with the other buckets of site ${set.home}`;
  const advice = `Take over from that site instead ${orRun(cmd`copyset failover --from ${set.home}`)}`;
  throw new CopysetError('precondition_failed', `${problem}. ${advice}`);
}

/**
 * Takes over the other site's set if this site has everything. Otherwise it only makes that site stop, and the caller
 * must raise the epochs. In a pair, this site becomes the active one if the other is down.
 */
export async function seizeSet(sides: Sides, options: CallOptions): Promise<void> {
  const { deps, group, site } = sides;
  for (;;) {
    const entry = await readEntry(sides, theirSet(sides), options).catch(throwIfBug);
    const own = (await readSets(deps.context.kv, site, options)).record;
    if (own.isTakingOver === true) return await finishTakingOver(sides, options);
    if (entry === undefined) break;
    const hasReady = (await membersOf(deps, theirSet(sides), options)).some(isReady);
    if (mayClaim(entry.record, own) && (hasReady || activeOf(group, site, own) === site)) {
      if (await takeOverSet(sides, entry, own, options)) return;
      continue;
    }
    const epoch = await nextEpoch(sides, entry, options);
    if (isClaim(entry.record) && entry.record?.epoch === epoch) break;
    const count = Math.max(own.heardCount, entry.record?.count ?? 0);
    if (await entry.replace({ state: 'overruled', count, epoch })) break;
  }
  // A home that answers keeps its other buckets, and so stays active.
  const isDown = await isSilent(sides, options);
  const seize = (own: SetsRecord) => ({
    heardCount: own.heardCount + takeoverStep,
    ...(isDown && asActive(sides, own)),
  });
  await changeSets(sides, seize, options);
}

/**
 * Lets this site go on without the other one, even if the arbiter is down. If that site has claimed this site's set,
 * all buckets of the set get a higher epoch than it can have given them.
 */
export async function overruleSet(sides: Sides, options: CallOptions): Promise<void> {
  const { deps, site } = sides;
  if ((await releaseSet(deps, site, options).catch(throwIfBug)) !== undefined) return;
  for (;;) {
    const entry = await readEntry(sides, ownSet(sides), options).catch(throwIfBug);
    const lastEpoch = isClaim(entry?.record) ? entry?.record?.epoch : undefined;
    const members = lastEpoch === undefined ? [] : await membersOf(deps, ownSet(sides), options);
    // A copy that was restored from an old one wins only if the operator names it.
    const taken = members.filter(({ sites }) => sites.epoch <= (lastEpoch ?? 0) && sites.hold === undefined);
    await mapBounded(taken, bucketsAtOnce, (bucket) =>
      raiseEpoch(deps, bucket, { survivors: [], isLossless: false, lastEpoch }, options).catch(ignorePassing),
    );
    const disarm = (own: SetsRecord): Partial<SetsRecord> => {
      // The other site has begun a term with its claim.
      const term = lastEpoch === undefined ? undefined : asActive(sides, { ...own, term: own.term + 1 });
      return { state: 'releasing', count: Math.max(own.count, entry?.record?.count ?? 0) + countStep, ...term };
    };
    const { count } = (await changeSets(sides, disarm, options)).record;
    if ((await entry?.replace({ state: 'released', count }).catch(throwIfBug)) === false) continue;
    await changeSets(sides, (own) => own.state === 'releasing' && { state: 'released' }, options);
    return;
  }
}
