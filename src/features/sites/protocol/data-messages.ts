/** The calls with which a site has a replica fetch data before the version exists. data-sender.ts explains them. */
import type { UploadId } from '../../../contracts/storage/ids.ts';
import {
  blockRefField,
  defineRecord,
  idField,
  listField,
  optional,
  type RecordOf,
  recordField,
  required,
  textField,
  uintField,
} from '../../../store/catalog/codec.ts';
import { bucketFields, question } from './messages.ts';

const dataFields = {
  key: required(6, textField),
  bytes: required(7, uintField),
  /** The placement class of the blocks in the caller's site. */
  classId: required(8, uintField),
  blocks: required(9, listField(blockRefField)),
  manifest: optional(10, blockRefField),
  manifestDepth: optional(11, uintField),
};

/** All or a part of the content that a key is about to get. */
export type Data = RecordOf<typeof dataFields>;

/** Leaves out all other fields of a record, so that they do not cross the link. */
export function dataOf({ key, bytes, classId, blocks, manifest, manifestDepth }: Data): Data {
  return { key, bytes, classId, blocks, manifest, manifestDepth };
}

/** This long call makes the standby fetch the blocks that it lacks. */
export const storeData = question(
  'store-data',
  {
    ...bucketFields,
    ...dataFields,
    /** Set if this is the whole content of the version that the home will commit next. It numbers the early part. */
    wholeNumber: optional(4, uintField),
  },
  {},
);

/** A part without `upload` is ignored, because the replica could not tell when its upload ends. */
const announcedFields = { ...dataFields, upload: optional(12, idField<UploadId>()) };

export type AnnouncedPart = RecordOf<typeof announcedFields>;

/** Tells a replica about parts of open uploads. It answers at once, and may ignore them. */
export const announceParts = question(
  'announce',
  { ...bucketFields, parts: required(3, listField(recordField(defineRecord('announced part', 1, announcedFields)))) },
  {},
);
