/** The admin operations on access keys. Policies are validated here, so that every stored policy can be parsed. */

import type { CallOptions } from '../../base/async/abort.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { CopysetError } from '../../base/errors.ts';
import type { AccessKeyService, AccessKeyStatus } from '../../clients/admin/contract.ts';
import { SecretBox, userArn } from '../../store/access/credentials.ts';
import { parseKeyPolicy } from '../../store/access/policy.ts';
import {
  addAccessKey,
  changeAccessKey,
  isRefused,
  listAccessKeys,
  removeAccessKey,
} from '../../store/catalog/access-keys.ts';
import { type AccessKeyRecord, isRoleId } from '../../store/catalog/records/access-key.ts';
import { newAccessKey } from '../../store/storage/directory/root-key.ts';
import { replaceRootKey } from './replace-root-key.ts';
import type { ServiceParts } from './service-parts.ts';

type Parts = Pick<ServiceParts, 'storage' | 'account' | 'dataKey' | 'saveRootKey' | 'group'>;

export function accessKeyService(parts: Parts): AccessKeyService {
  const { storage, account, dataKey, group } = parts;
  const { random, stamps } = storage.context;
  const kv = group.keyCatalog;
  const replacing = new Semaphore('replacements of the root key', 1, 10);
  const statusOf = (record: AccessKeyRecord): AccessKeyStatus => {
    const { accessKeyId, name, createdAtMs, policy, parent } = record;
    const state = isRefused(record) ? 'disabled' : 'active';
    const isDisabledOnlyHere = (record.isDisabledHere === true && record.isDisabled !== true) || undefined;
    const arn = userArn(account().accountId, name);
    return { accessKeyId, name, arn, state, isDisabledOnlyHere, createdAtMs, policy, parent };
  };
  return {
    createKey: async ({ name, policy, parent }, options) => {
      checkName(name);
      refuseRole(parent);
      parseKeyPolicy(policy);
      const { accessKeyId, secretAccessKey } = newAccessKey(random);
      const box = new SecretBox({ dataKey, rootSecret: account().key.secretAccessKey });
      const encryptedSecret = box.encrypt(accessKeyId, secretAccessKey, random);
      const { modifiedAtMs: createdAtMs } = stamps.next();
      const record = { accessKeyId, name, createdAtMs, encryptedSecret, policy, parent };
      await addAccessKey(kv, record, options);
      return { ...statusOf(record), secretAccessKey };
    },
    listKeys: async (_, options) =>
      (await listAccessKeys(kv, options)).filter(({ accessKeyId }) => !isRoleId(accessKeyId)).map(statusOf),
    setKey: async (input, options = {}) => {
      refuseRole(input.accessKeyId);
      return statusOf(await setKey(parts, input, options));
    },
    replaceRootKey: async (input, options = {}) => {
      using _ = await replacing.acquire(1, options);
      return await replaceRootKey(parts, input, options);
    },
    removeKey: async ({ accessKeyId }, options) => {
      refuseRole(accessKeyId);
      return (await removeAccessKey(kv, accessKeyId, options)).map(statusOf);
    },
  };
}

/** A site that is not the home of its group can only disable a key for itself, and undo that. */
export async function setKey(
  { storage, group }: Pick<Parts, 'storage' | 'group'>,
  { accessKeyId, policy, enabled }: Parameters<AccessKeyService['setKey']>[0],
  options: CallOptions,
): Promise<AccessKeyRecord> {
  if (policy !== undefined) parseKeyPolicy(policy);
  const status = await group.status(options);
  if (status !== undefined && status.self !== status.home && policy === undefined && enabled !== undefined) {
    const isDisabledHere = enabled ? undefined : true;
    const record = await changeAccessKey(storage.context.kv, accessKeyId, { isDisabledHere }, options);
    if (!enabled || !isRefused(record)) return record;
    throw new CopysetError('site.not_home', `The key is disabled in the whole group. Enable it at site ${status.home}`);
  }
  const change = {
    ...(policy === undefined ? {} : { policy }),
    ...(enabled === undefined ? {} : { isDisabled: !enabled, isDisabledHere: undefined }),
  };
  return changeAccessKey(group.keyCatalog, accessKeyId, change, options);
}

function refuseRole(id: string | undefined): void {
  if (id !== undefined && isRoleId(id)) throw new CopysetError('request.invalid', `${id} is not an access key`);
}

export function checkName(name: string): void {
  if (/^[\w+=,.@-]{1,64}$/.test(name)) return;
  throw new CopysetError(
    'request.invalid',
    `Invalid name "${name}": use 1–64 letters, digits and the characters + = , . @ _ -`,
  );
}
