/** Compares and adopts terms. move-home.ts describes the protocol. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import { type GroupRecord, groupCodec, groupKey } from '../../../store/catalog/records/group.ts';
import { transact, unchanged } from '../../../store/catalog/stored.ts';
import type { Commit } from '../../../store/kv/kv.ts';
import type { GroupRecords, GroupState } from './group-records.ts';
import { countChange } from './history.ts';
import { assertGroupChange } from './invariants.ts';
import type { Term } from './messages.ts';
import { groupPositionCodec } from './records.ts';
import { homeOf, isHome, mergeSites } from './site-list.ts';

export function termOf(group: GroupRecord): Term {
  return { epoch: group.epoch, home: homeOf(group) };
}

/**
 * Whether `term` is later than `other`. Two sites that take over at once choose the same epoch, and the higher id wins.
 */
export function isLater(term: Term, other: Term): boolean {
  return term.epoch === other.epoch ? term.home.id > other.home.id : term.epoch > other.epoch;
}

/**
 * Follows the home of this term from now on, unless this site knows a later term, or knows that this home was removed.
 * `check` can throw to prevent the change. Resolves with whether the term was adopted.
 */
export async function adoptTerm(
  records: GroupRecords,
  term: Term,
  options: CallOptions,
  check?: (state: GroupState) => void,
): Promise<boolean> {
  const attempt = async () => {
    const state = await records.require(options);
    const isRemoved = state.group.sites.some(({ id, isRemoved }) => id === term.home.id && isRemoved === true);
    if (isRemoved || !isLater(term, termOf(state.group))) return { commit: {}, value: false };
    check?.(state);
    return { commit: commitOf(records, state, term), value: true };
  };
  if (!(await transact(records.deps.kv, attempt, options))) return false;
  await records.read(options);
  records.deps.log.info("The group's home has moved.", { home: term.home.name, epoch: term.epoch });
  return true;
}

/**
 * Returns the commit that adopts the term. It always changes the position, so that running changes of access keys and
 * running copies fail.
 */
function commitOf({ deps }: GroupRecords, { group: before, stored, position }: GroupState, term: Term): Commit {
  const isKnown = before.sites.some(({ id }) => id === term.home.id);
  const sites = isKnown ? before.sites : mergeSites([term.home], before.sites, 'own');
  const group = { ...before, sites, home: term.home.id, epoch: term.epoch, invitations: [], formerHome: undefined };
  assertGroupChange(before, group);
  const expect = [unchanged(stored)];
  const put = [{ key: groupKey, value: groupCodec.encode(group) }];
  const { latest, copied, seen, revocations } = position.record;
  const record = { latest, seen, revocations };
  if (isHome(group)) return countChange(deps, { expect, put }, { group, position: { ...position, record } });
  const value = groupPositionCodec.encode({ ...record, copied, recoveryId: newId(deps.random) });
  return { expect: [...expect, unchanged(position)], put: [...put, { key: position.key, value }] };
}
