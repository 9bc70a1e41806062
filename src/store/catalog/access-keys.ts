/**
 * The record of an access key with its policy, and the functions that find, add, change and remove keys.
 *
 * The secret is encrypted (access/credentials.ts). A key with a parent works only while the parent exists and is
 * enabled. A role is stored as an access key whose secret nobody is told, so groups of sites and backups carry it like
 * any key.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { utf8 } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Kv } from '../kv/kv.ts';
import {
  bytesField,
  defineRecord,
  flagField,
  idField,
  keyOf,
  listField,
  optional,
  type RecordOf,
  rangeOf,
  recordField,
  required,
  textField,
  uintField,
} from './codec.ts';
import { absent, collectRecords, commitEach, readRecord, type Stored, transact, unchanged } from './stored.ts';

/** The id of the site that made a change as the home of a group, and the time on that site's clock. */
const stampFields = { home: required(1, idField<string>()), atMs: required(2, uintField) };

export type KeyStamp = RecordOf<typeof stampFields>;
export const keyStampField = recordField(defineRecord('key stamp', 1, stampFields));

/** Who may assume a role. `RoleTrust` in admin/role-service.ts explains the fields. */
const trustFields = {
  accessKeys: required(1, listField(textField)),
  groups: required(2, listField(textField)),
  subjects: required(3, listField(textField)),
  maxSessionSeconds: required(4, uintField),
  issuer: optional(5, textField),
  audiences: required(6, listField(textField)),
  groupsClaim: optional(7, textField),
  ca: optional(8, textField),
  jwks: optional(9, textField),
};

export type TrustRecord = RecordOf<typeof trustFields>;

/** The fields of `TeamLimits` in base/teams/team.ts. */
const limitFields = {
  requests: optional(1, uintField),
  readBytes: optional(2, uintField),
  writeBytes: optional(3, uintField),
};

const fields = {
  accessKeyId: required(1, textField),
  /** The user name by which bucket policies refer to this key. Several keys can have the same name. */
  name: required(2, textField),
  createdAtMs: required(3, uintField),
  encryptedSecret: required(4, bytesField),
  /** The policy document as the operator sent it. */
  policy: required(5, textField),
  /** The id of the parent key, whose permissions limit this key. */
  parent: optional(6, textField),
  isDisabled: optional(7, flagField),
  /** The key was disabled at this site, which is not the home of its group, and the home does not know that. */
  isDisabledHere: optional(8, flagField),
  /** The key was copied from the home of a group. */
  isCopy: optional(9, flagField),
  /** The stamps of the key's creation and of its last change. A key that is older than its group has none. */
  created: optional(10, keyStampField),
  changed: optional(11, keyStampField),
  /** The limits of the team. Each of its keys without a parent has them. */
  limits: optional(12, recordField(defineRecord('limits', 1, limitFields))),
  /**
   * When the key was last enabled again. Whatever was derived from it earlier has ended. Invariant: it never falls.
   */
  enabledAtMs: optional(13, uintField),
  /** The time in the latest revocation that the home has taken from another site. Each is applied only once. */
  revokedAtMs: optional(14, uintField),
  /** The key was created disabled, and has not worked yet. Its first enabling has nothing to end. */
  wasNeverEnabled: optional(15, flagField),
  /** Only roles have this field. */
  trust: optional(50, recordField(defineRecord('trust', 1, trustFields))),
};

export type AccessKeyRecord = RecordOf<typeof fields>;
export const accessKeyCodec = defineRecord('access key', 1, fields);

export function accessKeyKey(accessKeyId: string): Uint8Array {
  return keyOf('accessKey', utf8(accessKeyId));
}

const rolePrefix = 'role:';

/** The id under which a role is stored. It is also the `name` in its record, which no access key can have. */
export function roleId(name: string): string {
  return rolePrefix + name;
}

export function isRoleId(id: string): boolean {
  return id.startsWith(rolePrefix);
}

export function roleName(id: string): string {
  return id.slice(rolePrefix.length);
}

export const accessKeyRange = rangeOf('accessKey');

/**
 * The maximum length of the chain of a key, its parent, the parent's parent and so on. Every request reads the whole
 * chain.
 */
const maxChainLength = 4;

export async function addAccessKey(kv: Kv, record: AccessKeyRecord, options: CallOptions = {}): Promise<void> {
  await transact(
    kv,
    async () => {
      const ancestors = record.parent === undefined ? [] : await readChain(kv, record.parent, options);
      if (ancestors.length >= maxChainLength)
        throw new CopysetError('request.invalid', `At most ${maxChainLength} keys can be created under one another`);
      const key = accessKeyKey(record.accessKeyId);
      if ((await readRecord(kv, accessKeyCodec, key, options)) !== undefined) {
        const { accessKeyId: id } = record;
        const subject = isRoleId(id) ? `Role ${roleName(id)}` : `Access key ${id}`;
        throw new CopysetError('already_exists', `${subject} exists already`);
      }
      const put = [{ key, value: accessKeyCodec.encode(record) }];
      return { commit: { expect: [absent(key), ...ancestors.map(unchanged)], put }, value: undefined };
    },
    options,
  );
}

