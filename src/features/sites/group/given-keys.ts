/** Tells the group's home whether another site has its keys. A protected pair acknowledges a change only then. */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { GroupPosition } from '../../../store/catalog/records/group.ts';
import type { Greetings } from './greetings.ts';
import type { GroupRecords } from './group-records.ts';
import { includesChange, isOfTerm } from './history.ts';
import { isHome, peersOf } from './site-list.ts';

type Parts = { readonly records: GroupRecords; readonly greetings: Greetings };

/** See `ReplicationOptions.hasGivenKeys`. It greets the site unless its last answer is enough. */
export async function hasGivenKeys({ records, greetings }: Parts, name: string, options: CallOptions) {
  const { group, position } = await records.require(options);
  const site = peersOf(group).find((each) => each.name === name);
  if (!isHome(group) || site === undefined) return undefined;
  // A restored home uses its counters a second time, so the change must also be one that this home knows.
  const hasAll = async ({ copied }: Partial<GroupPosition> = {}) =>
    copied !== undefined &&
    isOfTerm(group, copied) &&
    copied.counter >= position.record.latest.counter &&
    (await includesChange({ kv: records.parts.kv, group, site: site.id }, copied, options));
  return (await hasAll(greetings.contactWith(site).position)) || hasAll(await greetings.askPosition(site, options));
}
