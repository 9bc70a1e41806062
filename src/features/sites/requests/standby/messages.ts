/** The calls with which a home sends data to its standby. data-sender.ts explains them. */
import type { UploadId } from '../../../../base/ids.ts';
import { MiB } from '../../../../base/units.ts';
import {
  blockRefField,
  flagField,
  idField,
  listField,
  textField,
  uintField,
} from '../../../../store/catalog/codec/fields.ts';
import { optional, required } from '../../../../store/catalog/codec/record.ts';
import { bucketFields, question } from '../../protocol/messages.ts';

/** The standby keeps the early parts of one write under this id. For a multipart upload, it is the upload's id. */
const transferFields = { ...bucketFields, transfer: required(3, idField<UploadId>()) };

/**
 * This long call makes the standby fetch the blocks that it lacks, and record them as the early part `number`. Its
 * progress is the number of blocks that have crossed the link.
 */
export const storeData = question(
  'store-data',
  {
    ...transferFields,
    number: required(4, uintField),
    /** Whether this is the whole content of the version that the home will commit next. */
    isWhole: required(5, flagField),
    key: required(6, textField),
    bytes: required(7, uintField),
    /** The placement class of the blocks in the home. */
    classId: required(8, uintField),
    blocks: required(9, listField(blockRefField)),
    manifest: optional(10, blockRefField),
    manifestDepth: optional(11, uintField),
  },
  {},
);

export type DataRequest = ReturnType<typeof storeData.request.decode>;

/** Deletes the early parts of a write that has ended, except for the part that has the whole content. */
export const forgetData = question('forget-data', transferFields, {});

/** Small objects have their own limits in both sites, so that they never queue behind large ones. */
export function laneOf({ isWhole, bytes }: Pick<DataRequest, 'isWhole' | 'bytes'>): 'small' | 'large' {
  return isWhole && bytes <= MiB ? 'small' : 'large';
}

/** One write has at most about this many bytes on their way. That is enough to fill a link with a long delay. */
export const windowBytes = 48 * MiB;
