/** An access key with its policy. The secret is encrypted (see access/secret-box.ts). */
import { utf8 } from '../../base/bytes.ts';
import { bytesField, flagField, idField, recordField, textField, uintField } from '../codec/fields.ts';
import { keyOf, rangeOf } from '../codec/keys.ts';
import { defineRecord, optional, type RecordOf, required } from '../codec/record.ts';

/** The id of the site that made a change as the home of a group, and the time on that site's clock. */
const stampFields = { home: required(1, idField<string>()), atMs: required(2, uintField) };

export type KeyStamp = RecordOf<typeof stampFields>;
export const keyStampField = recordField(defineRecord('key stamp', 1, stampFields));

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
  /** The key was disabled at this site only, which is not the home of its group. */
  isDisabledHere: optional(8, flagField),
  /** The key was copied from the home of a group. */
  isCopy: optional(9, flagField),
  /** The stamps of the key's creation and of its last change. A key that is older than its group has none. */
  created: optional(10, keyStampField),
  changed: optional(11, keyStampField),
};

export type AccessKeyRecord = RecordOf<typeof fields>;
export const accessKeyCodec = defineRecord('access key', 1, fields);

export function accessKeyKey(accessKeyId: string): Uint8Array {
  return keyOf('accessKey', utf8(accessKeyId));
}

export const accessKeyRange = rangeOf('accessKey');
