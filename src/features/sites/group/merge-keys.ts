/**
 * Decides what becomes of each access key when the group's home meets a site with changes that the home lacks.
 *
 * A key has two stamps, one for its creation and one for its last change. Each names the home that made the change, and
 * a time on that home's clock. For each home, a site knows the stamp up to which it has all that home's changes (a
 * version vector). So if a site has seen a key's creation and lacks the key, the key was revoked. Times of different
 * homes are never compared.
 */
import { areSameLimits } from '../../../base/teams/team.ts';
import type { KeyStamp } from '../../../store/catalog/access-keys.ts';
import type { SharedKey } from './messages.ts';
import type { GroupPosition } from './records.ts';

/** Returns the key to store, given this site's and the other site's version of it. Undefined deletes the key. */
export type Choice = (own: SharedKey | undefined, theirs: SharedKey | undefined) => SharedKey | undefined;

/** What the home (`own`) and the other site (`theirs`) have seen. */
export type Meeting = {
  readonly own: GroupPosition;
  readonly theirs: GroupPosition;
  /** The ids of all sites in both lists. */
  readonly siteIds: ReadonlySet<string>;
  /** When this home last changed each key, as far as its history goes back. */
  readonly changedAtMs: ReadonlyMap<string, number>;
};

/** The ids of the keys that a merge has touched, for the log. */
export type MergeReport = Record<'revoked' | 'added' | 'changed' | 'notTaken', string[]>;

/** Returns the latest stamp of each home. */
export function latestStamps(stamps: readonly KeyStamp[]): KeyStamp[] {
  const oldestFirst = stamps.toSorted((left, right) => left.atMs - right.atMs);
  return [...new Map(oldestFirst.map((stamp) => [stamp.home, stamp])).values()];
}

/**
 * Returns the choice of a restored home, which takes back the changes that it has forgotten. All times were read from
 * this home's clock. So if the home has changed a key after the other site's latest change, it did so after the
 * restore.
 */
export function afterRestore(meeting: Meeting): Choice {
  const { changedAtMs, theirs: position } = meeting;
  return (own, theirs) => {
    // If the home's history mentions a key that it lacks, it has revoked the key. Otherwise it has forgotten the key.
    if (own === undefined) return theirs && !changedAtMs.has(theirs.record.accessKeyId) ? theirs : undefined;
    const { accessKeyId, created, isDisabled } = own.record;
    // If the other site has seen the key's creation and lacks the key, the home has forgotten that it revoked the key.
    if (theirs === undefined) return hasSeen(meeting, position, created) ? undefined : own;
    const wasChangedAfterRestore = (changedAtMs.get(accessKeyId) ?? 0) > position.latest.atMs;
    if (!wasChangedAfterRestore) return theirs;
    // The home's change stays, but it was made without knowing that the key was disabled, so it must not enable it.
    return { ...own, record: { ...own.record, isDisabled: theirs.record.isDisabled === true || isDisabled } };
  };
}

/**
 * Returns the choice of a home that merges the changes of another home. A revocation always wins, and a key stays
 * disabled if either site has disabled it. If both homes have changed a key, this home's policy wins. A key gets the
 * new `stamp` if the other site has a change of it that cannot be taken as it is.
 */
export function afterMove(meeting: Meeting, stamp: KeyStamp, report: MergeReport): Choice {
  const isKnownHere = (each: KeyStamp | undefined) => hasSeen(meeting, meeting.own, each);
  const isKnownThere = (each: KeyStamp | undefined) => hasSeen(meeting, meeting.theirs, each);
  return (own, theirs) => {
    // A site that has never completed a copy may still have keys from its time in another group.
    if (meeting.theirs.seen === undefined) return own;
    if (theirs === undefined) {
      if (own === undefined || !isKnownThere(own.record.created)) return own;
      report.revoked.push(own.record.accessKeyId);
      return undefined;
    }
    const { accessKeyId, created, changed } = theirs.record;
    if (own === undefined) {
      const wasRevokedHere = isKnownHere(created) || meeting.changedAtMs.has(accessKeyId);
      if (wasRevokedHere) return undefined;
      report.added.push(accessKeyId);
      return theirs;
    }
    if (isKnownHere(changed)) return own;
    // The other site has a change that this home lacks. It wins only if it was made on top of this home's last change.
    const newer = isKnownThere(own.record.changed) ? theirs : own;
    const isDisabled = own.record.isDisabled === true || theirs.record.isDisabled === true;
    const hasTheirRules =
      newer.record.policy === theirs.record.policy && areSameLimits(newer.record.limits, theirs.record.limits);
    const isTaken = hasTheirRules && isDisabled === (theirs.record.isDisabled === true);
    report[isTaken ? 'changed' : 'notTaken'].push(accessKeyId);
    return newer === theirs && isTaken ? theirs : { ...newer, record: { ...newer.record, isDisabled, changed: stamp } };
  };
}

/**
 * Whether the position includes the change with this stamp. A missing stamp, or a stamp of a site outside the group, is
 * older than the group, so every site with a complete copy has seen that change.
 */
function hasSeen({ siteIds }: Meeting, { seen }: GroupPosition, stamp: KeyStamp | undefined): boolean {
  if (seen === undefined) return false;
  if (stamp === undefined || !siteIds.has(stamp.home)) return true;
  return seen.some(({ home, atMs }) => home === stamp.home && atMs >= stamp.atMs);
}
