/**
 * The write position of a volume at some revision of the catalog. Every copy that the commits up to `revision` rely on
 * was written at or before `position`. If a volume has a lower position when it is opened, it was restored from an old
 * backup.
 */
import type { VolumeId } from '../../../contracts/storage/ids.ts';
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
  textField,
  uintField,
} from '../codec.ts';

const fields = {
  volume: required(1, idField<VolumeId>()),
  position: required(2, uintField),
  revision: required(3, uintField),
  /** The incarnation of the catalog. Revisions of different incarnations cannot be compared. */
  incarnation: required(4, textField),
  blocks: required(5, uintField),
  /**
   * True if the volume was found to be behind this position, and has not been compared with the other volumes since.
   */
  isBehind: optional(6, flagField),
  /** The last revision that was synced to the journal on this volume, if the volume has a journal. */
  journalRevision: optional(7, uintField),
  /** The partitions that were moving and had the volume in their copyset. Without it, all are compared. */
  moving: optional(8, listField(uintField)),
  /** The fingerprint of the volume's blocks at `position` (volume/segment/contents.ts). */
  fingerprint: optional(9, uintField),
  /** With `isBehind`: the volume lacks blocks. Later writes can reuse their sequence numbers, and so hide that. */
  hasLostBlocks: optional(10, flagField),
  /** With `isBehind`: the volume had been given up or removed, so nothing is known about its blocks. */
  hasReturned: optional(11, flagField),
  /** With `isBehind`: the volume was checked against the catalog, so the repair queue has all that it lacks. */
  isCheckedAlone: optional(12, flagField),
};

export type VolumePosition = RecordOf<typeof fields>;
export const volumePositionCodec = defineRecord('volume position', 1, fields);

export const allVolumePositions = rangeOf('volumePosition');

export function volumePositionKey(volume: VolumeId): Uint8Array {
  return keyOf('volumePosition', idKey(volume));
}

/** Whether the volume may lack blocks that are not in the repair queue. */
export function isDistrusted({ hasLostBlocks, hasReturned, isCheckedAlone }: VolumePosition): boolean {
  return (hasLostBlocks === true || hasReturned === true) && isCheckedAlone !== true;
}
