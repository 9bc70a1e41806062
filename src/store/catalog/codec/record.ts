/**
 * The encoding of catalog records, which older and newer releases must be able to read. A record is a version byte,
 * followed by any number of fields with this layout:
 *
 *     tag     varint
 *     length  varint
 *     value   `length` bytes
 *
 * Tags are frozen. Unknown fields are preserved and written back. The version byte increases only when older programs
 * would misread the record, so a record with a newer version is rejected.
 */

import { CopysetError } from '../../../base/errors.ts';
import { ByteReader, ByteWriter } from '../../../base/streams/byte-stream.ts';
import type { FieldCodec } from './fields.ts';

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
