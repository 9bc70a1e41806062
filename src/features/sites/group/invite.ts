/** The home's side of a join: it founds the group, issues invitations, and admits the sites that use them. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { hex } from '../../../base/bytes.ts';
import { agreeOnKey, publicKeyOf } from '../../../base/encryption/key-agreement.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import { cmd } from '../../../base/shell.ts';
import type { GroupService, SiteInvitation } from '../../../contracts/admin/group-service.ts';
import { nodeName } from '../../../contracts/options/values.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import { rootKeyIdOf } from '../../../store/access/data-key.ts';
import {
  accessKeyCodec,
  accessKeyKey,
  isRoleId,
  listAccessKeys,
  roleName,
} from '../../../store/catalog/access-keys.ts';
import { readFormatLevel, readSiteSupport } from '../../../store/catalog/format-level.ts';
import { type GroupRecord, groupCodec, groupKey, selfOf } from '../../../store/catalog/records/group.ts';
import { readStore } from '../../../store/catalog/records/store-entry.ts';
import { sitesOf } from '../../../store/catalog/replicated.ts';
import { absent } from '../../../store/catalog/stored.ts';
import type { Peer } from '../peers.ts';
import { refuseRootKeyReplacement } from './account.ts';
import type { Dependents } from './dependencies.ts';
import type { GroupRecords } from './group-records.ts';
import { countChange, keyCatalog, readKeyChanges } from './history.ts';
import { printInvitation } from './invitation.ts';
import type { SiteListener } from './listener.ts';
import type { JoinRequest, SharedKey, Welcome } from './messages.ts';
import { admissionKey, invitationKey } from './pair-keys.ts';
import { findPeer, membersOf, nextNumber, requireHome, withoutSite, withSite } from './site-list.ts';

type InviteInput = Parameters<GroupService['inviteSite']>[0];

const validForMs = 3_600_000;
const maxInvitations = 64;
/** An invitation names only this many nodes, so that it stays short. */
const maxAddresses = 4;
const defaultHomeName = 'main';

export async function invite(
  { records, listener }: { readonly records: GroupRecords; readonly listener: SiteListener },
  input: InviteInput,
  options: CallOptions,
): Promise<SiteInvitation> {
  const { clock, random } = records.deps;
  for (const name of [input.name, input.as ?? defaultHomeName]) checkName(name);
  const nowMs = Math.round(clock.wallMs());
  const entry = { id: newId(random), name: input.name, expiresAtMs: nowMs + validForMs };
  const withInvitation = (group: GroupRecord): GroupRecord => {
    const replaces = checkInvitation(group, input);
    nextNumber(group, random);
    const others = group.invitations.filter(({ name, expiresAtMs }) => name !== input.name && expiresAtMs > nowMs);
    if (others.length < maxInvitations) return { ...group, invitations: [...others, { ...entry, replaces }] };
    const advice = 'Withdraw some with `copyset site rm NAME`';
    throw new CopysetError('precondition_failed', `${maxInvitations} invitations are open. ${advice}`);
  };
  const existing = (await records.read(options))?.record;
  const checked = withInvitation(existing ?? newGroup(records, input.as ?? defaultHomeName));
  await refuseRootKeyReplacement(records.deps, options);
  const own = await listener.open(options);
  if (existing === undefined) await found(records, checked, options);
  else await records.change(({ group }) => withInvitation(group), options);
  await listener.publish(options);
  const addresses = [...new Set([own, ...(await listener.readAddresses(options))])].slice(0, maxAddresses);
  const state = await records.require(options);
  const key = invitationKey(state, entry.id);
  const home = selfOf(state.group).name;
  const invitation = printInvitation({ groupId: state.group.id, id: entry.id, key, home, addresses });
  return { invitation, expiresAtMs: entry.expiresAtMs };
}

function checkName(name: string): void {
  if (nodeName.read(name) !== undefined) return;
  const rule = 'use up to 63 letters, digits and the characters _ . - and begin with a letter or digit';
  throw new CopysetError('request.invalid', `Invalid site name "${name}": ${rule}`);
}

