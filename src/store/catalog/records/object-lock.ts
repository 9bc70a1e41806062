/** The fields of object lock in the records of buckets, versions and uploads. */
import { retentionModes } from '../../../contracts/s3/object-lock.ts';
import { defineRecord, enumField, flagField, idField, optional, recordField, required, uintField } from '../codec.ts';

const mode = required(1, enumField(retentionModes));

const retentionCodec = defineRecord('retention', 1, { mode, untilMs: required(2, uintField) });

export const versionLockField = recordField(
  defineRecord('lock of a version', 1, {
    retention: optional(1, recordField(retentionCodec)),
    hasLegalHold: optional(2, flagField),
    /** The lineage that the bucket had when the lock was last changed, if it had one. */
    lineage: optional(3, idField<string>()),
  }),
);

const defaultCodec = defineRecord('default retention', 1, {
  mode,
  days: optional(2, uintField),
  years: optional(3, uintField),
});

export const objectLockField = recordField(
  defineRecord('object lock', 1, { defaultRetention: optional(1, recordField(defaultCodec)) }),
);
