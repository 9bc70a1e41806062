/** The layout of a coded class. It is version 2 of the layout record. */

import { CopysetError } from '../../../base/errors.ts';
import { ByteReader } from '../../../base/streams/byte-stream.ts';
import { partitionCount } from '../../../contracts/storage/block-name.ts';
import { codeOfClass, fragmentCount } from '../../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { type ClassLayout, type CodedSlots, codedLayout, type Slot } from '../../layout/layout.ts';
import {
  defineRecord,
  type FieldCodec,
  idField,
  listField,
  optional,
  required,
  textField,
  uintField,
} from '../codec.ts';

export const codedLayoutVersion = 2;

const volumesField = listField(idField<VolumeId>());

/**
 * A list of volumes, followed by these varints for each slot. A volume is its position in the list, counted from 1, and
 * a hole is 0.
 *
 *     volume
 *     twice the number of earlier holders, plus 1 if `vacatedBy` follows
 *     the earlier holders
 *     vacatedBy
 */
const slotsField: FieldCodec<readonly Slot[]> = {
  write: (writer, slots) => {
    const named = new Set(slots.flatMap(({ volume, earlier, vacatedBy }) => [volume, ...earlier, vacatedBy]));
    const volumes = [...named].filter((id) => id !== undefined);
    const numbers = new Map([undefined, ...volumes].map((id, number) => [id, number]));
    const writeHolder = (id: VolumeId | undefined) => writer.varint(numbers.get(id) as number);
    writer.within(volumesField, volumes);
    for (const { volume, earlier, vacatedBy } of slots) {
      writeHolder(volume);
      writer.varint(2 * earlier.length + Number(vacatedBy !== undefined));
      for (const holder of earlier) writeHolder(holder);
      if (vacatedBy !== undefined) writeHolder(vacatedBy);
    }
  },
  decode: (bytes) => {
    const reader = new ByteReader(bytes);
    const holders = [undefined, ...volumesField.decode(reader.block())];
    const readHolder = () => {
      const number = reader.varint();
      if (number >= holders.length) throw new CopysetError('format.damaged', 'a slot names an unknown volume');
      return holders[number];
    };
    const slots: Slot[] = [];
    while (reader.at < reader.end) {
      const volume = readHolder();
      const following = reader.varint();
      const earlier: (VolumeId | undefined)[] = [];
      while (earlier.length < Math.floor(following / 2)) earlier.push(readHolder());
      const vacatedBy = following % 2 === 1 ? readHolder() : undefined;
      slots.push(vacatedBy === undefined ? { volume, earlier } : { volume, earlier, vacatedBy });
    }
    return slots;
  },
};

const codec = defineRecord('layout', codedLayoutVersion, {
  classId: required(1, uintField),
  epoch: required(3, uintField),
  plannedEpoch: optional(8, uintField),
  kind: optional(9, textField),
  /** The k+m slots of the first partition, then those of the second, and so on. */
  slots: required(10, slotsField),
});

export function encodeCodedLayout({ classId, epoch, plannedEpoch }: ClassLayout, coded: CodedSlots): Uint8Array {
  return codec.encode({ classId, epoch, plannedEpoch, kind: coded.kind, slots: coded.slots.flat() });
}

export function decodeCodedLayout(bytes: Uint8Array): ClassLayout {
  const { kind, slots, ...head } = codec.decode(bytes);
  const code = codeOfClass(head.classId);
  if (code === undefined || slots.length !== partitionCount * fragmentCount(code))
    throw new CopysetError('format.damaged', `the layout of class ${head.classId} has ${slots.length} slots`);
  const width = fragmentCount(code);
  const rows = Array.from({ length: partitionCount }, (_, at) => slots.slice(at * width, (at + 1) * width));
  return codedLayout(head, { kind, slots: rows });
}