/** Returns the id of the site that the invitation replaces, if there is one. */
function checkInvitation(group: GroupRecord, { name, as, replace }: InviteInput): string | undefined {
  requireHome(group, 'Inviting a site');
  const own = selfOf(group).name;
  if (as !== undefined && as !== own)
    throw new CopysetError('request.invalid', `This site has the name ${own} already; leave out --as`);
  if (name === own)
    throw new CopysetError('request.invalid', `${name} is the name of this site; give the other site another name`);
  if (replace === true) return findPeer(group, name).id;
  if (!membersOf(group).some((site) => site.name === name)) return undefined;
  const advice = 'If that site was rebuilt, add --replace; otherwise choose another name';
  throw new CopysetError('already_exists', `The group has a site ${name} already. ${advice}`);
}

function newGroup(records: GroupRecords, name: string): GroupRecord {
  const { random, clock, account } = records.deps;
  const siteSecret = hex(random.bytes(32));
  const joinedAtMs = Math.round(clock.wallMs());
  const publicKey = publicKeyOf(siteSecret);
  const self = { id: newId(random), name, number: 1, addresses: [], joinedAtMs, publicKey };
  const encryptedSecrets = records.encrypt({ ...account.current.key, siteSecret });
  return {
    id: newId(random),
    self: self.id,
    home: self.id,
    sites: [self],
    encryptedSecrets,
    invitations: [],
    limits: [],
    epoch: 0,
  };
}

async function found({ deps }: GroupRecords, group: GroupRecord, options: CallOptions): Promise<void> {
  const commit = { expect: [absent(groupKey)], put: [{ key: groupKey, value: groupCodec.encode(group) }] };
  const counted = countChange(deps, commit, { group, position: undefined });
  if ((await deps.kv.commit(counted, options)).committed) return;
  throw new CopysetError('conflict', 'Another command has just made this site part of a group. Try again');
}

/** Answers a site that calls with an invitation. The same site can repeat the call if its join was interrupted. */
export async function answerJoin(
  { records, dependents }: { readonly records: GroupRecords; readonly dependents: Dependents },
  request: JoinRequest,
  peer: Peer,
  options: CallOptions,
): Promise<Welcome> {
  const { kv, clock, random, account, log } = records.deps;
  const support = { formatLevel: await readSiteSupport(kv, options) };
  const admit = (group: GroupRecord) =>
    withNewSite(withSite(group, group.self, support), { peer, request, random, nowMs: Math.round(clock.wallMs()) });
  const { group: before, secrets: own } = await records.require(options);
  const name = admit(before).sites.find(({ id }) => id === request.siteId)?.name ?? '';
  const level = await readFormatLevel(kv, options);
  if ((request.formatLevel ?? 0) < level)
    throw new CopysetError('site.refused', `The group has format level ${level}. Upgrade the joining site first`);
  agreeOnKey(own.siteSecret, request.publicKey); // An invalid key must not reach the other sites.
  const keys = await findNewKeys(records, { groupId: before.id, offered: request.keys }, options);
  const isReal = request.onlyChecks !== true;
  if (isReal) {
    await records.change(({ group }) => admit(group), options);
    await addKeys(records, keys, options);
  }
  const state = await records.require(options);
  const { group, secrets, position } = state;
  if (isReal) log.info('Site has joined the group.', { site: name });
  const buckets =
    isReal || !before.sites.some((site) => site.name === name) ? [] : (await dependents.survey(options)).buckets;
  return {
    home: group.home,
    sites: withSite(group, group.self, support).sites,
    latest: position.record.latest,
    hashAlgorithm: (await readStore(kv, options)).record.hashAlgorithm,
    accountId: account.current.accountId,
    accessKeyId: secrets.accessKeyId,
    rootKeyId: rootKeyIdOf(secrets.secretAccessKey),
    isBoundToRootKey: secrets.isBoundToRootKey,
    bucketNames: buckets.filter(({ roles }) => sitesOf(roles).includes(name)).map((bucket) => bucket.name),
    admissionKey: isReal ? admissionKey(state, request.siteId) : undefined,
    secretAccessKey: isReal ? secrets.secretAccessKey : undefined,
  };
}

type Admission = {
  readonly peer: Peer;
  readonly request: JoinRequest;
  readonly random: Random;
  readonly nowMs: number;
};

