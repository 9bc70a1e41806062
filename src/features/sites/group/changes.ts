/** The changes that an operator makes to a group, apart from invitations and joins. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError, needsForce } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { KiB } from '../../../base/units.ts';
import { orRun } from '../../../contracts/admin/advice.ts';
import type { PairChange } from '../../../contracts/admin/group-service.ts';
import { type GroupRecord, groupKey, type SiteEntry, selfOf } from '../../../store/catalog/records/group.ts';
import { commitEach, type Stored, scanRecords, unchanged } from '../../../store/catalog/stored.ts';
import type { Kv } from '../../../store/kv/kv.ts';
import { needsArbiter } from '../replication.ts';
import { allSets, setsCodec } from './failover-sets.ts';
import {
  greetersCodec,
  greetersRange,
  groupChangeCodec,
  groupChangeRange,
  groupPositionKey,
  siteListenerCodec,
  siteListenerRange,
} from './records.ts';
import { findPeer, isHome, membersOf, partnerOf, peersOf, requireHome, withoutSite, withSite } from './site-list.ts';

const minLimit = KiB;

/** Removes the site with this name, its limit and its invitation. A site that is only invited loses the invitation. */
export function withoutName(group: GroupRecord, name: string, force: boolean | undefined): GroupRecord {
  requireHome(group, 'Removing a site');
  const invitations = group.invitations.filter((each) => each.name !== name);
  const isOnlyInvited = invitations.length < group.invitations.length && !membersOf(group).some((s) => s.name === name);
  const rest = isOnlyInvited ? group : withoutSite(group, findPeer(group, name).id, { force });
  return { ...rest, invitations, limits: group.limits.filter(({ site }) => site !== name) };
}

export function withLimit(group: GroupRecord, name: string, bytesPerSecond: number | undefined): GroupRecord {
  findPeer(group, name);
  const others = group.limits.filter(({ site }) => site !== name);
  if (bytesPerSecond === undefined) return { ...group, limits: others };
  if (!Number.isSafeInteger(bytesPerSecond) || bytesPerSecond < minLimit)
    throw new CopysetError(
      'request.invalid',
      `A limit must be a whole number of at least ${minLimit} bytes per second`,
    );
  return { ...group, limits: [...others, { site: name, bytesPerSecond }] };
}

/** Makes two sites a protected pair. See `GroupService.protectSites`. */
export function protectPair(
  group: GroupRecord,
  { sites: names = [] }: PairChange,
  { nowMs, hasArbiter }: { readonly nowMs: number; readonly hasArbiter: boolean },
): GroupRecord {
  const [one, other] = choosePair(group, names);
  if (partnerOf(group, one)?.id === other.id) return group;
  for (const site of [one, other]) {
    if (site.id === group.self && !hasArbiter) throw new CopysetError('request.invalid', needsArbiter);
    const partner = partnerOf(group, site)?.name;
    if (partner === undefined) continue;
    const advice = `End that pair first ${orRun(cmd`copyset site protect ${site.name} ${partner} --stop`)}`;
    throw new CopysetError('precondition_failed', `Site ${site.name} is paired with site ${partner}. ${advice}`);
  }
  const atMs = pairingTimeMs([one, other], nowMs);
  const halfPaired = withSite(group, one.id, { pairing: { partner: other.name, atMs } });
  return withSite(halfPaired, other.id, { pairing: { partner: one.name, atMs } });
}

/** Ends the protection of a pair. */
export function endPair(group: GroupRecord, { sites: names = [], force }: PairChange, nowMs: number): GroupRecord {
  const [one, other] = choosePair(group, names);
  if (partnerOf(group, one)?.id !== other.id) return group;
  if (force !== true)
    throw needsForce([
      `New buckets of sites ${one.name} and ${other.name} would get no standby, and the group's home, edges and ` +
        'targets would no longer fail over by themselves.',
    ]);
  const pairing = { partner: undefined, atMs: pairingTimeMs([one, other], nowMs) };
  return withSite(withSite(group, one.id, { pairing }), other.id, { pairing });
}

/** The new setting must win a merge even if the earlier one came from a clock that was ahead. */
function pairingTimeMs(sites: readonly SiteEntry[], nowMs: number): number {
  return Math.max(Math.floor(nowMs), ...sites.map(({ pairing }) => (pairing?.atMs ?? 0) + 1));
}

function choosePair(group: GroupRecord, names: readonly string[]): readonly [SiteEntry, SiteEntry] {
  requireHome(group, 'Protecting a pair of sites');
  const self = selfOf(group);
  const named = [...new Set(names)].map((name) => (name === self.name ? self : findPeer(group, name)));
  const [one, other, third] = named.length === 0 ? membersOf(group) : named;
  if (one !== undefined && other !== undefined && third === undefined) return [one, other];
  const members = membersOf(group).map(({ name }) => name);
  throw new CopysetError('request.invalid', `Name the two sites of the pair. The group has: ${members.join(', ')}`);
}

/**
 * Throws if this site is the home of other sites. Without their home, they could no longer change their access keys.
 */
export function refuseToAbandon(group: GroupRecord): void {
  const others = peersOf(group).map(({ name }) => name);
  if (!isHome(group) || others.length === 0) return;
  throw new CopysetError(
    'precondition_failed',
    "This site is the group's home. Move the home with `copyset site take-over` at another site. To end the group, " +
      `first remove ${others.join(', ')} with \`copyset site rm\``,
  );
}

/** Deletes the group's records. Resolves with false if the record has changed since it was read. */
export async function forgetGroup(kv: Kv, stored: Stored<GroupRecord>, options: CallOptions): Promise<boolean> {
  const { committed } = await kv.commit({ expect: [unchanged(stored)], delete: [groupKey, groupPositionKey] }, options);
  if (!committed) return false;
  const history = await Array.fromAsync(scanRecords(kv, groupChangeCodec, groupChangeRange(stored.record.id), options));
  const listeners = await Array.fromAsync(scanRecords(kv, siteListenerCodec, siteListenerRange, options));
  const greeters = await Array.fromAsync(scanRecords(kv, greetersCodec, greetersRange, options));
  const sets = await Array.fromAsync(scanRecords(kv, setsCodec, allSets, options));
  const deletions = [...history, ...listeners, ...greeters, ...sets].map(({ key }) => ({ delete: [key] }));
  await commitEach(kv, deletions, options);
  return true;
}
