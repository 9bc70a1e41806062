/**
 * The invariants of a bucket's sites. Every transition is checked before it is committed, so a mistake fails in the
 * site that makes it, and does not spread as roles that the other sites adopt.
 */
import { assert } from '../../../../base/assert.ts';
import type { BucketSites } from '../../../../store/catalog/records/bucket-sites.ts';
import { isWriter, sitesOf } from '../../../../store/catalog/replicated.ts';
import { compareRoles, haveSameRoles, type Transition } from './roles.ts';

/** Throws `bug` unless a site may replace its record `before` as the transition says. */
export function assertTransition(before: BucketSites | undefined, { sites: after, startsOver }: Transition): void {
  assertRecord(after);
  if (before === undefined || before.lineage !== after.lineage) return;
  const order = compareRoles(after, before);
  assert(order >= 0, 'the rank of the roles never falls within a lineage');
  assert(order > 0 || haveSameRoles(before, after), 'roles of the same rank are equal');
  const losesHome = before.home === before.self && after.home !== after.self;
  assert(!losesHome || after.epoch === before.epoch || startsOver === true, 'a home that was replaced starts over');
  const endsRestoredHold = before.hold === 'restored' && after.hold !== 'restored' && after.home === after.self;
  assert(!endsRestoredHold || after.epoch > before.epoch, 'only a forced failover lets a restored home write again');
}

function assertRecord(sites: BucketSites): void {
  const { self, home, replicas, writers, standby, hold, isIncomplete, dropped } = sites;
  const all = sitesOf(sites);
  assert(new Set(all).size === all.length && all.includes(self), 'a bucket lists each of its sites once');
  assert(standby === undefined || replicas.includes(standby.site), 'the standby is a replica');
  assert(standby === undefined || writers === undefined, 'a multi-primary bucket has no standby');
  assert(sites.failsOverAutomatically !== true || standby !== undefined, 'automatic failover has a standby');
  assert(sites.isEntering !== true || sites.failsOverAutomatically === true, 'only automatic failover has sets');
  assert(writers?.every(({ site }) => all.includes(site)) ?? true, 'every writer is a site of the bucket');
  assert(writers?.some(({ site }) => site === home) ?? true, 'the home of a multi-primary bucket is a writer');
  assert(hold === undefined || home === self, 'only the home has a hold');
  assert((hold === 'moving') === (sites.holdUntilMs !== undefined), 'exactly the hold of a move has a deadline');
  assert(isIncomplete !== true || !isWriter(sites), 'an incomplete copy accepts no writes');
  assert(isIncomplete !== true || home !== self || (hold ?? dropped) !== undefined, 'an incomplete home is held');
  assert(dropped === undefined || replicas.length === 0, 'a dropped copy is not replicated');
}
