/** The record of the store: its id, its format level, and the settings that cannot change after its creation. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { accountIdOf, type StoreId } from '../../../contracts/storage/ids.ts';
import type { Kv } from '../../kv/kv.ts';
import {
  bytesField,
  defineRecord,
  enumField,
  idField,
  keyOf,
  optional,
  type RecordCodec,
  type RecordOf,
  recordField,
  required,
  textField,
  uintField,
} from '../codec.ts';
import { readRecord, type Stored } from '../stored.ts';

const migrationFields = {
  /** The records before this key have the current format, and the others that of `formatLevel`. */
  next: required(1, bytesField),
  /** The numbers of records that have been migrated, and that the catalog had at the beginning. */
  done: required(2, uintField),
  total: required(3, uintField),
};

const fields = {
  id: required(1, idField<StoreId>()),
  createdAtMs: required(2, uintField),
  /** Multihash code of the hash with which the store has named its first blocks. Each name states its own hash. */
  hashAlgorithm: required(3, uintField),
  /** The number of copies that new buckets got at the first start. */
  copies: required(4, uintField),
  /** The storage formats that may be written; see catalog/format-level.ts. */
  formatLevel: optional(5, uintField),
  /** The account id that the store took over when it joined a group. */
  accountId: optional(6, textField),
  /** Only in a store that was restored: all fencing tokens are higher than this number. */
  tokenBase: optional(7, uintField),
  /** Set while the records are brought into the current format; see store/migrations. */
  migration: optional(8, recordField(defineRecord('migration', 1, migrationFields))),
  /** Whether an operator chose `copies`, or the number follows the failure domains. If absent, it stays as it is. */
  copiesSource: optional(9, enumField(['chosen', 'domains'])),
};

export type StoreEntry = RecordOf<typeof fields>;

const atRest = defineRecord('store', 3, fields);
/** Earlier releases would misread a catalog that has records of two formats, so they must refuse this version. */
const inMigration = defineRecord('store', 4, fields);

export const storeCodec: RecordCodec<StoreEntry> = {
  encode: (store) => (store.migration === undefined ? atRest : inMigration).encode(store),
  decode: (bytes) => inMigration.decode(bytes),
};
export const storeKey = keyOf('store');

export function accountIdOfStore({ id, accountId }: StoreEntry): string {
  return accountId ?? accountIdOf(id);
}

export async function readStore(kv: Kv, options: CallOptions): Promise<Stored<StoreEntry>> {
  const store = await readRecord(kv, storeCodec, storeKey, options);
  if (store === undefined) throw new CopysetError('catalog.damaged', 'the catalog has no record of the store');
  return store;
}
