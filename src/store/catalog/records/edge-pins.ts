/** The pins that an operator has set for an edge at its site, and what a machine of the edge reports about them. */
import { flagField, listField, recordField, textField, uintField } from '../codec/fields.ts';
import { defineRecord, optional, type RecordOf, required } from '../codec/record.ts';

/** Every report of every member has an entry for each pin. */
export const maxSitePins = 32;

const pinFields = {
  bucket: required(1, textField),
  prefix: required(2, textField),
  /**
   * These members keep all blocks, and schedulers prefer them. The others keep the blocks for which they rank first.
   */
  machines: required(3, listField(textField)),
  /** Members that have joined since the command keep all blocks, too. Schedulers do not prefer them. */
  isOnAll: required(4, flagField),
};

export type SitePin = RecordOf<typeof pinFields>;

const pinsFields = {
  /** Every change draws a random revision. A counter could repeat after a failover or a restore. */
  revision: required(1, textField),
  /** The oldest pin comes first. */
  list: required(2, listField(recordField(defineRecord('pin of an edge', 1, pinFields)))),
};

export type SitePins = RecordOf<typeof pinsFields>;
export const sitePinsCodec = defineRecord('pins of an edge', 1, pinsFields);
export const noSitePins: SitePins = { revision: '', list: [] };

const progressFields = {
  /** The bytes that this machine has to keep, and how many of them it lacks. */
  bytes: required(1, uintField),
  missingBytes: required(2, uintField),
  /** The part of `missingBytes` for which the machine has no room. */
  excessBytes: required(3, uintField),
  /** The part of `missingBytes` in objects that only the site can serve. */
  uncacheableBytes: required(4, uintField),
};

const reportFields = {
  /** The report holds for this revision of the pins, and for the list of members with this digest. */
  revision: required(1, textField),
  listDigest: optional(2, textField),
  /** Several attempts in a row have loaded nothing. */
  isFailing: required(3, flagField),
  /** The entries are in the order of the pins. */
  list: required(4, listField(recordField(defineRecord('progress of a pin', 1, progressFields)))),
};

export type PinsReport = RecordOf<typeof reportFields>;
export const pinsReportField = recordField(defineRecord('report about pins', 1, reportFields));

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