/** Returns the key and its ancestors, nearest first. The result is empty if any of them is missing or disabled. */
export async function findKeyChain(
  kv: Pick<Kv, 'get'>,
  accessKeyId: string,
  options: CallOptions = {},
): Promise<readonly AccessKeyRecord[]> {
  try {
    const chain = (await readChain(kv, accessKeyId, options)).map(({ record }) => record);
    return chain.some(isRefused) ? [] : chain;
  } catch (error) {
    if (error instanceof CopysetError && error.code === 'not_found') return [];
    throw error;
  }
}

export function isRefused({ isDisabled, isDisabledHere }: AccessKeyRecord): boolean {
  return isDisabled === true || isDisabledHere === true;
}

async function readChain(
  kv: Pick<Kv, 'get'>,
  accessKeyId: string,
  options: CallOptions,
): Promise<Stored<AccessKeyRecord>[]> {
  const chain: Stored<AccessKeyRecord>[] = [];
  for (let id: string | undefined = accessKeyId; id !== undefined; id = chain.at(-1)?.record.parent) {
    chain.push(await findAccessKey(kv, id, options));
  }
  return chain;
}

/** Rejects with `not_found`. */
export async function findAccessKey(
  kv: Pick<Kv, 'get'>,
  accessKeyId: string,
  options: CallOptions,
): Promise<Stored<AccessKeyRecord>> {
  const stored = await readRecord(kv, accessKeyCodec, accessKeyKey(accessKeyId), options);
  if (stored !== undefined) return stored;
  if (isRoleId(accessKeyId)) {
    const message = `Role ${roleName(accessKeyId)} does not exist; \`copyset role ls\` shows the names`;
    throw new CopysetError('not_found', message, { details: { what: 'role' } });
  }
  throw new CopysetError('not_found', `Access key ${accessKeyId} does not exist; \`copyset key ls\` shows the ids`, {
    details: { what: 'access_key' },
  });
}

/** The result includes the roles. */
export function listAccessKeys(kv: Kv, options: CallOptions = {}): Promise<AccessKeyRecord[]> {
  return collectRecords(kv, accessKeyCodec, accessKeyRange, options);
}

export function listRoles(kv: Kv, options: CallOptions = {}): Promise<AccessKeyRecord[]> {
  return collectRecords(kv, accessKeyCodec, rangeOf('accessKey', utf8(rolePrefix)), options);
}

type KeyChange = Partial<
  Pick<AccessKeyRecord, 'policy' | 'encryptedSecret' | 'trust' | 'limits'> &
    Pick<AccessKeyRecord, 'isDisabled' | 'isDisabledHere' | 'enabledAtMs' | 'revokedAtMs' | 'wasNeverEnabled'>
>;

/**
 * Returns the change that disables or enables a key. Enabling ends the earlier sessions, which includes those that a
 * site has issued while it did not know that the key was disabled.
 */
export function switchKey(
  record: AccessKeyRecord,
  { enabled, nowMs }: { readonly enabled: boolean; readonly nowMs: number },
): KeyChange {
  const isUnused = record.wasNeverEnabled === true && record.isDisabled === true;
  const wasNeverEnabled = (isUnused && !enabled) || undefined;
  const flags = { isDisabled: !enabled, isDisabledHere: undefined, wasNeverEnabled };
  if (!enabled || !isRefused(record) || isUnused) return flags;
  return { ...flags, enabledAtMs: 1 + Math.max(Math.floor(nowMs), record.enabledAtMs ?? 0) };
}

export async function changeAccessKey(
  kv: Kv,
  accessKeyId: string,
  change: KeyChange | ((record: AccessKeyRecord) => KeyChange),
  options: CallOptions = {},
): Promise<AccessKeyRecord> {
  return transact(
    kv,
    async () => {
      const stored = await findAccessKey(kv, accessKeyId, options);
      const value = { ...stored.record, ...(typeof change === 'function' ? change(stored.record) : change) };
      const put = [{ key: stored.key, value: accessKeyCodec.encode(value) }];
      return { commit: { expect: [unchanged(stored)], put }, value };
    },
    options,
  );
}

/** Resolves with the key, and then all keys that were created under it. Rejects with `not_found`. */
export async function findWithDescendants(kv: Kv, id: string, options: CallOptions): Promise<AccessKeyRecord[]> {
  const keys = [(await findAccessKey(kv, id, options)).record];
  const children = Map.groupBy(await listAccessKeys(kv, options), ({ parent }) => parent);
  for (const { accessKeyId: parent } of keys) for (const child of children.get(parent) ?? []) keys.push(child);
  return keys;
}

/**
 * Removes the key and all keys that were created under it. Resolves with the removed keys, starting with the given key.
 */
export async function removeAccessKey(
  kv: Kv,
  accessKeyId: string,
  options: CallOptions = {},
): Promise<readonly AccessKeyRecord[]> {
  const removed = await findWithDescendants(kv, accessKeyId, options);
  const deletions = removed.map((record) => ({ delete: [accessKeyKey(record.accessKeyId)] }));
  await commitEach(kv, deletions, options);
  return removed;
}
