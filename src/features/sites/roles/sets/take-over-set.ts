/**
 * The standby takes a set over as a whole.
 *
 * 1. It replaces the arbiter's record with a *claim*. The home can then no longer release the set.
 * 2. Unless it has heard a higher count meanwhile, it commits that it is taking over, and is the pair's active site.
 * 3. It waits until the home's leases have ended, and raises the epoch of each bucket. After a crash, it resumes here.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { mapBounded } from '../../../../base/async/promises.ts';
import { isCopysetError } from '../../../../base/errors.ts';
import type { ReplicatedBucket } from '../../../../store/catalog/replicated.ts';
import type { SetsRecord, Term } from '../../group/failover-sets.ts';
import { activeOf, countStep, takeoverStep } from '../../protocol/core/sets.ts';
import { rolesChanged } from '../../protocol/problems.ts';
import { raiseEpoch } from '../raise-epoch.ts';
import { type Entry, leaseMs } from './arbiter.ts';
import { changeSets, isReady, membersOf, readSets, type Sides, theirSet } from './records.ts';

export const bucketsAtOnce = 16;

/** Resolves with false if the arbiter's record has changed since it was read, or if the home has been heard again. */
export async function takeOverSet(sides: Sides, entry: Entry, own: SetsRecord, options: CallOptions): Promise<boolean> {
  const { heardCount: count } = own;
  if (!(await entry.replace({ state: 'claimed', count, epoch: await nextEpoch(sides, entry, options) }))) return false;
  const begin = (now: SetsRecord): Partial<SetsRecord> | false => {
    if (now.heardCount !== count || now.isTakingOver === true) return false;
    // The old home is not ready for the buckets and names that this site is about to get.
    const disarmed = now.state !== 'released' && ({ state: 'releasing', count: now.count + countStep } as const);
    return { isTakingOver: true, ...disarmed, ...asActive(sides, now) };
  };
  if ((await changeSets(sides, begin, options)).record.isTakingOver !== true) return false;
  await finishTakingOver(sides, options);
  return true;
}

/** Returns an epoch that is at least as high as any that a failover gives a bucket of the other site's set. */
export async function nextEpoch(sides: Sides, { record }: Entry, options: CallOptions): Promise<number> {
  const members = await membersOf(sides.deps, theirSet(sides), options);
  return Math.max(record?.epoch ?? 0, ...members.map(({ sites }) => sites.epoch + 1));
}

/** Returns the term in which this site is active after a failover, or undefined if the two sites are no pair. */
export function asActive({ group, site }: Sides, own: Term): Term | undefined {
  const before = activeOf(group, site, own);
  if (before === undefined) return undefined;
  // If a failover has made the other site active, this one is the return.
  const isTemporary = (before === site ? own.isTemporary !== true : own.isTemporary) || undefined;
  return { term: own.term + 1, active: group.self.name, isTemporary };
}

/** Runs step 3. Several nodes may do so at once. */
export async function finishTakingOver(sides: Sides, options: CallOptions): Promise<void> {
  const { deps, site } = sides;
  const { kv, clock } = deps.context;
  const { heardCount } = (await readSets(kv, site, options)).record;
  const isRunning = (now: SetsRecord) => now.isTakingOver === true && now.heardCount === heardCount;
  await clock.sleep(leaseMs, options);
  const raise = async (bucket: ReplicatedBucket) => {
    // The record also changes when this site releases its own set.
    const claim = async () => {
      const { record, unchanged } = await readSets(kv, site, options);
      if (!isRunning(record)) throw rolesChanged(bucket.name);
      return unchanged;
    };
    const conditions = { survivors: [], isLossless: true, claim };
    await raiseEpoch(deps, bucket, conditions, options).catch((error: unknown) => {
      if (!isCopysetError(error, 'conflict', 'not_found')) throw error;
    });
  };
  while (isRunning((await readSets(kv, site, options)).record)) {
    const left = (await membersOf(deps, theirSet(sides), options)).filter(isReady);
    await mapBounded(left, bucketsAtOnce, raise);
    if (left.length > 0) continue;
    const end = (now: SetsRecord) =>
      isRunning(now) && { isTakingOver: undefined, heardCount: heardCount + takeoverStep };
    if ((await changeSets(sides, end, options)).isChanged)
      deps.log.warn('This site has taken over the failover set of another site.', { site });
  }
}
