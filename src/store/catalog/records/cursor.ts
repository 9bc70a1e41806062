/** The position of a reader in the change log. The log retains every change after the oldest cursor. */
import { utf8 } from '../../../base/bytes.ts';
import { uintField } from '../codec/fields.ts';
import { keyOf, rangeOf } from '../codec/keys.ts';
import { defineRecord, optional, required } from '../codec/record.ts';

/** The cursor of the bucket logs uses the tags in between. */
const fields = {
  revision: required(1, uintField),
  /** A reader sets this between its runs. If it falls behind by more revisions, a scan is cheaper than the log. */
  maxLag: optional(10, uintField),
};

export const cursorCodec = defineRecord('cursor', 1, fields);

export function cursorKey(reader: string): Uint8Array {
  return keyOf('cursor', utf8(reader));
}

export const allCursors = rangeOf('cursor');
