/** A block that garbage collection found unreferenced. A write that needs the block deletes the record. */
import { type BlockName, decodeBlockName, encodeBlockName } from '../../../contracts/storage/block-name.ts';
import { defineRecord, keyOf, type RecordOf, rangeOf, required, uint16Key, uintField } from '../codec.ts';

const fields = {
  sinceMs: required(2, uintField),
};

export type TrashRecord = RecordOf<typeof fields>;
export const trashCodec = defineRecord('trash', 1, fields);

export type TrashedBlock = { readonly name: BlockName; readonly classId: number };

export function trashKey(block: TrashedBlock): Uint8Array {
  return keyOf('trash', encodeBlockName(block.name), uint16Key(block.classId));
}

export function blockOfTrashKey(key: Uint8Array): TrashedBlock {
  return { name: decodeBlockName(key.subarray(1, 34)), classId: ((key[34] as number) << 8) | (key[35] as number) };
}

export const allTrash = rangeOf('trash');
