/** The calls of verification. All are long calls (long-calls.ts), because they may read many blocks. */

import { differenceKinds } from '../../../../contracts/admin/verification.ts';
import {
  bytesField,
  defineRecord,
  enumField,
  flagField,
  listField,
  optional,
  type RecordOf,
  recordField,
  required,
  textField,
  uintField,
} from '../../../../store/catalog/codec.ts';
import { versionCodec, versionNameCodec } from '../../../../store/catalog/records/version.ts';
import { bucketFields, question } from '../../protocol/messages.ts';

/** The versions whose catalog keys follow `after`, up to and including `last`. A missing bound is the bucket's end. */
const boundsFields = { after: optional(3, bytesField), last: optional(4, bytesField) };
export type Bounds = RecordOf<typeof boundsFields>;

const rangeFields = {
  ...boundsFields,
  versions: required(1, uintField),
  /** A range has no digest if one of its versions has lost blocks. It then equals no other range. */
  digest: optional(2, bytesField),
};
export type DigestedRange = RecordOf<typeof rangeFields>;

/** Says for each range whether the home has the same versions in it, and can read them. */
export const compareRanges = question(
  'verify-ranges',
  { ...bucketFields, ranges: required(3, listField(recordField(defineRecord('range of versions', 1, rangeFields)))) },
  { areEqual: required(1, listField(flagField)) },
);

const copyFields = {
  record: optional(1, recordField(versionCodec)),
  isRemoved: required(2, flagField),
  hasLostBlocks: required(3, flagField),
};
/** What one site has of a version. */
export type VersionCopy = RecordOf<typeof copyFields>;
const copiesField = listField(recordField(defineRecord('copy of a version', 1, copyFields)));

/** Returns the first versions within the bounds. */
export const listRange = question(
  'verify-list',
  { ...bucketFields, ...boundsFields },
  { copies: required(1, copiesField), isLast: required(2, flagField) },
);

/** Describes the named versions. If they are large, the answer has only the first ones. */
export const inspectVersions = question(
  'verify-versions',
  { ...bucketFields, versions: required(3, listField(recordField(versionNameCodec))) },
  { copies: required(1, copiesField) },
);

/**
 * Makes the home enter the version or its tombstone into its log again. It refuses if it cannot read all blocks of the
 * version, because that would stop the links. With `onlyChecks`, it changes nothing.
 */
export const resendVersion = question(
  'verify-resend',
  { ...bucketFields, version: required(3, recordField(versionNameCodec)), onlyChecks: required(4, flagField) },
  { isReadable: required(1, flagField) },
);

/**
 * Makes the home fetch from the caller the blocks of the version that it has lost. `version` is the caller's record.
 */
export const restoreVersion = question(
  'verify-restore',
  { ...bucketFields, version: required(3, recordField(versionCodec)) },
  {},
);

const differenceCodec = defineRecord('difference', 1, {
  key: optional(1, textField),
  versionId: optional(2, textField),
  kinds: required(3, listField(enumField(differenceKinds))),
  text: required(4, textField),
  isRepaired: required(5, flagField),
});

const countFields = {
  versions: required(3, uintField),
  found: required(4, uintField),
  repaired: required(5, uintField),
  error: optional(6, textField),
};

const outcomeFields = { ...countFields, differences: required(7, listField(recordField(differenceCodec))) };
export type Outcome = RecordOf<typeof outcomeFields>;

/** Makes a replica verify itself against the home. The progress is the number of versions. */
export const runVerification = question('verify', { ...bucketFields, repair: required(3, flagField) }, outcomeFields);

/** Tells the home how the caller's verification has ended. */
export const reportVerification = question('verify-result', { ...bucketFields, ...countFields }, {});
