/**
 * The layout of a placement class. Its epoch has a small key of its own: every commit that depends on block placement
 * expects that epoch, so a write that raced with a layout change checks its placement again.
 */

import { asBuffer } from '../../../base/bytes.ts';
import { ByteReader, ByteWriter } from '../../../base/streams/byte-stream.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { ClassLayout, Copyset, PlacementRule } from '../../layout/layout.ts';
import {
  cachedField,
  defineRecord,
  type FieldCodec,
  idField,
  keyOf,
  listField,
  optional,
  type RecordCodec,
  rangeOf,
  required,
  textField,
  uint16Key,
  uintField,
} from '../codec.ts';
import { codedLayoutVersion, decodeCodedLayout, encodeCodedLayout } from './coded-layout.ts';

const copysetField = listField(idField<VolumeId>());

/** The copyset index of each of the 1,024 partitions, as varints. */
const partitionsField: FieldCodec<readonly number[]> = {
  write: (writer, values) => {
    for (const value of values) writer.varint(value);
  },
  decode: (bytes) => {
    const reader = new ByteReader(bytes);
    const values: number[] = [];
    while (reader.at < reader.end) values.push(reader.varint());
    return values;
  },
};

/**
 * Encodes the previous copyset of each partition that is being moved. Many partitions have the same copyset, so each
 * distinct copyset is decoded only once.
 */
const movingField: FieldCodec<ReadonlyMap<number, Copyset>> = {
  write: (writer, moving) => {
    for (const [partition, from] of moving) writer.varint(partition).within(copysetField, from);
  },
  decode: (bytes) => {
    const decoded = new Map<string, Copyset>();
    const reader = new ByteReader(bytes);
    const moving = new Map<number, Copyset>();
    while (reader.at < reader.end) {
      const partition = reader.varint();
      const block = reader.block();
      const key = asBuffer(block).toString('latin1');
      const from = decoded.get(key) ?? copysetField.decode(block);
      decoded.set(key, from);
      moving.set(partition, from);
    }
    return moving;
  },
};

const ruleField: FieldCodec<PlacementRule> = {
  write: (writer, rule) => {
    for (const { kind, copies } of rule) writer.varint(copies).within(textField, kind);
  },
  decode: (bytes) => {
    const reader = new ByteReader(bytes);
    const rule: PlacementRule[number][] = [];
    while (reader.at < reader.end) {
      const copies = reader.varint();
      rule.push({ kind: textField.decode(reader.block()), copies });
    }
    return rule;
  },
};

/**
 * Every node reads the layouts again whenever another one has finished its moves, which leaves the copysets as they
 * were. In a large site, decoding them would be most of a node's work during a repair. A store has at most 15 classes.
 */
const cachedLayouts = 16;

const fields = {
  classId: required(1, uintField),
  copies: required(2, uintField),
  epoch: required(3, uintField),
  copysets: required(4, cachedField(listField(copysetField), cachedLayouts)),
  partitions: required(5, partitionsField),
  moving: required(6, cachedField(movingField, cachedLayouts)),
  rule: optional(7, ruleField),
  plannedEpoch: optional(8, uintField),
};

const replicatedCodec = defineRecord('layout', 1, fields);

export const layoutCodec: RecordCodec<ClassLayout> = {
  encode: (layout) =>
    layout.coded === undefined ? replicatedCodec.encode(layout) : encodeCodedLayout(layout, layout.coded),
  decode: (bytes) => ((bytes[0] ?? 0) < codedLayoutVersion ? replicatedCodec.decode(bytes) : decodeCodedLayout(bytes)),
};

export function layoutKey(classId: number): Uint8Array {
  return keyOf('layout', uint16Key(classId));
}

export const allLayouts = rangeOf('layout');

export function epochKey(classId: number): Uint8Array {
  return keyOf('epoch', uint16Key(classId));
}

export const allEpochs = rangeOf('epoch');

export function classOfEpochKey(key: Uint8Array): number {
  return ((key[1] as number) << 8) | (key[2] as number);
}

export function epochValue(layout: ClassLayout): Uint8Array {
  return new ByteWriter().varint(layout.epoch).finish();
}
