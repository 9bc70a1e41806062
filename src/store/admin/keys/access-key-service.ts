/** The admin operations on access keys. Policies are validated here, so that every stored policy can be parsed. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { sh } from '../../../base/shell.ts';
import { areSameLimits } from '../../../base/teams/team.ts';
import type { AccessKeyService, AccessKeyStatus, NewAccessKey } from '../../../contracts/admin/contract.ts';
import type { LimitChange } from '../../../contracts/admin/teams.ts';
import { parseKeyPolicy } from '../../../contracts/policy/policy.ts';
import {
  accessKeyIdRules,
  isAccessKeyId,
  isSecretKey,
  secretKeyRules,
} from '../../../contracts/s3/access-key-syntax.ts';
import { type AccessKey, SecretBox, userArn } from '../../access/credentials.ts';
import {
  type AccessKeyRecord,
  addAccessKey,
  changeAccessKey,
  findAccessKey,
  isRefused,
  isRoleId,
  listAccessKeys,
  listRoles,
  roleName,
  switchKey,
} from '../../catalog/access-keys.ts';
import { adoptTeamLimits, changeTeamLimits, findOldestKey } from '../../catalog/team-limits.ts';
import type { Kv } from '../../kv/kv.ts';
import { newAccessKey } from '../../startup/directory/root-key.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import { changedLimits, changesLimits, refuseLimitsOfChild } from './limit-changes.ts';
import { replaceRootKey } from './replace-root-key.ts';
import { findOtherHome, removeEverywhere, requireConfirmed, requireCurrentKeys } from './revoke.ts';

type Dependencies = Pick<
  ServiceDependencies,
  'storage' | 'account' | 'dataKey' | 'saveRootKey' | 'group' | 'admittedNodes'
>;

type KeyChange = Parameters<AccessKeyService['setKey']>[0];

export function accessKeyService(deps: Dependencies): AccessKeyService {
  const { storage, account, dataKey, group } = deps;
  const { random, stamps } = storage.context;
  const kv = group.keyCatalog;
  const replacing = new Semaphore('replacements of the root key', 1, 10);
  // In a group, all changes of keys are counted in one record, so concurrent commits would use up their attempts.
  const adding = new Semaphore('new access keys', 1, Number.POSITIVE_INFINITY);
  const statusOf = (record: AccessKeyRecord): AccessKeyStatus => {
    const { accessKeyId, name, createdAtMs, policy, parent, limits } = record;
    const state = isRefused(record) ? 'disabled' : 'active';
    const isDisabledOnlyHere = (record.isDisabledHere === true && record.isDisabled !== true) || undefined;
    const arn = userArn(account().accountId, name);
    return { accessKeyId, name, arn, state, isDisabledOnlyHere, createdAtMs, policy, parent, limits };
  };
  return {
    createKey: async (input, options = {}) => {
      const { name, policy, parent } = input;
      checkName(name);
      refuseRole(parent);
      refuseLimitsOfChild(parent, input);
      parseKeyPolicy(policy);
      await requireCurrentKeys(deps, options);
      const { accessKeyId, secretAccessKey } = givenKey(input, account().key) ?? newAccessKey(random);
      if (input.accessKeyId !== undefined) await refuseTrustedId(kv, accessKeyId, options);
      const box = new SecretBox({ dataKey, rootSecret: account().key.secretAccessKey });
      const encryptedSecret = box.encrypt(accessKeyId, secretAccessKey, random);
      const { modifiedAtMs: createdAtMs } = stamps.next();
      const isDisabled = input.enabled === false || undefined;
      const state = { isDisabled, wasNeverEnabled: isDisabled };
      const record = { accessKeyId, name, createdAtMs, encryptedSecret, policy, parent, ...state };
      const added = await addToTeam({ kv, adding }, record, input, options);
      await group.confirmKeys(options);
      return { ...statusOf(added), secretAccessKey };
    },
    listKeys: async (_, options) =>
      (await listAccessKeys(kv, options)).filter(({ accessKeyId }) => !isRoleId(accessKeyId)).map(statusOf),
    setKey: async (input, options = {}) => {
      refuseRole(input.accessKeyId);
      return statusOf(await setKey(deps, input, options));
    },
    replaceRootKey: async (input, options = {}) => {
      using _ = await replacing.acquire(1, options);
      return await replaceRootKey(deps, input, options);
    },
    removeKey: async ({ accessKeyId }, options = {}) => {
      refuseRole(accessKeyId);
      return (await removeEverywhere(deps, accessKeyId, options)).map(statusOf);
    },
  };
}

function givenKey({ accessKeyId, secretAccessKey }: NewAccessKey, root: AccessKey): AccessKey | undefined {
  if (accessKeyId === undefined && secretAccessKey === undefined) return undefined;
  if (accessKeyId === undefined || !isAccessKeyId(accessKeyId))
    throw new CopysetError('request.invalid', `accessKeyId must have ${accessKeyIdRules}`);
  if (secretAccessKey === undefined || !isSecretKey(secretAccessKey))
    throw new CopysetError('request.invalid', `secretAccessKey must have ${secretKeyRules}`);
  if (accessKeyId === root.accessKeyId)
    throw new CopysetError('already_exists', `${accessKeyId} is the id of the root key; give one of them another id`);
  return { accessKeyId, secretAccessKey };
}

/** A role still trusts the id of a deleted key, and in MinIO any user can choose the id of a service account. */
async function refuseTrustedId(kv: Kv, id: string, options: CallOptions): Promise<void> {
  const role = (await listRoles(kv, options)).find(({ trust }) => trust?.accessKeys.includes(id));
  if (role === undefined) return;
  const advice = 'First remove that id with `copyset role set`';
  throw new CopysetError(
    'already_exists',
    `Role ${roleName(role.accessKeyId)} trusts an earlier key with the id ${id}. ${advice}`,
  );
}

