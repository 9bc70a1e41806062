/** The buckets that have changed most recently. ../bucket-view.ts explains the purpose of this record. */
import { defineRecord, idField, keyOf, listField, type RecordOf, recordField, required, textField } from '../codec.ts';

const changeCodec = defineRecord('changed bucket', 1, {
  /** The id that the record had before the bucket changed. */
  after: required(1, idField<string>()),
  name: required(2, textField),
});

const fields = {
  /** A random id, which every commit that changes a bucket replaces. */
  id: required(1, idField<string>()),
  /** The last changes without a gap, oldest first. */
  recent: required(2, listField(recordField(changeCodec))),
};

export type BucketChanges = RecordOf<typeof fields>;
export const bucketChangesCodec = defineRecord('changes of buckets', 1, fields);

export const bucketChangesKey = Uint8Array.from(keyOf('bucketChanges'));
