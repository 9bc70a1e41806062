/** The edges of a site, and what each has last reported. docs/design/edges.md explains the design. */

import type { BucketId } from '../../../contracts/storage/ids.ts';
import { bytesField, flagField, idField, listField, recordField, textField, uintField } from '../codec/fields.ts';
import { keyOf, rangeOf, textKey } from '../codec/keys.ts';
import { defineRecord, optional, type RecordOf, required } from '../codec/record.ts';
import type { BucketRecord } from './bucket.ts';
import { pinsReportField, sitePinsCodec } from './edge-pins.ts';

const grantFields = {
  /** The bucket's lasting id. It keeps the grant from applying to a later bucket of the same name. */
  id: required(1, idField<BucketId>()),
  name: required(2, textField),
};

export type BucketGrant = RecordOf<typeof grantFields>;

/** Both ids count, because a new replica learns its `firstId` only with the home's settings. */
export function isGranted(grants: readonly BucketGrant[], bucket: BucketRecord): boolean {
  return grants.some(({ id }) => id === bucket.id || id === bucket.firstId);
}

const fields = {
  /** A random id. An edge that is added again under the same name gets a new one. */
  id: required(1, idField<string>()),
  name: required(2, textField),
  buckets: required(3, listField(recordField(defineRecord('grant of a bucket', 1, grantFields)))),
  /** The secret of the edge's token, encrypted with the data key. */
  encryptedSecret: required(4, bytesField),
  createdAtMs: required(5, uintField),
  /** The record of a removed edge stays for some time, so that the edge can learn that it must delete its data. */
  removedAtMs: optional(6, uintField),
  /** How often the edge has moved to another site. */
  moves: optional(7, uintField),
  pins: optional(8, recordField(sitePinsCodec)),
};

/** Every node keeps all edges of its site in memory, and reads them once a second. */
export const maxEdges = 1_000;

export type EdgeRecord = RecordOf<typeof fields>;
export const edgeCodec = defineRecord('edge', 1, fields);

export function edgeKey(id: string): Uint8Array {
  return keyOf('edge', textKey(`e${id}`));
}

export const allEdges = rangeOf('edge', textKey('e'));

const reportFields = {
  budgetBytes: required(1, uintField),
  usedBytes: required(2, uintField),
  pinnedBytes: required(3, uintField),
  /** The pinned bytes that the edge does not have. */
  missingBytes: required(4, uintField),
  /** The age of the oldest view of a bucket. It is missing until the edge has listed all its buckets. */
  viewAgeMs: optional(5, uintField),
  /** The time at which the report arrived, by the upstream's clock. */
  atMs: required(6, uintField),
  /** The bytes of blocks that the process has received from the site, and from other members, since it started. */
  fromSiteBytes: optional(7, uintField),
  fromMembersBytes: optional(8, uintField),
  /** The bytes that the process has served from its own disk without fetching them, since it started. */
  fromDiskBytes: optional(9, uintField),
  /** What differences have kept off the link since the process started. */
  savedBytes: optional(11, uintField),
  pins: optional(10, pinsReportField),
  /** The last write of a block or of the view has failed. */
  isDiskFailing: optional(12, flagField),
};

/** An edge is not trusted, so only `status` and `warmup` read its report, and they show none of its texts. */
export type EdgeReport = RecordOf<typeof reportFields>;
export const edgeReportCodec = defineRecord('edge report', 1, reportFields);

export function edgeReportKey(id: string): Uint8Array {
  return keyOf('edge', textKey(`r${id}`));
}

/** Every addition of an edge expects and replaces this key, so that no two edges get the same name. */
export const additionKey = keyOf('edge', textKey('a'));
