/** Edits a record by its tags. A step never uses today's codecs, so it stays right when they change. */
import { ByteReader, ByteWriter } from '../../../base/byte-stream.ts';

export type Fields = Map<number, Uint8Array>;

export function edit(value: Uint8Array, change: (fields: Fields) => void, version = value[0] ?? 1): Uint8Array {
  const reader = new ByteReader(value.subarray(1));
  const fields: Fields = new Map();
  while (reader.at < reader.end) fields.set(reader.varint(), reader.block());
  change(fields);
  const writer = new ByteWriter().byte(version);
  for (const [tag, bytes] of fields) writer.varint(tag).block(bytes);
  return writer.finish();
}

export function map(fields: Fields, tag: number, change: (bytes: Uint8Array) => Uint8Array, to = tag): void {
  const bytes = fields.get(tag);
  fields.delete(tag);
  if (bytes !== undefined) fields.set(to, change(bytes));
}

export function itemsOf(list: Uint8Array): Uint8Array[] {
  const items = [];
  for (const reader = new ByteReader(list); reader.at < reader.end;) items.push(reader.block());
  return items;
}

export function each(change: (item: Uint8Array) => Uint8Array): (list: Uint8Array) => Uint8Array {
  return (list) =>
    itemsOf(list)
      .reduce((writer, item) => writer.block(change(item)), new ByteWriter())
      .finish();
}

export function uint(value: number): Uint8Array {
  return new ByteWriter().varint(value).finish();
}
