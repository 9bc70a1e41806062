/**
 * The last step of replacing the root key (see access/data-key.ts). It ends the ways in which the holder of the old key
 * could still enter the site, or obtain the new key. Every node runs it before it serves clients or other sites.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { hex } from '../../../base/bytes.ts';
import { adminKeysOf, endReplacement, readReplacement } from '../../../store/access/data-key.ts';
import { changeAccessKey, isRoleId, listAccessKeys } from '../../../store/catalog/access-keys.ts';
import type { GroupRecords } from './group-records.ts';
import { keyCatalog } from './history.ts';
import { isHome } from './site-list.ts';

/** Does nothing unless the data key has been replaced. The call can be interrupted and repeated. */
export async function finishReplacement(records: GroupRecords, options: CallOptions): Promise<void> {
  const { kv, dataKey, log } = records.deps;
  const replacement = await readReplacement(kv, options);
  if (replacement?.oldDataKey === undefined || dataKey === undefined) return;
  const group = (await records.read(options))?.record;
  if (group !== undefined) await bindGroupToRootKey(records, options);
  const ownsKeys = group === undefined || isHome(group);
  if (ownsKeys) await endRoleSessions(records, options);
  const keys = replacement.keepsAdminKeys === true ? [] : adminKeysOf(await listAccessKeys(kv, options));
  // A site that is not the home disables only its own copies of the keys. The home overwrites those copies once it has
  // the new root key too, and by then it has disabled the keys itself. A key that is enabled at the home later
  // therefore works at every site.
  const catalog = ownsKeys ? keyCatalog(records.deps) : kv;
  for (const { accessKeyId } of keys) {
    await changeAccessKey(catalog, accessKeyId, { isDisabled: true }, options);
    log.warn('A full administrator is disabled, because the root key was replaced.', { accessKeyId });
  }
  await endReplacement(kv, options);
  log.info('The root key has been replaced, and so has the secret between nodes.');
}

/** From now on, this site talks only to sites that have the new root key, too. Open invitations end. */
function bindGroupToRootKey(records: GroupRecords, options: CallOptions): Promise<void> {
  const { secretAccessKey } = records.deps.account.current.key;
  return records.change(({ group, secrets }) => {
    if (secrets.secretAccessKey === secretAccessKey) return group;
    const encryptedSecrets = records.encrypt({ ...secrets, secretAccessKey, isBoundToRootKey: true });
    return { ...group, encryptedSecrets, invitations: [] };
  }, options);
}

/**
 * Ends all sessions of roles by replacing their secrets. A thief could make up sessions with such a secret. No client
 * has it, so nothing else breaks.
 */
async function endRoleSessions({ deps, box }: GroupRecords, options: CallOptions): Promise<void> {
  const { kv, random } = deps;
  for (const { accessKeyId: id } of await listAccessKeys(kv, options)) {
    if (!isRoleId(id)) continue;
    const encryptedSecret = box.encrypt(id, hex(random.bytes(20)), random);
    await changeAccessKey(keyCatalog(deps), id, { encryptedSecret }, options);
  }
}
