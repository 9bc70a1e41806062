/** What a store remembers about one repository of backups. See backup/write-access.ts and backup/series.ts. */

import {
  defineRecord,
  flagField,
  idField,
  idKey,
  keyOf,
  listField,
  optional,
  type RecordOf,
  rangeOf,
  required,
  terminator,
  textField,
  textKey,
  uintField,
} from '../../store/catalog/codec.ts';
import type { Put } from '../../store/kv/kv.ts';

const fields = {
  /** Every job that changes the repository writes a new token, and so fences out the job before it. */
  token: required(1, idField<string>()),
  /** The next three fields say which state of the catalog the last snapshot has. Without them, the next is a base. */
  snapshot: optional(2, textField),
  revision: optional(3, uintField),
  incarnation: optional(4, textField),
  /** A digest of the unretired packs. If one of them is retired or gone, the next snapshot checks all of its blocks. */
  packs: optional(5, textField),
  /** The ids of the repository and of the store's series in it. The copy of a catalog has neither. */
  id: optional(6, textField),
  series: optional(7, textField),
  /** The machines that may continue the series. Without this field, any machine may. */
  machines: optional(8, listField(textField)),
};

export type RepositoryRecord = RecordOf<typeof fields>;
export const repositoryCodec = defineRecord('repository', 1, fields);

export function repositoryKey(url: string): Uint8Array {
  return keyOf('repository', textKey(url));
}

/** A snapshot `isKept` from when the store has written it until the store expires it. */
export const noteCodec = defineRecord('note of a snapshot', 1, { isKept: optional(1, flagField) });

/** The record which says that the store has seen or written a snapshot. Its key ends with the snapshot's id. */
export function noteOf(url: string, snapshot: string, isKept?: true): Put {
  return { key: keyOf('repository', textKey(url), terminator, idKey(snapshot)), value: noteCodec.encode({ isKept }) };
}

/** No URL contains a zero byte, so only the key of a note has the terminator. */
export function isNoteKey(key: Uint8Array): boolean {
  return Buffer.from(key).includes(terminator);
}

export function notesIn(url: string): { readonly from: Uint8Array; readonly to: Uint8Array } {
  return rangeOf('repository', textKey(url), terminator);
}
