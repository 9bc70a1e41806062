/** The calls that the sites of a protected pair make about the names of buckets. */
import type { BucketId } from '../../../../contracts/storage/ids.ts';
import {
  defineRecord,
  enumField,
  flagField,
  idField,
  listField,
  optional,
  recordField,
  required,
  textField,
  uintField,
} from '../../../../store/catalog/codec.ts';
import { bucketCodec } from '../../../../store/catalog/records/bucket.ts';
import { logPositionField } from '../../../../store/catalog/records/bucket-sites.ts';
import { question } from '../../protocol/messages.ts';
import { deletionNoteCodec, reservationCodec } from './records.ts';

const bucketField = recordField(bucketCodec);
const reservationsField = listField(recordField(reservationCodec));

/** Asks the active site which bucket has the name. It does not show one that is outside the pair's sets for good. */
export const lookUpName = question(
  'name',
  { name: required(1, textField) },
  { bucket: optional(1, bucketField), isOnlyThere: optional(2, flagField) },
);

const listedFields = { name: required(1, textField), createdAtMs: required(2, uintField) };

/** Asks the active site for a page of the buckets that fail over between the two sites. */
export const listNames = question(
  'names',
  { prefix: required(1, textField), after: required(2, textField), limit: optional(3, uintField) },
  { buckets: required(1, listField(recordField(defineRecord('listed bucket', 1, listedFields)))) },
);

/** Asks the active site to create the bucket, which that site stores in its own way. */
export const requestBucket = question(
  'create-bucket',
  { bucket: required(1, bucketField), readsLatest: optional(2, flagField), keepsLostStandby: optional(3, flagField) },
  { bucket: required(1, bucketField) },
);

/**
 * The active site of `term` tells the other of a new bucket. With `start`, the bucket is empty at that position of its
 * log, and the other site creates a complete copy. Without, the bucket stays outside the sets, and the other site
 * reserves its name. The answer is `taken` if that site has another bucket of the name, and `superseded` if it has
 * neither this bucket nor will ever accept it in that term.
 */
export const announceBucket = question(
  'new-bucket',
  { bucket: required(1, bucketField), term: required(2, uintField), start: optional(3, logPositionField) },
  { outcome: required(1, enumField(['accepted', 'taken', 'superseded'])) },
);

const newsFields = {
  /** All buckets that the sender has outside the failover sets. Only the two sites of a pair send them. */
  reserved: optional(1, reservationsField),
  /** The first of the sender's notes for the other site. */
  deleted: required(2, listField(recordField(deletionNoteCodec))),
  /** The deleted buckets of which the sender has no copy any more. */
  removed: required(3, listField(idField<BucketId>())),
  /** Whether the sender has further notes. */
  hasMore: optional(4, flagField),
};

/** Both sites send their news. */
export const exchangeNames = question('exchange-names', newsFields, newsFields);
