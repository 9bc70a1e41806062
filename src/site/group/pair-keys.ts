/**
 * Says who may call this site, and with which key this site calls others. Each pair of sites has its own key. The home
 * derives all of them from one secret, and gives each site only the keys that it needs. So the home can also
 * authenticate a site that was removed, to tell it so, and a site that it has forgotten in a restore.
 */
import { present } from '../../base/assert.ts';
import type { GroupRecord, GroupSecrets } from '../../catalog/records/group.ts';
import { deriveKey } from '../../encryption/cipher.ts';
import type { Peer } from '../peers.ts';
import type { Caller } from '../wire/answer.ts';
import type { Route } from '../wire/dial.ts';
import { greeting, joining } from './messages.ts';
import { isHome, peersOf } from './site-list.ts';

/** The group's record with its decrypted secrets. */
export type OpenGroup = { readonly group: GroupRecord; readonly secrets: GroupSecrets };

export function invitationIdentity(groupId: string, invitationId: string): string {
  return `invitation-${groupId}-${invitationId}`;
}

/** Only the home can call this. */
export function invitationKey({ secrets }: OpenGroup, invitationId: string): Uint8Array {
  return derive(secrets, `copyset invitation v1 ${invitationId}`);
}

/** Returns the keys that the site with this id shares with the other members. Only the home can call this. */
export function pairKeysFor({ group, secrets }: OpenGroup, siteId: string): GroupSecrets['pairKeys'] {
  const others = group.sites.filter(({ id, isRemoved }) => id !== siteId && isRemoved !== true);
  return others.map(({ id }) => ({ site: id, key: derivePairKey(secrets, id, siteId) }));
}

export function findRoute(open: OpenGroup, name: string): Route | undefined {
  const site = peersOf(open.group).find((each) => each.name === name);
  const key = site && keyWith(open, site.id);
  return site && key && { addresses: site.addresses, identity: `site-${open.group.id}-${open.group.self}`, key };
}

/** A caller that is no member appears as a peer with the number 0, whose name is the id in its identity. */
export function findCaller(open: OpenGroup, identity: string): Caller | undefined {
  const { group } = open;
  const [, kind, groupId, id] = /^(site|invitation)-([0-9a-f]{16})-([0-9a-f]{16})$/.exec(identity) ?? [];
  if (groupId !== group.id || id === undefined || id === group.self) return undefined;
  const member = kind === 'site' ? peersOf(group).find((site) => site.id === id) : undefined;
  if (member === undefined && !isHome(group)) return undefined;
  const key = kind === 'site' ? keyWith(open, id) : invitationKey(open, id);
  if (key === undefined) return undefined;
  if (member !== undefined) return { key, peer: { name: member.name, number: member.number } };
  return { key, peer: { name: id, number: 0 }, onlyMethods: [kind === 'site' ? greeting.name : joining.name] };
}

/** Returns the id of the site or invitation that `findCaller` has turned into this peer. */
export function idOfCaller(group: GroupRecord, { name, number }: Peer): string | undefined {
  return number === 0 ? name : group.sites.find((site) => site.number === number && site.name === name)?.id;
}

function keyWith({ group, secrets }: OpenGroup, siteId: string): Uint8Array | undefined {
  if (isHome(group)) return derivePairKey(secrets, group.self, siteId);
  return secrets.pairKeys.find(({ site }) => site === siteId)?.key;
}

function derivePairKey(secrets: GroupSecrets, one: string, other: string): Uint8Array {
  return derive(secrets, `copyset pair key v1 ${[one, other].sort().join(' ')}`);
}

function derive({ groupSecret }: GroupSecrets, purpose: string): Uint8Array {
  return deriveKey(present(groupSecret, "the group's secret"), purpose);
}
