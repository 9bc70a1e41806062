/** The checkpoint rules of a bucket, which are part of its record. base/checkpoints/contract.ts explains the fields. */
import { textField, uintField } from '../codec/fields.ts';
import { defineRecord, optional, required } from '../codec/record.ts';

export const checkpointRuleCodec = defineRecord('checkpoint rule', 1, {
  pattern: required(1, textField),
  lastFile: optional(2, textField),
  keep: optional(3, uintField),
  every: optional(4, uintField),
  sites: optional(5, uintField),
  graceMs: optional(6, uintField),
});
