/** The positions of scrubs and of the searches for missing blocks. They are stored by positions.ts. */
import {
  bytesField,
  defineRecord,
  flagField,
  optional,
  type RecordOf,
  required,
  textField,
  uintField,
} from '../codec.ts';

const scrubFields = {
  beganAtMs: required(1, uintField),
  /** The address of the last copy that was verified. */
  after: optional(2, bytesField),
  /** The whole volume is verified, but the rest of its node's scrub has not ended. */
  isVerified: optional(3, flagField),
};

export type ScrubPosition = RecordOf<typeof scrubFields>;
export const scrubPositionCodec = defineRecord('scrub position', 1, scrubFields);

const searchFields = {
  /** A hash of the facts on which the search depends. */
  cause: required(1, textField),
  beganAtMs: required(2, uintField),
  /** The key of the next record. */
  next: required(3, bytesField),
};

export type SearchPositionRecord = RecordOf<typeof searchFields>;
export const searchPositionCodec = defineRecord('search position', 1, searchFields);
