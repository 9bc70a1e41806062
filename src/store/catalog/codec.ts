/**
 * Defines a kind of catalog record: its key, and the encoding of its value. Older and newer releases must both be able
 * to read it, so everything here is frozen, and listed in docs/formats/catalog.md.
 *
 * A key is the letter of its kind from `keyPrefixes`, followed by parts that sort in the order that scans need. A
 * feature that defines a record of its own also registers its letter here.
 *
 * `defineRecord` makes a codec from a table of fields, whose types are at the end of this file. A value is a version
 * byte, followed by any number of fields with this layout:
 *
 *     tag     varint
 *     length  varint
 *     value   `length` bytes
 *
 * Unknown fields are preserved and written back. The version byte increases only when older programs would misread the
 * record, so a record with a newer version is rejected.
 */
import { assert, present } from '../../base/assert.ts';
import { equalBytes, fromUtf8, hex, prefixEnd, shortLivedBytes, totalBytes, writeHex } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { ByteReader, ByteWriter, decodeVarint } from '../../base/streams/byte-stream.ts';
import { checksumKinds, checksumTypes, type ObjectChecksum } from '../../contracts/s3/checksum.ts';
import { type BlockName, blockNameBytes, decodeBlockName } from '../../contracts/storage/block-name.ts';

export const keyPrefixes = {
  lease: 'A',
  bucket: 'B',
  bucketChanges: 'C',
  backupRun: 'd',
  repair: 'D',
  epoch: 'E',
  finished: 'F',
  growth: 'G',
  group: 'H',
  accessKey: 'I',
  bucketLog: 'J',
  cursor: 'K',
  layout: 'L',
  move: 'M',
  tombstone: 'N',
  object: 'O',
  part: 'P',
  quota: 'Q',
  stampBound: 'R',
  store: 'S',
  trash: 'T',
  upload: 'U',
  volume: 'V',
  volumePosition: 'W',
  jobPosition: 'X',
  dataKey: 'Y',
  bucketCount: 'a',
  damage: 'b',
  catalogCopy: 'c',
  usedKeys: 'm',
  date: 'n',
  slices: 'o',
  event: 'e',
  eventQueue: 'f',
  edge: 'g',
  history: 'h',
  site: 'i',
  lifecyclePass: 'z',
  logHead: 'j',
  link: 'l',
  linkReport: 'k',
  checkpointPass: 'p',
  contentCount: 'q',
  repository: 'r',
  endedTokens: 's',
  undo: 'u',
  verification: 'v',
  target: 't',
  appLock: 'x',
  lockLedger: 'y',
} as const;

export type RecordKind = keyof typeof keyPrefixes;

export function keyOf(kind: RecordKind, ...parts: readonly Uint8Array[]): Uint8Array {
  const key = shortLivedBytes(1 + totalBytes(parts));
  key[0] = keyPrefixes[kind].charCodeAt(0);
  let at = 1;
  for (const part of parts) {
    key.set(part, at);
    at += part.byteLength;
  }
  return key;
}

/** All keys that start with these parts. */
export function rangeOf(kind: RecordKind, ...parts: readonly Uint8Array[]): { from: Uint8Array; to: Uint8Array } {
  const from = keyOf(kind, ...parts);
  return { from, to: present(prefixEnd(from), 'the end of a prefix') };
}

export function idKey(id: string): Uint8Array {
  return writeHex(id, new Uint8Array(id.length / 2));
}

/** Encodes the text as UTF-8. Most names are ASCII, and copying those in a loop avoids a call into native code. */
export function textKey(text: string): Uint8Array {
  const bytes = shortLivedBytes(text.length);
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code > 0x7f) return Buffer.from(text);
    bytes[at] = code;
  }
  return bytes;
}

export function uint16Key(value: number): Uint8Array {
  return Uint8Array.of(value >> 8, value & 0xff);
}

/** Encodes a number as eight bytes that sort in descending order, so that scans return the newest record first. */
export function descendingKey(value: number): Uint8Array {
  const bytes = Buffer.allocUnsafe(8);
  bytes.writeBigUInt64BE(0xffff_ffff_ffff_ffffn - BigInt(value));
  return new Uint8Array(bytes);
}

/**
 * Ends a text inside a key, so that the text sorts before longer texts that start with it. The text must not contain
 * NUL.
 */
export const terminator: Uint8Array = Uint8Array.of(0);

type Field<T> = { readonly tag: number; readonly codec: FieldCodec<T>; readonly optional: boolean };
type Fields = Readonly<Record<string, Field<never>>>;

export type UnknownField = { readonly tag: number; readonly bytes: Uint8Array };

type RequiredValues<F> = {
  readonly [K in keyof F as F[K] extends RequiredField<infer _> ? K : never]: F[K] extends Field<infer T> ? T : never;
};
type OptionalValues<F> = {
  readonly [K in keyof F as F[K] extends OptionalField<infer _> ? K : never]?: F[K] extends Field<infer T>
    ? T | undefined
    : never;
};

/** The record type that a table of fields describes. */
export type RecordOf<F> = RequiredValues<F> & OptionalValues<F> & { readonly unknownFields?: readonly UnknownField[] };

