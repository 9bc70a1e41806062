/** What a site of a protected pair records about the names of buckets. features/sites/roles/names uses the records. */
import type { BucketId } from '../../../../contracts/storage/ids.ts';
import {
  defineRecord,
  idField,
  idKey,
  keyOf,
  optional,
  type RecordOf,
  rangeOf,
  required,
  textField,
  textKey,
  uintField,
} from '../../../../store/catalog/codec.ts';
import { rolesField } from '../../../../store/catalog/records/bucket-sites.ts';

const nameFields = { name: required(1, textField), id: required(2, idField<BucketId>()) };

const deletionFields = {
  ...nameFields,
  /** The bucket's last roles. Their standby is the site that has yet to hear of the deletion. */
  roles: required(3, rolesField),
};

/** This site has deleted a bucket without its standby. The commit that deletes the bucket writes this note. */
export type DeletionNote = RecordOf<typeof deletionFields>;
export const deletionNoteCodec = defineRecord('note of a deletion', 1, deletionFields);
export const allDeletionNotes = rangeOf('group', textKey('x'));

export function deletionNoteKey(bucket: BucketId): Uint8Array {
  return keyOf('group', textKey('x'), idKey(bucket));
}

const reservationFields = {
  ...nameFields,
  /** The partner was about to create the bucket at this time, and has not listed it yet. */
  announcedAtMs: optional(3, uintField),
};

/** The partner has a bucket outside the failover sets, so this site must not give its name to another one. */
export type Reservation = RecordOf<typeof reservationFields>;
export const reservationCodec = defineRecord('reserved name', 1, reservationFields);
export const allReservations = rangeOf('group', textKey('y'));

export function reservationKey(name: string): Uint8Array {
  return keyOf('group', textKey('y'), textKey(name));
}

/** The value is the name of the partner whose reservations this site has received. */
export const reservingSiteKey = keyOf('group', textKey('z'));
export const reservingSiteCodec = defineRecord('site with reserved names', 1, { site: required(1, textField) });
