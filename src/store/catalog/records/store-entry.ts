/** The store: its id, its format level, and the settings that cannot change after its creation. */
import { hashAlgorithms } from '../../../base/hash.ts';
import { accountIdOf, type StoreId } from '../../../base/ids.ts';
import { idField, textField, uintField } from '../codec/fields.ts';
import { keyOf } from '../codec/keys.ts';
import { defineRecord, optional, type RecordCodec, type RecordOf, required } from '../codec/record.ts';

const fields = {
  id: required(1, idField<StoreId>()),
  createdAtMs: required(2, uintField),
  /** Multihash code of the hash that names blocks. */
  hashAlgorithm: required(3, uintField),
  /** The default number of replicas for new buckets. */
  copies: required(4, uintField),
  /** The storage formats that may be written; see catalog/format-level.ts. The default is 1. */
  formatLevel: optional(5, uintField),
  /** The account id that the store took over when it joined a group. It needs format level 2. */
  accountId: optional(6, textField),
  /** Only in a store that was restored: all fencing tokens are higher than this number. */
  tokenBase: optional(7, uintField),
};

export type StoreEntry = RecordOf<typeof fields>;
const version1 = defineRecord('store', 1, fields);
/**
 * Stores with another hash than SHA-256 use record version 2, which older programs reject. Those programs only know
 * SHA-256 and would consider all other blocks damaged.
 */
const version2 = defineRecord('store', 2, fields);

/** Stores above format level 1 use record version 3, because the programs that know no levels must reject them. */
const version3 = defineRecord('store', 3, fields);

function versionFor({ formatLevel = 1, hashAlgorithm }: StoreEntry): RecordCodec<StoreEntry> {
  if (formatLevel > 1) return version3;
  return hashAlgorithm === hashAlgorithms.sha256 ? version1 : version2;
}

export const storeCodec: RecordCodec<StoreEntry> = {
  encode: (entry) => versionFor(entry).encode(entry),
  decode: (bytes) => version3.decode(bytes),
};
export const storeKey = keyOf('store');

export function accountIdOfStore({ id, accountId }: StoreEntry): string {
  return accountId ?? accountIdOf(id);
}
