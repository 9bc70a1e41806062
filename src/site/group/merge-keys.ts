/**
 * Decides what becomes of each access key when the group's home meets a site with changes that the home lacks.
 *
 * A key has two stamps, which say which home created it and which one changed it last, each with a time on that home's
 * clock. A site knows the latest stamp of each home up to which it has all changes (a version vector). So a site that
 * has seen a key's creation and lacks the key knows that it was revoked. Times of different homes are never compared.
 */
import type { KeyStamp } from '../../catalog/records/access-key.ts';
import type { GroupPosition } from '../../catalog/records/group.ts';
import type { SharedKey } from './messages.ts';

/** Decides what becomes of a key, given this site's and the other site's version. Undefined deletes the key. */
export type Choice = (own: SharedKey | undefined, theirs: SharedKey | undefined) => SharedKey | undefined;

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
 * The choice of a restored home, which takes back its own changes. All times were read from its clock, so a change that
 * is later than the other site's came after the restore.
 */
export function afterRestore(meeting: Meeting): Choice {
  const { changedAtMs, theirs: position } = meeting;
  return (own, theirs) => {
    // A key that the home has changed and no longer has was revoked there.
    if (own === undefined) return theirs && !changedAtMs.has(theirs.record.accessKeyId) ? theirs : undefined;
    const { accessKeyId, created, isDisabled } = own.record;
    if (theirs === undefined) return hasSeen(meeting, position, created) ? undefined : own;
    if ((changedAtMs.get(accessKeyId) ?? 0) <= position.latest.atMs) return theirs;
    return { ...own, record: { ...own.record, isDisabled: theirs.record.isDisabled === true || isDisabled } };
  };
}

/**
 * The choice of a home that takes changes of another home. A revocation always wins, and no key becomes enabled. If
 * both have changed a key, it keeps the policy of this home. A key that equals neither version gets the new `stamp`.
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
      if (isKnownHere(created) || meeting.changedAtMs.has(accessKeyId)) return undefined;
      report.added.push(accessKeyId);
      return theirs;
    }
    if (isKnownHere(changed)) return own;
    const newer = isKnownThere(own.record.changed) ? theirs : own;
    const isDisabled = own.record.isDisabled === true || theirs.record.isDisabled === true;
    const isTaken = newer.record.policy === theirs.record.policy && isDisabled === (theirs.record.isDisabled === true);
    report[isTaken ? 'changed' : 'notTaken'].push(accessKeyId);
    return newer === theirs && isTaken ? theirs : { ...newer, record: { ...newer.record, isDisabled, changed: stamp } };
  };
}

/** A key without a stamp of one of the group's sites is older than the group, so every complete copy has seen it. */
function hasSeen({ siteIds }: Meeting, { seen }: GroupPosition, stamp: KeyStamp | undefined): boolean {
  if (seen === undefined) return false;
  if (stamp === undefined || !siteIds.has(stamp.home)) return true;
  return seen.some(({ home, atMs }) => home === stamp.home && atMs >= stamp.atMs);
}
