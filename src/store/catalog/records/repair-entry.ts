/** An entry of the repair queue: a block with fewer good copies than its class requires. */
import {
  type BlockName,
  decodeBlockName,
  encodeBlockName,
  partitionCount,
} from '../../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { blockNameField, idField, listField, uintField } from '../codec/fields.ts';
import { keyOf, rangeOf, uint16Key } from '../codec/keys.ts';
import { defineRecord, optional, type RecordOf, required } from '../codec/record.ts';

const fields = {
  name: required(1, blockNameField),
  classId: required(2, uintField),
  /** The volumes that are known to lack a good copy. Repair checks the whole current copyset anyway. */
  volumes: required(3, listField(idField<VolumeId>())),
  sinceMs: required(4, uintField),
  /** How often the entry was written again. It changes the record, so that an earlier repair cannot end it. */
  repeats: optional(5, uintField),
};

export type RepairRecord = RecordOf<typeof fields>;
export const repairCodec = defineRecord('repair', 1, fields);

export function repairKey(block: { readonly name: BlockName; readonly classId: number }): Uint8Array {
  return keyOf('repair', encodeBlockName(block.name), uint16Key(block.classId));
}

/** The entries of a partition begin at this key, because a partition is the first bits of a block's name. */
export function firstRepairKey(partition: number): Uint8Array {
  if (partition === partitionCount) return allRepairs.to;
  return keyOf('repair', uint16Key(partition * (2 ** 16 / partitionCount)));
}

export function blockOfRepairKey(key: Uint8Array): { readonly name: BlockName; readonly classId: number } {
  return { name: decodeBlockName(key.subarray(1, 34)), classId: ((key[34] as number) << 8) | (key[35] as number) };
}

export const allRepairs = rangeOf('repair');

export function isRepairKey(key: Uint8Array): boolean {
  return key[0] === allRepairs.from[0];
}