/** A key without a parent gets the limits of the other keys of its name. Resolves with the stored record. */
async function addToTeam(
  { kv, adding }: { readonly kv: Kv; readonly adding: Semaphore },
  record: AccessKeyRecord,
  change: LimitChange,
  options: CallOptions,
) {
  const { name, parent } = record;
  // Calls that wait for the same commits then go on together, and one search for their teams serves them all.
  const afterWaitingKeys = () => adding.use(1, async () => undefined, options);
  await afterWaitingKeys();
  const oldest = parent === undefined ? await findOldestKey(kv, name, options) : undefined;
  const limits = changedLimits(oldest?.limits, change);
  if (oldest !== undefined && !areSameLimits(limits, oldest.limits)) {
    const problem = `The keys named ${name} share their limits, and those differ from the given ones`;
    const command = sh`copyset key set ${oldest.accessKeyId}`;
    const advice = `Leave them out, choose another name, or first run \`${command}\``;
    throw new CopysetError('precondition_failed', `${problem}. ${advice}`);
  }
  await adding.use(1, () => addAccessKey(kv, { ...record, limits }, options), options);
  await afterWaitingKeys();
  return parent === undefined ? { ...record, limits: await adoptTeamLimits(kv, record, options) } : record;
}

async function setLimits(kv: Kv, change: KeyChange, options: CallOptions): Promise<void> {
  const { name, parent } = (await findAccessKey(kv, change.accessKeyId, options)).record;
  refuseLimitsOfChild(parent, change);
  await changeTeamLimits(kv, name, (old) => changedLimits(old, change), options);
}

/** Outside the group's home, a key can only be disabled. The other sites must confirm what may take access away. */
export async function setKey(
  deps: Pick<Dependencies, 'storage' | 'group'>,
  input: KeyChange,
  options: CallOptions,
): Promise<AccessKeyRecord> {
  const { storage, group } = deps;
  const { accessKeyId, policy, enabled } = input;
  if (policy !== undefined) parseKeyPolicy(policy);
  if (changesLimits(input)) await setLimits(group.keyCatalog, input, options);
  const home = await findOtherHome(deps, options);
  const nowMs = storage.context.clock.wallMs();
  if (home !== undefined && policy === undefined && enabled !== undefined) {
    if (enabled) return await enableHere(deps, { accessKeyId, home }, options);
    await group.revokeHere({ accessKeyId }, options);
    await requireConfirmed(deps, accessKeyId, options);
    return (await findAccessKey(storage.context.kv, accessKeyId, options)).record;
  }
  const change = (old: AccessKeyRecord) => ({
    ...(policy === undefined ? {} : { policy }),
    ...(enabled === undefined ? {} : switchKey(old, { enabled, nowMs })),
  });
  const record = await changeAccessKey(group.keyCatalog, accessKeyId, change, options).catch(async (error: unknown) => {
    if (isCopysetError(error, 'not_found')) await requireCurrentKeys(deps, options);
    throw error;
  });
  if (policy !== undefined || enabled === false) await requireConfirmed(deps, accessKeyId, options);
  else await group.confirmKeys(options);
  return record;
}

/** Only a key that is disabled at this site alone can be enabled outside the home. */
async function enableHere(
  { storage: { context }, group }: Pick<Dependencies, 'storage' | 'group'>,
  { accessKeyId, home }: Readonly<Record<'accessKeyId' | 'home', string>>,
  options: CallOptions,
): Promise<AccessKeyRecord> {
  const enable = (old: AccessKeyRecord) => ({
    ...switchKey(old, { enabled: true, nowMs: context.clock.wallMs() }),
    isDisabled: old.isDisabled,
    wasNeverEnabled: old.wasNeverEnabled,
  });
  if (!(await group.isRevoking(accessKeyId, options))) {
    const record = await changeAccessKey(context.kv, accessKeyId, enable, options);
    if (!isRefused(record)) return record;
  }
  throw new CopysetError('site.not_home', `The key is disabled for the whole group. Enable it at site ${home}`);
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
