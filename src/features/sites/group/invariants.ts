/**
 * The invariants of the group's record. A list that is copied from the home comes from outside, and is not asserted.
 */
import { assert } from '../../../base/assert.ts';
import type { GroupRecord, SiteEntry } from '../../../store/catalog/records/group.ts';
import { isHome } from './site-list.ts';

/** Throws `bug` unless this site may edit, merge or move its record `before` into `after`. */
export function assertGroupChange(before: GroupRecord, after: GroupRecord): void {
  assert(after.id === before.id && after.self === before.self, 'a site keeps its group and its id');
  const keepsTerm = after.epoch === before.epoch ? after.home >= before.home : after.epoch > before.epoch;
  assert(keepsTerm, 'the term of a group never falls');
  assert(isHome(after) || after.invitations.length === 0, "only the group's home has invitations");

  const entriesOf = (id: string) => after.sites.filter((site) => site.id === id);
  assert(entriesOf(after.home).length > 0, 'a group lists its home');
  const isListed = ({ id }: SiteEntry) => entriesOf(id).length > 0;
  assert(before.sites.every(isListed), 'no site disappears from the list of a group');
  const staysRemoved = ({ id }: SiteEntry) => entriesOf(id).some(({ isRemoved }) => isRemoved === true);
  assert(
    before.sites.filter(({ isRemoved }) => isRemoved === true).every(staysRemoved),
    'a removed site stays removed',
  );
}
