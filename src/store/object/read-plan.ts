/** A site sends a *read plan* to an edge instead of the body of a download. See docs/design/edges.md. */
import type { BucketId } from '../../contracts/storage/ids.ts';
import {
  bytesField,
  defineRecord,
  idField,
  listField,
  optional,
  type RecordOf,
  recordField,
  required,
  textField,
  uintField,
} from '../catalog/codec.ts';
import { bucketOfVersion, type VersionRecord, versionCodec } from '../catalog/records/version.ts';

const fields = {
  bucket: required(1, idField<BucketId>()),
  bucketName: required(2, textField),
  version: required(3, recordField(versionCodec)),
  /** The body consists of the bytes [from, to) of the plaintext, counted from the first part that is listed. */
  from: required(4, uintField),
  to: required(5, uintField),
  /** The key of an encrypted version. The edge must not store it, log it or pass it on. */
  contentKey: optional(6, bytesField),
  /** With the pass, the edge gets the version's blocks even if the version is replaced during the download. */
  pass: optional(7, bytesField),
  /** An encrypted version lists only the parts that the body needs. These are the stored bytes of the other parts. */
  storedBytesBefore: optional(8, uintField),
  storedBytesAfter: optional(9, uintField),
};

export type ReadPlan = RecordOf<typeof fields>;
export const readPlanField = recordField(defineRecord('read plan', 1, fields));

const partFields = { bytes: optional(1, bytesField), plan: optional(2, readPlanField) };

/** A part of a frame has either bytes of a batch's archive, or the plan for the next bytes. */
export type FramePart = RecordOf<typeof partFields>;
export const frameCodec = defineRecord('frame of a batch', 1, {
  parts: required(1, listField(recordField(defineRecord('part of a frame', 1, partFields)))),
});

type Download = {
  readonly record: VersionRecord;
  /** The catalog key of the version. */
  readonly recordKey: Uint8Array;
  readonly range: Pick<ReadPlan, 'from' | 'to'>;
  /** The content key. */
  readonly key?: Uint8Array | undefined;
};

/** The result has the version's whole record, from which the secrets must be removed before an edge gets it. */
export function planOf(bucketName: string, { record, recordKey, range, key }: Download): ReadPlan {
  return { bucket: bucketOfVersion(recordKey), bucketName, version: record, ...range, contentKey: key };
}
