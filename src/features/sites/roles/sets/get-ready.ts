/** The two steps in which the home compares its set with the standby's: before it is ready, and after a claim. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { mapBounded } from '../../../../base/async/promises.ts';
import { CopysetError, throwIfBug } from '../../../../base/errors.ts';
import type { ReplicatedBucket } from '../../../../store/catalog/replicated.ts';
import type { SetsRecord } from '../../group/failover-sets.ts';
import { haveSameRoles } from '../../protocol/core/roles.ts';
import { haveSameTerm, isAhead, isSameSet, setOf } from '../../protocol/core/sets.ts';
import type { Copy } from '../../protocol/messages.ts';
import { confirmAt } from '../catch-up.ts';
import { askForCopies, copiesAtOnce } from '../copies.ts';
import { syncNames } from '../names/sync.ts';
import { adoptNewerRoles, findSame } from '../store-roles.ts';
import { isForeign, readEntry } from './arbiter.ts';
import { exchangeSets } from './exchange.ts';
import { changeSets, isReady, membersOf, ownSet, readSets, type Sides } from './records.ts';

/**
 * Makes a set that is `arming` ready, if the standby has everything. Nothing can go on without the standby in that
 * state, so what it has once, it keeps. Resolves with the name of a bucket that only the standby has, if there is one.
 */
export async function getReady(sides: Sides, { count }: SetsRecord, options: CallOptions): Promise<string | undefined> {
  const { deps, group, site } = sides;
  if (!(await syncNames(deps, site, options))) return undefined;
  const before = await membersOf(deps, ownSet(sides), options);
  if (!before.every(isReady)) return undefined;
  if ((await deps.keys.missingIn(site, options)) !== undefined) return undefined;
  if (group.partner === site && (await deps.accessKeys?.hasGiven(site, options)) === false) return undefined;
  const copies = await copiesIn(sides, before, options);
  const after = new Map((await membersOf(deps, ownSet(sides), options)).map((bucket) => [bucket.id, bucket]));
  // A bucket that is created or deleted meanwhile waits for the standby by itself.
  const isSettled = ({ id, sites }: ReplicatedBucket) =>
    after.has(id) && (sites.isDeleting ?? sites.isUnconfirmed) !== true;
  const isThere = ({ id, sites }: ReplicatedBucket) => {
    const copy = copies.get(id);
    return copy?.state === 'following' && haveSameRoles(copy.roles, sites);
  };
  const known = new Set([...before.map(({ id }) => id), ...after.keys()]);
  const stale = copies.values().find(({ id, roles }) => !known.has(id) && isSameSet(setOf(roles), ownSet(sides)));
  if (stale !== undefined || !before.filter(isSettled).every(isThere)) return stale?.name;
  // A standby that was restored has the right roles, but not all writes.
  const confirm = (bucket: ReplicatedBucket) =>
    confirmAt({ deps, bucket, site }, options).catch(async (error: unknown) => {
      const now = (await findSame(deps.context.kv, bucket, options))?.record;
      if (now !== undefined && now.sites?.isDeleting !== true) throw error;
    });
  await mapBounded(before.filter(isSettled), copiesAtOnce, confirm);

  const { theirs, own } = await exchangeSets(sides, { count }, options);
  if (theirs.heardCount !== count || theirs.isTakingOver === true || !haveSameTerm(own, theirs)) return undefined;
  // A former home could not go on alone after a takeover while the arbiter still has a claim on its own set.
  if (theirs.state === 'releasing' || isAhead(own, theirs)) return undefined;
  const isUnchanged = (now: SetsRecord) => now.state === 'arming' && now.count === count && haveSameTerm(now, own);
  const { record, replace } = await readEntry(sides, ownSet(sides), options);
  const now = (await readSets(deps.context.kv, site, options)).record;
  if (isUnchanged(now) && !isForeign(record, now) && (await replace({ state: 'ready', count })))
    await changeSets(sides, (latest) => isUnchanged(latest) && { state: 'ready' }, options);
  return undefined;
}

/**
 * Lets a home go on whose standby has claimed the set, or which was restored. The standby first stores a higher count,
 * after which it cannot use its claim. The home then learns of all that the standby has taken, and erases the claim.
 */
export async function meet(sides: Sides, options: CallOptions): Promise<void> {
  const { deps } = sides;
  // Without the arbiter, the set stays `releasing`, and the home gets its leases from the standby.
  const entry = await readEntry(sides, ownSet(sides), options).catch(throwIfBug);
  const first = await exchangeSets(sides, { isForFailover: true }, options);
  const isRestored = entry?.record?.state === 'ready' && isAhead(first.theirs, first.own);
  // The standby has the writes that this site has forgotten.
  if (isRestored && first.wouldTakeOver === true && first.theirs.heardCount >= entry.record.count) return;
  const count = Math.max(first.own.count, first.theirs.heardCount, entry?.record?.count ?? 0) + 1;
  const { theirs } = await exchangeSets(sides, { count }, options);
  if (theirs.heardCount !== count || theirs.isTakingOver === true) return;
  // No roles tell of a bucket that the standby has taken over and then deleted.
  if (!(await syncNames(deps, sides.site, options))) return;
  const members = await membersOf(deps, ownSet(sides), options);
  const copies = await copiesIn(sides, members, options);
  const adopt = (bucket: ReplicatedBucket) =>
    adoptNewerRoles(deps, bucket, copies.get(bucket.id)?.roles ?? bucket.sites, options);
  await mapBounded(members, copiesAtOnce, adopt);
  const { isChanged } = await changeSets(sides, (now) => now.count < count && { state: 'releasing', count }, options);
  if (isChanged && entry?.record !== undefined) await entry.replace({ state: 'released', count });
}

async function copiesIn({ deps, site }: Sides, buckets: readonly ReplicatedBucket[], options: CallOptions) {
  const copies = await askForCopies(deps, { site, buckets, listsAll: true }, options);
  if (copies === undefined) throw new CopysetError('site.unreachable', `Site ${site} does not list its buckets`);
  return new Map(copies.map((copy): [Copy['id'], Copy] => [copy.id, copy]));
}
