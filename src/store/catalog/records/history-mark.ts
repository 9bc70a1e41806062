/**
 * A mark is a point in the catalog's history. Every server process is a writer with a random id, and numbers its own
 * marks. So no other process can make up for a mark that a restore has removed, however much it writes.
 */
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import {
  defineRecord,
  idField,
  idKey,
  keyOf,
  optional,
  type RecordOf,
  rangeOf,
  required,
  uintField,
} from '../codec.ts';

const fields = {
  writer: required(1, idField<string>()),
  count: required(2, uintField),
  /** The time is shown to operators, and stands in for the record of the date in a store that has none yet. */
  atMs: required(3, uintField),
};

export type HistoryMark = RecordOf<typeof fields>;
export const markCodec = defineRecord('history mark', 1, {
  ...fields,
  /** If an operator has accepted marks of this writer that the catalog lacked: the count that it had before. */
  ownCount: optional(5, uintField),
});

const tags = { newest: 0, ofWriter: 1, missing: 2, claim: 3, withheld: 4 } as const;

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

/** A claim on a volume has the form of a mark. This is the newest claim of one writer, and is never deleted either. */
export function claimKey(writer: string): Uint8Array {
  return keyOf('history', Uint8Array.of(tags.claim), idKey(writer));
}

const withheldFields = { ...fields, volume: required(4, idField<VolumeId>()) };

/** A volume that is not opened, with the claim on it that the catalog lacks. */
export type WithheldRecord = RecordOf<typeof withheldFields>;
export const withheldCodec = defineRecord('withheld volume', 1, withheldFields);

export function withheldKey(volume: VolumeId): Uint8Array {
  return keyOf('history', Uint8Array.of(tags.withheld), idKey(volume));
}

export const allWithheld = rangeOf('history', Uint8Array.of(tags.withheld));
