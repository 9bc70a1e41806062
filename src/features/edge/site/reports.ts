/** What an edge reports to its site about its disk and its pins. */
import {
  defineRecord,
  flagField,
  listField,
  optional,
  type RecordOf,
  recordField,
  required,
  textField,
  uintField,
} from '../../../store/catalog/codec.ts';
import { maxSitePins } from '../../../store/catalog/records/attachment.ts';

const progressFields = {
  /** The bytes that this machine has to keep, and how many of them it lacks. */
  bytes: required(1, uintField),
  missingBytes: required(2, uintField),
  /** The part of `missingBytes` for which the machine has no space. */
  excessBytes: required(3, uintField),
  /** The part of `missingBytes` in objects that only the site can serve. */
  uncacheableBytes: required(4, uintField),
};

const pinsReportFields = {
  /** The report holds for this revision of the pins, and for the list of members with this digest. */
  revision: required(1, textField),
  listDigest: optional(2, textField),
  /** Several attempts in a row have loaded nothing. */
  isFailing: required(3, flagField),
  /** The entries are in the order of the pins. */
  list: required(4, listField(recordField(defineRecord('progress of a pin', 1, progressFields)))),
};

export type PinsReport = RecordOf<typeof pinsReportFields>;
const pinsReportField = recordField(defineRecord('report about pins', 1, pinsReportFields));

/** Both texts are shorter than this, unless the report is forged. */
const maxTextLength = 64;

/** Returns the report with a bounded size, so that the site can store it. */
export function boundedPinsReport({ revision, listDigest, isFailing, list }: PinsReport): PinsReport {
  return {
    revision: revision.slice(0, maxTextLength),
    listDigest: listDigest?.slice(0, maxTextLength),
    isFailing,
    list: list.slice(0, maxSitePins).map((progress) => ({ ...progress, unknownFields: [] })),
  };
}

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
