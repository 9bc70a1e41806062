/** How far a long job has come. The record names the job's subject, so that it can be removed when that is gone. */
import type { BucketId, VolumeId } from '../../../contracts/storage/ids.ts';
import { bytesField, idField, textField } from '../codec/fields.ts';
import { idKey, keyOf, rangeOf, terminator, textKey } from '../codec/keys.ts';
import { defineRecord, optional, type RecordOf, required } from '../codec/record.ts';

const fields = {
  /** Each job has its own encoding for these bytes. */
  position: required(1, bytesField),
  bucketId: optional(2, idField<BucketId>()),
  /** The name of the bucket. */
  bucket: optional(3, textField),
  volume: optional(4, idField<VolumeId>()),
};

export type JobPositionRecord = RecordOf<typeof fields>;
export const jobPositionCodec = defineRecord('job position', 1, fields);

export function jobPositionKey(job: string, subject: BucketId | VolumeId | undefined): Uint8Array {
  return Uint8Array.from(keyOf('jobPosition', textKey(job), terminator, idKey(subject ?? '')));
}

export const allJobPositions = rangeOf('jobPosition');
