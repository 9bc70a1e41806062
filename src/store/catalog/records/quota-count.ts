/**
 * The records that exist while a bucket is counted for its first quota (../quota-count.ts). They are stored as
 * positions of a job, so they go with their bucket, and no migration copies their revisions.
 */
import { present } from '../../../base/assert.ts';
import { concatBytes, prefixEnd, successor } from '../../../base/bytes.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import {
  bytesField,
  defineRecord,
  flagField,
  listField,
  optional,
  type RecordCodec,
  type RecordOf,
  recordField,
  required,
  textField,
  uintField,
} from '../codec.ts';
import { jobPositionCodec, jobPositionKey } from '../positions.ts';
import type { BucketRecord } from './bucket.ts';

/** The usage that the versions before the key `from` had at `revision`. */
const subtotalFields = {
  from: required(1, bytesField),
  revision: required(2, uintField),
  incarnation: required(3, textField),
  bytes: required(4, uintField),
  objects: required(5, uintField),
};

export type Subtotal = RecordOf<typeof subtotalFields>;

const countCodec = defineRecord('quota count', 1, {
  /** The revision at which a process took the count over. It fences out the process before it. */
  run: required(1, uintField),
  subtotal: optional(2, recordField(defineRecord('subtotal', 1, subtotalFields))),
});

const notedVersions = listField(
  recordField(
    defineRecord('noted version', 1, {
      key: required(1, bytesField),
      bytes: required(2, uintField),
      isDeleteMarker: required(3, flagField),
      contentId: optional(4, bytesField),
      recordBytes: required(5, uintField),
    }),
  ),
);

const noteCodec = defineRecord('quota note', 1, {
  /** This number makes each note differ from the one that it replaces. */
  serial: required(1, uintField),
  added: required(2, notedVersions),
  removed: required(3, notedVersions),
});

function asPosition<R>(codec: RecordCodec<R>) {
  return {
    encode: ({ id, name }: BucketRecord, record: R) =>
      jobPositionCodec.encode({ position: codec.encode(record), bucketId: id, bucket: name }),
    decode: (bytes: Uint8Array) => codec.decode(jobPositionCodec.decode(bytes).position),
  };
}

export const quotaCountCodec = asPosition(countCodec);
export const quotaNoteCodec = asPosition(noteCodec);

export function quotaCountKey(bucket: BucketId): Uint8Array {
  return jobPositionKey('quota', bucket);
}

export function quotaNoteKey(bucket: BucketId, node: number, slot: number): Uint8Array {
  return concatBytes(quotaCountKey(bucket), Uint8Array.of(node, slot));
}

export function quotaNotesOf(bucket: BucketId): { from: Uint8Array; to: Uint8Array } {
  const key = quotaCountKey(bucket);
  return { from: successor(key), to: present(prefixEnd(key), 'the end of a prefix') };
}
