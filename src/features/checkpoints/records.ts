/** What the last pass over a bucket's checkpoints has found. Only `status` reads it; no deletion depends on it. */
import type { BucketId } from '../../contracts/storage/ids.ts';
import {
  defineRecord,
  enumField,
  idField,
  idKey,
  keyOf,
  listField,
  type RecordOf,
  rangeOf,
  recordField,
  required,
  textField,
  uintField,
} from '../../store/catalog/codec.ts';

const findingFields = {
  /** contracts/admin/checkpoint-status.ts explains the kinds. */
  kind: required(1, enumField(['failed', 'resume', 'stuck', 'crowded'])),
  /** The folder of the run. */
  run: required(2, textField),
  detail: required(3, textField),
};

export type RunFinding = RecordOf<typeof findingFields>;

const passFields = {
  bucketId: required(1, idField<BucketId>()),
  runs: required(2, uintField),
  checkpoints: required(3, uintField),
  dueCheckpoints: required(4, uintField),
  troubledRuns: required(5, uintField),
  findings: required(6, listField(recordField(defineRecord('finding about a run', 1, findingFields)))),
};

export type CheckpointPass = RecordOf<typeof passFields>;
export const checkpointPassCodec = defineRecord('checkpoint pass', 1, passFields);

export function checkpointPassKey(bucket: BucketId): Uint8Array {
  return keyOf('checkpointPass', idKey(bucket));
}

export const allCheckpointPasses = rangeOf('checkpointPass');
