/**
 * Makes this site a member of the group that has invited it.
 *
 * 1. The site asks the home to check the invitation, and compares the home's answer with its own state. Up to here,
 *    neither side has changed.
 * 2. The home adds the site and its access keys to the group, and sends the root key and their pair key.
 * 3. The site stores all that in one commit.
 *
 * The site's id and secret are derived from the invitation and its data key. So if the join is interrupted and
 * repeated, the home recognizes the site, while no other site can use the invitation again.
 */

import { present } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { hex } from '../../../base/bytes.ts';
import { deriveKey } from '../../../base/encryption/cipher.ts';
import { publicKeyOf } from '../../../base/encryption/key-agreement.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { sh } from '../../../base/shell.ts';
import { nameBuckets } from '../../../contracts/admin/replication-status.ts';
import { idBytes } from '../../../contracts/storage/ids.ts';
import { rootKeyIdOf } from '../../../store/access/data-key.ts';
import { listAccessKeys } from '../../../store/catalog/access-keys.ts';
import { listBuckets, withoutPlaceholders } from '../../../store/catalog/buckets.ts';
import { readSiteSupport, requireSiteSupport } from '../../../store/catalog/format-level.ts';
import { groupCodec, groupKey, selfOf } from '../../../store/catalog/records/group.ts';
import { readStore, storeCodec, storeKey } from '../../../store/catalog/records/store-entry.ts';
import { absent, unchanged } from '../../../store/catalog/stored.ts';
import { ask, maxMessageBytes } from '../peers.ts';
import { refuseRootKeyReplacement } from './account.ts';
import { shareKey } from './copy-group.ts';
import type { GroupRecords } from './group-records.ts';
import type { Invitation } from './invitation.ts';
import type { SiteListener } from './listener.ts';
import { type JoinRequest, joining, type SharedKey, type Welcome } from './messages.ts';
import { invitationIdentity } from './pair-keys.ts';
import { groupPositionCodec, groupPositionKey } from './records.ts';
import { homeOf, removedError } from './site-list.ts';
import { connectToPeers } from './wire/connect.ts';

/** Does nothing if this site has already joined with this invitation. */
export async function join(
  { records, listener }: { readonly records: GroupRecords; readonly listener: SiteListener },
  invitation: Invitation,
  options: CallOptions,
): Promise<void> {
  const siteId = hex(deriveKey(hex(records.dataKey), `copyset site id v1 ${invitation.id}`).subarray(0, idBytes));
  const group = (await records.read(options))?.record;
  if (group !== undefined) {
    if (selfOf(group).isRemoved === true) throw removedError(group);
    if (group.self === siteId) return;
    throw new CopysetError(
      'precondition_failed',
      `This site is in a group already, as site ${selfOf(group).name} with the home ${homeOf(group).name}. Run the ` +
        'command at the site that should join, or leave the group first with `copyset site leave`',
    );
  }
  await refuseRootKeyReplacement(records.deps, options);
  const keys = await readOwnKeys(records, options);
  const siteSecret = hex(deriveKey(hex(records.dataKey), `copyset site secret v1 ${invitation.id}`));
  const formatLevel = await readSiteSupport(records.deps.kv, options);
  const request = { siteId, keys, publicKey: publicKeyOf(siteSecret), formatLevel };
  const terms = await callHome(records, invitation, { ...request, addresses: [], onlyChecks: true }, options);
  await checkCompatible(records, { terms, keys, home: invitation.home }, options);
  await listener.open(options);
  const addresses = await listener.readAddresses(options);
  const welcome = await callHome(records, invitation, { ...request, addresses }, options);
  await storeGroup(records, { groupId: invitation.groupId, siteId, siteSecret, welcome }, options);
}

/**
 * Returns the keys that this site brings into the group. Keys that it has copied from an earlier group are left out,
 * because that group may have revoked them since.
 */
async function readOwnKeys({ deps, box }: GroupRecords, options: CallOptions): Promise<SharedKey[]> {
  const own = (await listAccessKeys(deps.kv, options)).filter(({ isCopy }) => isCopy !== true);
  const keys = own.flatMap((record) => shareKey(box, record) ?? []);
  const request = { siteId: '', addresses: [], keys, publicKey: new Uint8Array() };
  if (joining.request.encode(request).byteLength < maxMessageBytes / 2) return keys;
  throw new CopysetError(
    'request.too_large',
    `This site has too many access keys (${keys.length}) to bring them into a group. Delete some, or let this site ` +
      'found the group',
  );
}

