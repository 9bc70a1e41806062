/**
 * How the stored data has grown recently. The record has durations instead of times, so it does not depend on any
 * wall clock.
 */
import {
  defineRecord,
  floatField,
  keyOf,
  listField,
  type RecordOf,
  recordField,
  required,
  uintField,
} from '../codec.ts';

const intervalFields = {
  durationMs: required(1, uintField),
  classes: required(2, listField(uintField)),
  /** For each of `classes`, how much one copy of its data has grown. The value is negative if it has shrunk. */
  bytes: required(3, listField(floatField)),
};

export type GrowthInterval = RecordOf<typeof intervalFields>;
const intervalCodec = defineRecord('growth interval', 1, intervalFields);

/** The oldest interval comes first. */
export const growthCodec = defineRecord('growth', 1, { intervals: required(1, listField(recordField(intervalCodec))) });

export const growthKey = Uint8Array.from(keyOf('growth'));
