/** The field types of records and their encoding. */
import { assert } from '../../../base/assert.ts';
import { equalBytes, fromUtf8, hex } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { ByteReader, type ByteWriter, decodeVarint } from '../../../base/streams/byte-stream.ts';
import { checksumKinds, checksumTypes, type ObjectChecksum } from '../../../contracts/s3/checksum.ts';
import { type BlockName, blockNameBytes, decodeBlockName } from '../../../contracts/storage/block-name.ts';

export type FieldCodec<T> = { write(writer: ByteWriter, value: T): void; decode(bytes: Uint8Array): T };

export const bytesField: FieldCodec<Uint8Array> = {
  write: (writer, value) => writer.bytes(value),
  decode: (bytes) => bytes.slice(),
};

export const textField: FieldCodec<string> = { write: (writer, value) => writer.text(value), decode: decodeText };

function decodeText(bytes: Uint8Array): string {
  const text = fromUtf8(bytes);
  if (text === undefined) throw new CopysetError('format.damaged', 'a text in a record is not UTF-8');
  return text;
}

/** A safe integer >= 0. A negative difference between two clocks, or any other value below 1, is stored as 0. */
export const uintField: FieldCodec<number> = {
  write: (writer, value) => writer.varint(value >= 1 ? value : 0),
  decode: decodeVarint,
};

export const flagField: FieldCodec<boolean> = {
  write: (writer, value) => writer.byte(value ? 1 : 0),
  decode: (bytes) => bytes[0] === 1,
};

export const floatField: FieldCodec<number> = {
  write: (writer, value) => writer.double(value),
  decode: (bytes) => Buffer.from(bytes).readDoubleLE(0),
};

/** Ids of 16 hex digits, stored as 8 bytes. */
export function idField<Id extends string>(): FieldCodec<Id> {
  return { write: (writer, value) => writer.hex(value), decode: (bytes) => hex(bytes) as Id };
}

/** One of a fixed list of words, stored as its index. The order is frozen; append new words. */
export function enumField<const Words extends readonly string[]>(words: Words): FieldCodec<Words[number]> {
  return {
    write: (writer, value) => {
      const index = words.indexOf(value);
      if (index < 0) throw new CopysetError('bug', `${value} is none of the values ${words.join(', ')}`);
      writer.byte(index);
    },
    decode: (bytes) => {
      const word = words[bytes[0] ?? words.length];
      if (word === undefined)
        throw new CopysetError(
          'format.unknown_version',
          `unknown value ${bytes[0]}; known values: ${words.join(', ')}`,
        );
      return word;
    },
  };
}

export const checksumKindField = enumField(checksumKinds);
export const checksumTypeField = enumField(checksumTypes);

export function listField<T>(item: FieldCodec<T>): FieldCodec<readonly T[]> {
  return {
    write: (writer, values) => {
      for (const value of values) writer.within(item, value);
    },
    decode: (bytes) => {
      const reader = new ByteReader(bytes);
      const values: T[] = [];
      while (reader.at < reader.end) values.push(item.decode(reader.block()));
      return values;
    },
  };
}

/** Part numbers have 16 bits. Without a limit, a few bytes from another site could fill the memory. */
const maxNumbersInRuns = 2 ** 16;

/** A list in which most numbers exceed the previous one by `step`. Each run is stored as its start and its length. */
export function runsField(step: number): FieldCodec<readonly number[]> {
  return {
    write: (writer, values) => {
      let start = 0;
      for (const [at, value] of values.entries()) {
        if (values[at + 1] === value + step) continue;
        writer.varint(value - step * (at - start)).varint(at - start + 1);
        start = at + 1;
      }
    },
    decode: (bytes) => {
      const reader = new ByteReader(bytes);
      const values: number[] = [];
      while (reader.at < reader.end) {
        const [first, length] = [reader.varint(), reader.varint()];
        if (values.length + length > maxNumbersInRuns)
          throw new CopysetError('format.damaged', `a record lists more than ${maxNumbersInRuns} parts`);
        for (let at = 0; at < length; at++) values.push(first + step * at);
      }
      return values;
    },
  };
}

/**
 * For a large field that is read again and again with the same bytes. It keeps the last `capacity` values that it has
 * decoded, and neither decodes nor encodes those again. Their readers share them, so `T` must be read-only.
 */
export function cachedField<T>(field: FieldCodec<T>, capacity: number): FieldCodec<T> {
  const recent: { readonly bytes: Uint8Array; readonly value: T }[] = [];
  return {
    write: (writer, value) => {
      const known = recent.find((each) => each.value === value);
      if (known === undefined) field.write(writer, value);
      else writer.bytes(known.bytes);
    },
    decode: (bytes) => {
      const known = recent.find((each) => equalBytes(each.bytes, bytes));
      if (known !== undefined) return known.value;
      const value = field.decode(bytes);
      if (recent.unshift({ bytes: new Uint8Array(bytes), value }) > capacity) recent.pop();
      return value;
    },
  };
}

/** A record inside another record. */
export function recordField<R>(codec: { encode(record: R): Uint8Array; decode(bytes: Uint8Array): R }): FieldCodec<R> {
  return { write: (writer, record) => writer.bytes(codec.encode(record)), decode: (bytes) => codec.decode(bytes) };
}

const textsField = listField(textField);

export const textMapField: FieldCodec<Readonly<Record<string, string>>> = {
  write: (writer, map) => textsField.write(writer, Object.entries(map).flat()),
  decode: (bytes) => {
    if (bytes.byteLength === 0) return {};
    const flat = textsField.decode(bytes);
    return Object.fromEntries(Array.from({ length: flat.length / 2 }, (_, at) => [flat[at * 2], flat[at * 2 + 1]]));
  },
};

export const blockNameField: FieldCodec<BlockName> = {
  write: (writer, name) => writer.hex(name),
  decode: decodeBlockName,
};

/**
 * Encodes a checksum as:
 *
 *     kind    1 byte
 *     type    1 byte
 *     digest  the remaining bytes
 */
export const checksumField: FieldCodec<ObjectChecksum> = {
  write: (writer, { kind, type, digest }) => {
    checksumKindField.write(writer, kind);
    checksumTypeField.write(writer, type);
    writer.bytes(digest);
  },
  decode: (bytes) => ({
    kind: checksumKindField.decode(bytes.subarray(0, 1)),
    type: checksumTypeField.decode(bytes.subarray(1, 2)),
    digest: bytes.slice(2),
  }),
};

/** A reference to a block, with the size of its content. */
export type BlockRef = { readonly name: BlockName; readonly bytes: number };

export const blockRefField: FieldCodec<BlockRef> = {
  write: (writer, { name, bytes }) => {
    assert(name.length === 2 * blockNameBytes, 'a block name has its full length');
    writer.hex(name).varint(bytes);
  },
  decode: (bytes) => {
    const reader = new ByteReader(bytes);
    return { name: decodeBlockName(reader.bytes(blockNameBytes)), bytes: reader.varint() };
  },
};
