/**
 * The merge rule: a site holds the versions that it has received, minus the tombstones that it has received. Both sets
 * only grow, and their union does not depend on order or repetition, so sites that have received the same changes are
 * equal. The rule never consults the bucket's versioning setting. Of two records of the same version, which differ in
 * attributes, the record with the higher epoch wins, and within an epoch the record with the higher change count.
 */
import type { VersionName, VersionRecord } from '../../../../store/catalog/records/version.ts';

/** The state of one version in a site. A site never has both the record and the tombstone. */
export type VersionState = { readonly record?: VersionRecord | undefined; readonly isRemoved: boolean };

export type VersionChange = {
  readonly version?: VersionRecord | undefined;
  readonly removed?: VersionName | undefined;
};

/** Returns the state after the change. If the change has no effect, the result is the object that was passed in. */
export function merge(state: VersionState, { version, removed }: VersionChange): VersionState {
  if (state.isRemoved) return state;
  if (removed !== undefined) return { isRemoved: true };
  if (version === undefined || (state.record !== undefined && !isNewer(version, state.record))) return state;
  return { record: version, isRemoved: false };
}

/** Whether `left` is a later state of the same version than `right`. */
export function isNewer(left: VersionRecord, right: VersionRecord): boolean {
  if (left.homeEpoch !== right.homeEpoch) return left.homeEpoch > right.homeEpoch;
  return (left.changeCount ?? 0) > (right.changeCount ?? 0);
}

/**
 * Whether two records with the same version id come from the same write. A restored site can give a new write the id of
 * a write that it has forgotten, if its stamps were ahead of its clock.
 */
export function isSameWrite(left: VersionRecord, right: VersionRecord): boolean {
  return left.modifiedAtMs === right.modifiedAtMs && left.etag === right.etag;
}

/** Returns a text that identifies the version within its bucket. */
export function idOf({ key, stamp, site }: VersionName): string {
  return `${stamp} ${site} ${key}`;
}
