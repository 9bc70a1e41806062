/** The state of the copy of the catalog that a volume keeps. All nodes report it from here. */
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import {
  defineRecord,
  idKey,
  keyOf,
  optional,
  type RecordOf,
  required,
  textField,
  uintField,
} from '../../../store/catalog/codec.ts';

const fields = {
  triedAtMs: required(1, uintField),
  /** Why the last attempt failed. */
  failure: optional(2, textField),
  /** The last time at which the copy was known to be up to date. */
  currentAtMs: optional(3, uintField),
  /** The catalog's newest mark before the copy was last written, as `WRITER COUNT`. */
  mark: optional(5, textField),
  /** Identifies the root key from which the copy's key is derived. */
  rootKeyId: optional(6, textField),
  /** While a base is being written: the records that it has read, and when its writer last reported. */
  scannedRecords: optional(7, uintField),
  progressAtMs: optional(8, uintField),
};

export type CatalogCopyRecord = RecordOf<typeof fields>;
export const catalogCopyCodec = defineRecord('catalog copy', 1, fields);

export function catalogCopyKey(volume: VolumeId): Uint8Array {
  return keyOf('catalogCopy', idKey(volume));
}
