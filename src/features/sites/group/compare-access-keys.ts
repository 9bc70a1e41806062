/** Compares this site's access keys with another site's. A protected pair answers only if they are current. */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { AccessKeyComparison } from '../replication.ts';
import type { Greetings } from './greetings.ts';
import type { GroupRecords } from './group-records.ts';
import { includesChange, isOfTerm } from './history.ts';
import type { GroupPosition } from './records.ts';
import { findPeer, isHome } from './site-list.ts';

export function compareAccessKeys(records: GroupRecords, greetings: Greetings): AccessKeyComparison {
  const hasGiven = async (name: string, options: CallOptions) => {
    const { group, position } = await records.require(options);
    if (!isHome(group)) return undefined;
    const site = findPeer(group, name);
    // A restored home uses its counters a second time, so the change must also be one that this home knows.
    const hasAll = async ({ copied }: Partial<GroupPosition> = {}) =>
      copied !== undefined &&
      isOfTerm(group, copied) &&
      copied.counter >= position.record.latest.counter &&
      (await includesChange({ kv: records.deps.kv, group, site: site.id }, copied, options));
    return (await hasAll(greetings.contactWith(site).position)) || hasAll(await greetings.askPosition(site, options));
  };
  const refresh = async (name: string, options: CallOptions) => {
    const site = findPeer((await records.require(options)).group, name);
    const theirs = await greetings.askPosition(site, options);
    const { group, position } = await records.require(options);
    const { copied } = position.record;
    if (theirs === undefined || group.home !== site.id) return theirs !== undefined;
    return copied !== undefined && isOfTerm(group, copied) && copied.counter >= theirs.latest.counter;
  };
  const readVersion = async (options: CallOptions) => {
    const { seen = [] } = (await records.require(options)).position.record;
    return seen.map(({ home, atMs }) => `${home} ${atMs}`).join();
  };
  return { hasGiven, refresh, readVersion };
}
