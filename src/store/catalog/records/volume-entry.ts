/** The record of a volume, which says where the volume is and what state it is in. */
import { hex } from '../../../base/bytes.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { DomainPath } from '../../layout/layout.ts';
import {
  defineRecord,
  enumField,
  type FieldCodec,
  flagField,
  floatField,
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

/**
 * - active: stores new blocks
 * - draining: its blocks are being moved away
 * - retired, lost: its blocks are being re-replicated to other volumes
 *
 * The order is frozen.
 */
const volumeStates = ['active', 'draining', 'retired', 'lost'] as const;
export type VolumeState = (typeof volumeStates)[number];

const fields = {
  id: required(1, idField<VolumeId>()),
  /** Absolute path of the directory, or URL. */
  path: required(2, textField),
  state: required(3, enumField(volumeStates)),
  weight: required(4, floatField),
  domain: required(5, listField(textField) as unknown as FieldCodec<DomainPath>),
  addedAtMs: required(6, uintField),
  /** Why the volume is in this state, as text for operators. */
  reason: optional(7, textField),
  /** The time when a scrub last verified every copy on the volume. */
  scrubbedAtMs: optional(8, uintField),
  /** The kind of storage, if an operator chose a name. */
  kind: optional(9, textField),
  /** The capacity from which the weight was derived, if it was. */
  capacityBytes: optional(10, uintField),
  /** Whether an operator chose the weight. */
  isWeightChosen: optional(11, flagField),
  /** The number of finished scrubs. It selects the coded blocks that the next one checks in full. */
  scrubs: optional(12, uintField),
  /** The code of `reason`, if the store acts on it. The two fields always change together. */
  cause: optional(13, enumField(['offline', 'offline-while-draining', 'sync-failed', 'errors', 'replaced'])),
  /** The last name of `domain` as it was given, while the volume is in the domain of another one on its disk. */
  givenDisk: optional(14, textField),
  /** The volume that was added in place of this one. */
  replacedBy: optional(15, idField<VolumeId>()),
};

export type VolumeEntry = RecordOf<typeof fields>;
export const volumeCodec = defineRecord('volume', 1, fields);

/**
 * Returns the kind of storage that placement rules match: the name that an operator chose, the scheme of the volume's
 * URL (`s3`, `hdfs`), or `disk`.
 */
export function kindOf({ kind, path }: Pick<VolumeEntry, 'kind' | 'path'>): string {
  return kind ?? /^([a-z0-9]+):\/\//.exec(path)?.[1] ?? 'disk';
}

export function volumeKey(id: VolumeId): Uint8Array {
  return keyOf('volume', idKey(id));
}

export function idOfVolumeKey(key: Uint8Array): VolumeId {
  return hex(key.subarray(1)) as VolumeId;
}

export const allVolumes = rangeOf('volume');