export type RequiredField<T> = Field<T> & { readonly optional: false };
export type OptionalField<T> = Field<T> & { readonly optional: true };

export function required<T>(tag: number, codec: FieldCodec<T>): RequiredField<T> {
  return { tag, codec, optional: false };
}

export function optional<T>(tag: number, codec: FieldCodec<T>): OptionalField<T> {
  return { tag, codec, optional: true };
}

export type RecordDecoder<R> = { decode(bytes: Uint8Array): R };
export type RecordCodec<R> = RecordDecoder<R> & { encode(record: R): Uint8Array };

export type RecordDefinition<R> = RecordCodec<R> & {
  /** Decodes only these fields, for long scans. The result must not be written back. */
  only<const K extends keyof R & string>(...names: readonly K[]): RecordDecoder<Pick<R, K>>;
  /** Works like `only` for all other fields. */
  without<const K extends keyof R & string>(...names: readonly K[]): RecordDecoder<Omit<R, K>>;
};

/** A codec for records with these fields; `name` appears in error messages. */
export function defineRecord<F extends Readonly<Record<string, Field<unknown>>>>(
  name: string,
  version: number,
  fields: F,
): RecordDefinition<RecordOf<F>> {
  const table = fields as unknown as Fields;
  const known = Object.entries(table).map(([key, field]) => ({ key, ...field }) as KnownField);
  const all = definitionOf(name, version, known, { keepsUnknown: true });
  const decoderOf = (isSelected: (key: string) => boolean) => {
    const selected = known.filter(({ key }) => isSelected(key));
    const selection = definitionOf(name, version, selected, { keepsUnknown: false });
    return { decode: (bytes: Uint8Array) => decodeRecord(selection, bytes) as never };
  };
  return {
    encode: (record) => encodeRecord(version, known, record as Readonly<Record<string, unknown>>),
    decode: (bytes) => decodeRecord(all, bytes) as RecordOf<F>,
    only: (...names) => decoderOf((key) => names.some((each) => each === key)),
    without: (...names) => decoderOf((key) => names.every((each) => each !== key)),
  };
}

function definitionOf(
  name: string,
  version: number,
  fields: readonly KnownField[],
  { keepsUnknown }: { readonly keepsUnknown: boolean },
): Definition {
  const required = fields.filter(({ optional }) => !optional).map(({ key }) => key);
  return { name, version, required, byTag: new Map(fields.map((field) => [field.tag, field])), keepsUnknown };
}

function encodeRecord(
  version: number,
  fields: readonly KnownField[],
  record: Readonly<Record<string, unknown>>,
): Uint8Array {
  const writer = new ByteWriter().byte(version);
  for (const { key, tag, codec, optional } of fields) {
    const value = record[key];
    if (value !== undefined) writer.varint(tag).within(codec, value);
    else if (!optional) throw new CopysetError('bug', `a record cannot be stored without its field ${key}`);
  }
  for (const unknown of (record.unknownFields as readonly UnknownField[] | undefined) ?? []) {
    writer.varint(unknown.tag).block(unknown.bytes);
  }
  return writer.finish();
}

type KnownField = Field<unknown> & { readonly key: string };
type Definition = {
  readonly name: string;
  readonly version: number;
  readonly required: readonly string[];
  readonly byTag: ReadonlyMap<number, KnownField>;
  /** If false, fields that are not in the table are skipped. */
  readonly keepsUnknown: boolean;
};

function decodeRecord({ name, version, required, byTag, keepsUnknown }: Definition, bytes: Uint8Array) {
  const reader = new ByteReader(bytes);
  rejectNewer(name, version, reader.byte());
  const record: Record<string, unknown> = {};
  const unknownFields: UnknownField[] = [];
  while (reader.at < reader.end) {
    const tag = reader.varint();
    const field = byTag.get(tag);
    if (field !== undefined) record[field.key] = field.codec.decode(reader.block());
    else if (keepsUnknown) unknownFields.push({ tag, bytes: reader.block().slice() });
    else reader.skip(reader.varint());
  }
  for (const key of required) {
    if (record[key] === undefined) throw new CopysetError('format.damaged', `${name} record has no field ${key}`);
  }
  return unknownFields.length > 0 ? { ...record, unknownFields } : record;
}

function rejectNewer(name: string, version: number, found: number): void {
  if (found <= version) return;
  throw new CopysetError(
    'format.unknown_version',
    `${name} record has version ${found}; this program supports versions up to ${version}`,
  );
}

/**
 * Wraps a codec so that it decodes each byte array only once. The key-value store returns the same array until the
 * record changes. The decoded record is garbage collected together with the array. The store's cache counts only the
 * bytes, so `isSmall` must exclude records that take much more memory than those.
 */
export function decodeOnce<R extends object>(codec: RecordCodec<R>, isSmall?: (record: R) => boolean): RecordCodec<R> {
  const decoded = new WeakMap<Uint8Array, R>();
  const decode = (bytes: Uint8Array) => {
    const record = codec.decode(bytes);
    if (isSmall?.(record) !== false) decoded.set(bytes, record);
    return record;
  };
  return { encode: (record) => codec.encode(record), decode: (bytes) => decoded.get(bytes) ?? decode(bytes) };
}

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
