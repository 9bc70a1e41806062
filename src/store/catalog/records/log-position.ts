/** A position in a bucket log (bucket-log.ts). It is the end of a batch, or the beginning of the log. */
import { idField, recordField, uintField } from '../codec/fields.ts';
import { defineRecord, type RecordOf, required } from '../codec/record.ts';

const fields = {
  /** The number of the batch that ends here. A log need not begin at 0. */
  sequence: required(1, uintField),
  /** A random id. A catalog that is restored from an old copy uses sequence numbers again, but with other nonces. */
  nonce: required(2, idField<string>()),
  /** The next three fields are running totals up to this position: all changes, removals, and bytes of versions. */
  changes: required(3, uintField),
  removals: required(4, uintField),
  bytes: required(5, uintField),
  /** The running total of the space that the batches take in the catalog. It is an estimate. */
  recordBytes: required(6, uintField),
};

export type LogPosition = RecordOf<typeof fields>;
export const logPositionField = recordField(defineRecord('log position', 1, fields));
