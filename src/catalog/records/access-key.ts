/** An access key with its policy. The secret is encrypted (see access/secret-box.ts). */
import { utf8 } from '../../base/bytes.ts';
import { bytesField, flagField, textField, uintField } from '../codec/fields.ts';
import { keyOf, rangeOf } from '../codec/keys.ts';
import { defineRecord, optional, type RecordOf, required } from '../codec/record.ts';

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
};

export type AccessKeyRecord = RecordOf<typeof fields>;
export const accessKeyCodec = defineRecord('access key', 1, fields);

export function accessKeyKey(accessKeyId: string): Uint8Array {
  return keyOf('accessKey', utf8(accessKeyId));
}

export const accessKeyRange = rangeOf('accessKey');