async function callHome(
  { deps: { clock, log } }: GroupRecords,
  { groupId, id, key, home, addresses }: Invitation,
  request: JoinRequest,
  options: CallOptions,
): Promise<Welcome> {
  const route = { addresses, identity: invitationIdentity(groupId, id), key };
  const peers = connectToPeers({ clock, log, limitOf: () => undefined, findRoute: () => route });
  try {
    return await ask({ peers, site: home }, joining, request, options);
  } catch (cause) {
    // Only a refusal in the TLS handshake names the site in its details.
    if (isCopysetError(cause, 'site.refused') && cause.details.site !== undefined)
      throw new CopysetError(
        'site.refused',
        `The site at ${addresses.join(' or ')} does not know this invitation. It may have left its group or been ` +
          'rebuilt. Get a new invitation with `copyset site invite`',
        { cause },
      );
    if (!isCopysetError(cause, 'site.unreachable')) throw cause;
    throw new CopysetError(
      'site.unreachable',
      `${cause.message.replace(/\.$/, '')}. Check that site ${home} runs and that this machine can reach ` +
        `${addresses.join(' or ')}, then repeat the command. If the address is wrong, set site-listen or ` +
        'site-address there, and invite again',
      { cause },
    );
  } finally {
    await peers.close();
  }
}

type Offer = { readonly terms: Welcome; readonly keys: readonly SharedKey[]; readonly home: string };

async function checkCompatible({ deps }: GroupRecords, { terms, keys, home }: Offer, options: CallOptions) {
  const { kv, account } = deps;
  const refuse = (message: string) => new CopysetError('site.refused', message);
  const { formatLevel = 0 } = (await readStore(kv, options)).record;
  requireSiteSupport(terms.sites, formatLevel);
  const buckets = await listBuckets(kv, options);
  const used = await withoutPlaceholders(kv, buckets, options);
  // A dropped copy is read-only, and its home can take it back.
  const rivals = used.filter(({ name, sites }) => terms.bucketNames?.includes(name) && sites?.dropped === undefined);
  if (rivals.length > 0)
    throw refuse(
      `The group replicates ${nameBuckets(rivals.map(({ name }) => ({ bucket: name })))} to the site that this one ` +
        'replaces, and this site has its own buckets with those names. Both would accept writes. Join with an empty ' +
        'store, which gets the objects from the other sites',
    );
  const { key, accountId } = account.current;
  const hasRootKey = key.accessKeyId === terms.accessKeyId && rootKeyIdOf(key.secretAccessKey) === terms.rootKeyId;
  const isConfigured = account.saveRootKey === undefined;
  if (!hasRootKey && (isConfigured || used.length > 0))
    throw refuse(
      'This site has another root key than the group, and keeps it because ' +
        `${isConfigured ? 'it is in the configuration' : 'it has buckets'}. Write the secret of the root key of site ` +
        `${home} to a file, and run \`copyset key replace-root --root-secret-key-file FILE --keep-admin-keys\` ` +
        'here. Then stop all nodes, start them with ' +
        `${sh`root-access-key-id ${terms.accessKeyId}`} and root-secret-key-file FILE, and join again`,
    );
  const policies = [
    ...buckets.map(({ name, policy }) => ({ subject: `bucket ${name}`, policy })),
    ...keys.map(({ record }) => ({ subject: `access key ${record.accessKeyId}`, policy: record.policy })),
  ];
  const stale = accountId === terms.accountId ? [] : policies.filter(({ policy }) => policy?.includes(accountId));
  if (stale.length === 0) return;
  const subjects = stale.slice(0, 20).map(({ subject }) => subject);
  throw refuse(
    `The account id of this site would change from ${accountId} to ${terms.accountId}, but these policies name the ` +
      `old one: ${subjects.join(', ')}. Write the new account id into them, then join again`,
  );
}

type Joined = {
  readonly groupId: string;
  readonly siteId: string;
  readonly siteSecret: string;
  readonly welcome: Welcome;
};

async function storeGroup(records: GroupRecords, joined: Joined, options: CallOptions) {
  const { groupId, siteId, siteSecret, welcome } = joined;
  const { kv } = records.deps;
  const { home, sites, admissionKey, latest, accountId, accessKeyId, isBoundToRootKey } = welcome;
  const secretAccessKey = present(welcome.secretAccessKey, "the group's root key");
  const encryptedSecrets = records.encrypt({
    accessKeyId,
    secretAccessKey,
    siteSecret,
    admissionKey,
    isBoundToRootKey,
  });
  const { epoch } = latest;
  const group = { id: groupId, self: siteId, home, epoch, sites, encryptedSecrets, invitations: [], limits: [] };
  const store = await readStore(kv, options);
  const put = [
    { key: groupKey, value: groupCodec.encode(group) },
    { key: groupPositionKey, value: groupPositionCodec.encode({ latest }) },
    { key: storeKey, value: storeCodec.encode({ ...store.record, accountId }) },
  ];
  if ((await kv.commit({ expect: [absent(groupKey), unchanged(store)], put }, options)).committed) return;
  throw new CopysetError('conflict', 'Another command has changed this site at the same time. Try again');
}
