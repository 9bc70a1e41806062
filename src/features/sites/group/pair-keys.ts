/**
 * Says who may call this site, and with which key this site calls others. Each pair of sites has its own key, which no
 * third site knows and which stays the same when the group's home moves.
 *
 * Every site has a secret, and an X25519 key that is derived from it. The list of sites has the public keys, so any two
 * sites can compute their key. Only the key between a site and the home that admitted it is derived from
 * that home's secret instead, so that the home can authenticate a site that it has forgotten in a restore.
 *
 * A stolen node has its site's secret. So after the root key has been replaced, every key also depends on the new root
 * key, which the operator has brought to each site. No new secret travels over a connection that the thief could open.
 */
import { hex, utf8 } from '../../../base/bytes.ts';
import { memoize } from '../../../base/collections/memoize.ts';
import { deriveKey } from '../../../base/encryption/cipher.ts';
import { agreeOnKey } from '../../../base/encryption/key-agreement.ts';
import { hmacSha256 } from '../../../base/hash/hash.ts';
import { type GroupRecord, selfOf } from '../../../store/catalog/records/group.ts';
import type { Peer } from '../peers.ts';
import { greeting, joining } from './messages.ts';
import type { GroupSecrets } from './records.ts';
import { isHome, membersOf, peersOf } from './site-list.ts';
import type { Caller } from './wire/answer.ts';
import type { Route } from './wire/dial.ts';

/** The group's record with its decrypted secrets. */
export type OpenGroup = { readonly group: GroupRecord; readonly secrets: GroupSecrets };

/**
 * Caches the keys of listed sites, by what they were derived from. A derivation takes a fraction of a millisecond, and
 * a key is needed many times in each call.
 */
const derivedKeys = memoize<GroupSecrets, Map<string, Uint8Array>>(() => new Map());

export function invitationIdentity(groupId: string, invitationId: string): string {
  return `invitation-${groupId}-${invitationId}`;
}

export function invitationKey({ secrets }: OpenGroup, invitationId: string): Uint8Array {
  return bound(secrets, deriveKey(secrets.siteSecret, `copyset invitation v1 ${invitationId}`));
}

/** Returns the key between this site and a site that it admits, before it is bound to the root key. */
export function admissionKey({ secrets }: OpenGroup, siteId: string): Uint8Array {
  return deriveKey(secrets.siteSecret, `copyset admission key v1 ${siteId}`);
}

export function findRoute(open: OpenGroup, name: string): Route | undefined {
  const site = peersOf(open.group).find((each) => each.name === name);
  const key = site && keyWith(open, site.id);
  return site && key && { addresses: site.addresses, identity: `site-${open.group.id}-${open.group.self}`, key };
}

/**
 * Returns the key and the rights of the caller with this TLS identity. A caller that is not a member appears as a peer
 * with the number 0, whose name is the id in its identity. A removed site may still greet every site, so that it learns
 * of its removal wherever the home is now.
 */
export function findCaller(open: OpenGroup, identity: string): Caller | undefined {
  const { group } = open;
  const [, kind, groupId, id] = /^(site|invitation)-([0-9a-f]{16})-([0-9a-f]{16})$/.exec(identity) ?? [];
  if (groupId !== group.id || id === undefined || id === group.self) return undefined;
  const guest = { name: id, number: 0 };
  if (kind === 'invitation')
    return isHome(group) ? { key: invitationKey(open, id), peer: guest, onlyMethods: [joining.name] } : undefined;
  const key = selfOf(group).isRemoved === true ? undefined : keyWith(open, id);
  const member = peersOf(group).find((site) => site.id === id);
  if (member === undefined) return key && { key, peer: guest, onlyMethods: [greeting.name] };
  return key && { key, peer: { name: member.name, number: member.number } };
}

/** Returns the id of the site or invitation that `findCaller` has turned into this peer. */
export function idOfCaller(group: GroupRecord, { name, number }: Peer): string | undefined {
  return number === 0 ? name : membersOf(group).find((site) => site.number === number && site.name === name)?.id;
}

function keyWith(open: OpenGroup, siteId: string): Uint8Array | undefined {
  const key = pairKey(open, siteId);
  return key && bound(open.secrets, key);
}

function bound({ isBoundToRootKey, secretAccessKey }: GroupSecrets, key: Uint8Array): Uint8Array {
  return isBoundToRootKey === true ? hmacSha256(key, utf8(`copyset root key binding v1 ${secretAccessKey}`)) : key;
}

function pairKey(open: OpenGroup, siteId: string): Uint8Array | undefined {
  const { group, secrets } = open;
  const site = group.sites.find(({ id }) => id === siteId);
  if (site === undefined) return isHome(group) ? admissionKey(open, siteId) : undefined;
  const known = derivedKeys(secrets);
  if (site.admittedBy === group.self)
    return known.getOrInsertComputed(`admitted ${siteId}`, () => admissionKey(open, siteId));
  if (selfOf(group).admittedBy === siteId) return secrets.admissionKey;
  return known.getOrInsertComputed(hex(site.publicKey), () => agreeOnKey(secrets.siteSecret, site.publicKey));
}
