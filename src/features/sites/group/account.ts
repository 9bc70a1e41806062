/**
 * All sites of a group have the same root key and account id. A site that joins stores both in its catalog, in the
 * commit that makes it a member. Each of its nodes then switches to them, also after a crash:
 *
 * 1. It encrypts the data key with the group's root key too, so that a start with either root key works.
 * 2. It replaces the file with the root key.
 * 3. It serves requests with the new key. The next start drops the old root key's copy of the data key.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { AccessKey } from '../../../store/access/credentials.ts';
import { acceptRootSecret, readDataKey, readReplacement } from '../../../store/access/data-key.ts';
import { accountIdOfStore, readStore } from '../../../store/catalog/records/store-entry.ts';
import type { GroupDependencies } from './dependencies.ts';

/**
 * Switches this node to the group's account id and root key. Rejects with `precondition_failed` if the configuration
 * has another root key.
 */
export async function followAccount(deps: GroupDependencies, groupKey: AccessKey, options: CallOptions): Promise<void> {
  const { kv, dataKey, account, log } = deps;
  const accountId = accountIdOfStore((await readStore(kv, options)).record);
  const { accessKeyId, secretAccessKey: rootSecret } = groupKey;
  const { key: own } = account.current;
  if (accountId !== account.current.accountId) account.switchTo({ key: own, accountId });
  if (own.accessKeyId === accessKeyId && own.secretAccessKey === rootSecret) return;
  // The record of the group gets the new root key only when the replacement ends.
  if ((await readReplacement(kv, options)) !== undefined) return;
  if (account.saveRootKey === undefined)
    throw new CopysetError(
      'precondition_failed',
      "The root key in this site's configuration is not the one of its group, so other sites refuse its requests. " +
        `Set root-access-key-id to ${accessKeyId} and root-secret-key-file to a file with that key's secret`,
    );
  const key = { accessKeyId, secretAccessKey: rootSecret };
  if ((await readDataKey(kv, rootSecret, options)) === undefined)
    await acceptRootSecret(deps, { dataKey, rootSecret, runningSecret: own.secretAccessKey }, options);
  await account.saveRootKey(key);
  account.switchTo({ key, accountId });
  log.info("This site now has its group's root key.", { accessKeyId });
}

/**
 * Rejects while the root key is being replaced. The new key takes effect at the next start, and would then separate
 * this site from a site that it has invited or joined in between.
 */
export async function refuseRootKeyReplacement({ kv }: GroupDependencies, options: CallOptions): Promise<void> {
  if ((await readReplacement(kv, options)) === undefined) return;
  const advice = 'Stop all its servers, and start them with the new root key first';
  throw new CopysetError('precondition_failed', `The root key of this site is being replaced. ${advice}`);
}
