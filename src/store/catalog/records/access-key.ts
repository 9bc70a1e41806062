/**
 * An access key with its policy. The secret is encrypted (see access/credentials.ts).
 *
 * A role is stored as an access key whose secret nobody is told, so groups of sites and backups carry it like any key.
 */
import { utf8 } from '../../../base/bytes.ts';
import { bytesField, flagField, idField, listField, recordField, textField, uintField } from '../codec/fields.ts';
import { keyOf, rangeOf } from '../codec/keys.ts';
import { defineRecord, optional, type RecordOf, required } from '../codec/record.ts';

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
