/** The store: its id, its format level, and the settings that cannot change after its creation. */
import { accountIdOf, type StoreId } from '../../../base/ids.ts';
import { idField, textField, uintField } from '../codec/fields.ts';
import { keyOf } from '../codec/keys.ts';
import { defineRecord, optional, type RecordOf, required } from '../codec/record.ts';

const fields = {
  id: required(1, idField<StoreId>()),
  createdAtMs: required(2, uintField),
  /** Multihash code of the hash that names blocks. */
  hashAlgorithm: required(3, uintField),
  /** The default number of replicas for new buckets. */
  copies: required(4, uintField),
  /** The storage formats that may be written; see catalog/format-level.ts. */
  formatLevel: optional(5, uintField),
  /** The account id that the store took over when it joined a group. */
  accountId: optional(6, textField),
  /** Only in a store that was restored: all fencing tokens are higher than this number. */
  tokenBase: optional(7, uintField),
};

export type StoreEntry = RecordOf<typeof fields>;
export const storeCodec = defineRecord('store', 3, fields);
export const storeKey = keyOf('store');

export function accountIdOfStore({ id, accountId }: StoreEntry): string {
  return accountId ?? accountIdOf(id);
}
