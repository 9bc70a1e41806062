/** The call with which an edge follows its upstream. It also calls `blocks` and `forward`, under names of its own. */
import type { BucketId } from '../../../contracts/storage/ids.ts';
import {
  bytesField,
  defineRecord,
  flagField,
  idField,
  listField,
  optional,
  type RecordOf,
  recordField,
  required,
  textField,
  uintField,
} from '../../../store/catalog/codec.ts';
import { sitePinsCodec } from '../../../store/catalog/records/attachment.ts';
import { bucketCodec } from '../../../store/catalog/records/bucket.ts';
import { memberInfoField } from './member-records.ts';
import { edgeReportCodec } from './reports.ts';

/** An edge may call only the methods with this prefix. They check that it asks only for its own buckets. */
export const edgeMethodPrefix = 'edge-';

/** The upstream stores an edge's report only this often, because that takes a commit. */
export const reportEveryMs = 10_000;
/** An edge or a member whose last report is older than this counts as silent. */
export const silentMs = 3 * reportEveryMs;

const positionFields = {
  incarnation: required(1, textField),
  revision: required(2, uintField),
  /** A keyed hash of the change at this revision. A restored catalog uses revisions again, with other changes. */
  digest: required(3, bytesField),
};

/** A position in the change log of the upstream's catalog. */
export type ChangePosition = RecordOf<typeof positionFields>;
export const changePositionField = recordField(defineRecord('position of an edge', 1, positionFields));

/** The catalog key of a version, and its record. Without a record, the version was removed. */
const entryFields = { key: required(1, bytesField), value: optional(2, bytesField) };
export type VersionEntry = RecordOf<typeof entryFields>;
const entriesField = listField(recordField(defineRecord('version for an edge', 1, entryFields)));

const grantedFields = {
  record: required(1, recordField(bucketCodec)),
  /** How far the upstream's own replica is behind. It is missing while that copy is incomplete and sends nothing. */
  behindMs: optional(2, uintField),
  /** The bucket has `reads: latest`, which only the upstream can guarantee. */
  readsLatest: required(3, flagField),
};

export type GrantedBucket = RecordOf<typeof grantedFields>;

const listedFields = {
  name: required(1, textField),
  address: required(2, textField),
  /** The site has not heard from the member for 30 seconds. It keeps its rank, but the others skip it. */
  isSilent: required(3, flagField),
};

export type ListedMember = RecordOf<typeof listedFields>;

const listFields = {
  /** Equal lists have equal digests, on every node of the site. */
  digest: required(1, textField),
  /** The members are sorted by name. */
  members: required(2, listField(recordField(defineRecord('member in a list', 1, listedFields)))),
};

export type MemberList = RecordOf<typeof listFields>;
export const memberListCodec = defineRecord('list of members', 1, listFields);

const requestFields = {
  after: optional(1, changePositionField),
  /** With these fields, the edge also asks for the versions of this bucket that follow this catalog key. */
  scanBucket: optional(2, idField<BucketId>()),
  scanAfter: optional(3, bytesField),
  report: required(4, recordField(edgeReportCodec)),
  /** The `moves` of the last answer. A site that knows of fewer moves is no longer the upstream, and refuses. */
  moves: optional(5, uintField),
  /** Only a member of a fleet sends this field. */
  member: optional(6, memberInfoField),
};

const answerFields = {
  isRemoved: required(1, flagField),
  accountId: required(2, textField),
  /** The addresses of the upstream, followed by `otherSites`. */
  addresses: required(3, listField(textField)),
  buckets: required(4, listField(recordField(defineRecord('bucket for an edge', 1, grantedFields)))),
  /** The page that was asked for. The changes are newer than the page. */
  page: optional(5, entriesField),
  /** The page ends the bucket, as an empty one does. */
  isLastPage: optional(15, flagField),
  changes: required(6, entriesField),
  position: optional(7, changePositionField),
  /** The changes after the edge's position are not known, so it must scan all buckets. */
  needsScan: required(8, flagField),
  /** More changes were committed before the call than fit into this answer. */
  hasMore: required(9, flagField),
  /** The addresses of the other sites that have the edge's buckets. They refuse the edge until they take it over. */
  otherSites: optional(10, listField(textField)),
  /** How often the edge has moved to another site. */
  moves: optional(11, uintField),
  /** The members of the fleet, unless the caller has this list already. It may lack the caller. */
  list: optional(12, recordField(memberListCodec)),
  /** The operator's pins, unless the caller's report has their revision. */
  pins: optional(13, recordField(sitePinsCodec)),
  /** The option `differences` is `off`, so the edge must not search for bases. */
  forbidsBases: optional(14, flagField),
};

export type SyncRequest = RecordOf<typeof requestFields>;
export type SyncAnswer = RecordOf<typeof answerFields>;

export const syncEdge = {
  name: `${edgeMethodPrefix}sync`,
  request: defineRecord('edge-sync request', 1, requestFields),
  answer: defineRecord('edge-sync answer', 1, answerFields),
};