function withNewSite(group: GroupRecord, { peer, request, random, nowMs }: Admission): GroupRecord {
  const { siteId, addresses, publicKey, formatLevel } = request;
  const refuse = (reason: string) =>
    new CopysetError(
      'site.refused',
      `The invitation ${reason}. Get a new one with \`copyset site invite\` at site ${selfOf(group).name}`,
    );
  const invitation = group.invitations.find(({ id }) => peer.number === 0 && id === peer.name);
  if (invitation === undefined) throw refuse('was already used, has expired, or was withdrawn or replaced');
  if (invitation.expiresAtMs <= nowMs) throw refuse(`expired at ${new Date(invitation.expiresAtMs).toISOString()}`);
  const known = group.sites.find(({ id }) => id === siteId);
  if (invitation.usedBy === siteId && known?.isRemoved !== true) return group;
  if (invitation.usedBy !== undefined || known !== undefined) throw refuse('was already used');
  const { name, replaces } = invitation;
  const rest = replaces === undefined ? group : withoutSite(group, replaces);
  if (membersOf(rest).some((site) => site.name === name)) throw refuse(`is for the name ${name}, which is taken now`);
  const number = nextNumber(rest, random);
  const site = {
    id: siteId,
    name,
    number,
    addresses,
    joinedAtMs: nowMs,
    publicKey,
    admittedBy: group.self,
    formatLevel,
    pairing: group.sites.find(({ id }) => id === replaces)?.pairing,
  };
  return {
    ...rest,
    sites: [...rest.sites, site],
    invitations: rest.invitations.map((each) => (each === invitation ? { ...each, usedBy: siteId } : each)),
  };
}

/** Returns the offered keys that the group neither has nor has revoked. Rejects if their user names are taken. */
async function findNewKeys(
  { deps: { kv } }: GroupRecords,
  { groupId, offered }: { readonly groupId: string; readonly offered: readonly SharedKey[] },
  options: CallOptions,
): Promise<readonly SharedKey[]> {
  if (offered.length === 0) return [];
  const own = await listAccessKeys(kv, options);
  const changed = await readKeyChanges(kv, groupId, options);
  const ownIds = new Set(own.map(({ accessKeyId }) => accessKeyId));
  const offeredIds = new Set(offered.map(({ record }) => record.accessKeyId));
  const keys = offered.filter(({ record: { accessKeyId } }) => !ownIds.has(accessKeyId) && !changed.has(accessKeyId));
  const taken = new Set(own.filter(({ accessKeyId }) => !offeredIds.has(accessKeyId)).map(({ name }) => name));
  const colliding = [...new Set(keys.map(({ record }) => record.name))].filter((name) => taken.has(name));
  // The id of a role is its name, and an imported key keeps its id. So two that were created separately can share one.
  const ages = new Map(own.map(({ accessKeyId, createdAtMs }) => [accessKeyId, createdAtMs]));
  for (const { accessKeyId: id, createdAtMs } of offered.map(({ record }) => record))
    if ((ages.get(id) ?? createdAtMs) !== createdAtMs) {
      const [what, command] = isRoleId(id) ? [`a role ${roleName(id)}`, 'role'] : [`an access key ${id}`, 'key'];
      const advice = `Delete it on one side with ${cmd`copyset ${command} rm`}`;
      throw new CopysetError('site.refused', `Both this site and the group have ${what}. ${advice}`);
    }
  if (colliding.length === 0) return keys;
  throw new CopysetError(
    'site.refused',
    `Both this site and the group have access keys with these user names: ${colliding.slice(0, 20).join(', ')}. ` +
      'Bucket policies could not tell them apart. Delete the keys on one side with `copyset key rm`',
  );
}

async function addKeys({ deps, box }: GroupRecords, keys: readonly SharedKey[], options: CallOptions): Promise<void> {
  const kv = keyCatalog(deps);
  for (const { record, secret } of keys) {
    const key = accessKeyKey(record.accessKeyId);
    const value = accessKeyCodec.encode({
      ...record,
      encryptedSecret: box.encrypt(record.accessKeyId, secret, deps.random),
    });
    await kv.commit({ expect: [absent(key)], put: [{ key, value }] }, options);
  }
}
