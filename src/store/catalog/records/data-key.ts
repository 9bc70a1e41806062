/**
 * The random key that encrypts the secrets of access keys. The data key itself is stored encrypted with the root key.
 * While the root key is being replaced, it is stored twice, and the copy for the newer root key comes last.
 */
import {
  bytesField,
  defineRecord,
  flagField,
  keyOf,
  listField,
  optional,
  type RecordOf,
  recordField,
  required,
  textField,
} from '../codec.ts';

const replacementFields = {
  /** The id of the root key that is being replaced. */
  rootKeyId: required(1, textField),
  keepsAdminKeys: optional(2, flagField),
  /** The old data key, encrypted with the new one. It is absent until the data key has been replaced. */
  oldDataKey: optional(3, bytesField),
};

export type Replacement = RecordOf<typeof replacementFields>;

const fields = {
  encrypted: required(1, listField(bytesField)),
  /** This field exists from `copyset key replace-root` until the old root key opens nothing. */
  replacement: optional(2, recordField(defineRecord('replacement of the root key', 1, replacementFields))),
  /** The ids of the latest root keys that were replaced. */
  replacedRootKeyIds: optional(3, listField(textField)),
};

export type DataKeyRecord = RecordOf<typeof fields>;
export const dataKeyCodec = defineRecord('data key', 1, fields);
export const dataKeyKey = keyOf('dataKey');
