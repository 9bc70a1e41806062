/**
 * A mark is a point in the catalog's history. Every server process is a writer with a random id, and numbers its own
 * marks. So no other process can make up for a mark that a restore has removed, however much it writes.
 */
import { idField, uintField } from '../codec/fields.ts';
import { idKey, keyOf, rangeOf } from '../codec/keys.ts';
import { defineRecord, type RecordOf, required } from '../codec/record.ts';

const fields = {
  writer: required(1, idField<string>()),
  count: required(2, uintField),
  /** The time is only shown to operators. */
  atMs: required(3, uintField),
};

export type HistoryMark = RecordOf<typeof fields>;
export const markCodec = defineRecord('history mark', 1, fields);

const tags = { newest: 0, ofWriter: 1, missing: 2 } as const;

/** The newest mark of all writers. */
export const newestMarkKey = keyOf('history', Uint8Array.of(tags.newest));

/** The newest mark of one writer. These records are never deleted, because a volume may return with any mark. */
export function writerMarkKey(writer: string): Uint8Array {
  return keyOf('history', Uint8Array.of(tags.ofWriter), idKey(writer));
}

/** A mark that was found outside the catalog and that the catalog lacks. No block is deleted while there is one. */
export function missingMarkKey(writer: string): Uint8Array {
  return keyOf('history', Uint8Array.of(tags.missing), idKey(writer));
}

export const allMissingMarks = rangeOf('history', Uint8Array.of(tags.missing));
