/**
 * Edits a record by its tags. A record is a version byte, followed by fields that each have a tag, a length and bytes.
 * The steps use this in place of the codecs, so they stay right when those change. Malformed bytes throw
 * `format.damaged`.
 */

import { equalBytes, fromUtf8 } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { ByteReader, ByteWriter, decodeVarint } from '../../../base/streams/byte-stream.ts';

export type Change = (bytes: Uint8Array) => Uint8Array;

/** The fields of one record. They keep their order, and new ones come last. */
export class Fields {
  version: number;
  #byTag = new Map<number, Uint8Array>();

  constructor(record: Uint8Array) {
    const reader = new ByteReader(record);
    this.version = reader.byte();
    while (reader.at < reader.end) this.#byTag.set(reader.varint(), reader.block());
  }

  get(tag: number): Uint8Array | undefined {
    return this.#byTag.get(tag);
  }

  /** Also reads a flag or an enum, because their byte is a varint. */
  uint(tag: number): number | undefined {
    const bytes = this.get(tag);
    return bytes && decodeVarint(bytes);
  }

  text(tag: number): string | undefined {
    const bytes = this.get(tag);
    return bytes && textOf(bytes);
  }

  set(tag: number, bytes: Uint8Array): void {
    this.#byTag.set(tag, bytes);
  }

  delete(...tags: readonly number[]): void {
    for (const tag of tags) this.#byTag.delete(tag);
  }

  /** Does nothing if the field is absent. */
  change(tag: number, change: Change): void {
    const bytes = this.get(tag);
    if (bytes !== undefined) this.set(tag, change(bytes));
  }

  /** Does nothing if the field is absent. */
  rename(from: number, to: number): void {
    this.#byTag = new Map(this.#byTag.entries().map(([tag, bytes]) => [tag === from ? to : tag, bytes]));
  }

  encode(): Uint8Array {
    const writer = new ByteWriter().byte(this.version);
    for (const [tag, bytes] of this.#byTag) writer.varint(tag).block(bytes);
    return writer.finish();
  }
}

/** The change returns its argument itself if the record stays the same. */
export function editing(edit: (fields: Fields) => void): Change {
  return (record) => {
    const fields = new Fields(record);
    edit(fields);
    const edited = fields.encode();
    return equalBytes(edited, record) ? record : edited;
  };
}

/** Works like `editing`, but quickly skips a record of version 1 that has none of the tags. */
export function editingIfAny(tags: readonly number[], edit: (fields: Fields) => void): Change {
  const change = editing(edit);
  return (record) => {
    const reader = new ByteReader(record);
    if (reader.byte() !== 1) return change(record);
    for (; reader.at < reader.end; reader.skip(reader.varint()))
      if (tags.includes(reader.varint())) return change(record);
    return record;
  };
}

export function itemsOf(list: Uint8Array): Uint8Array[] {
  const items: Uint8Array[] = [];
  for (const reader = new ByteReader(list); reader.at < reader.end;) items.push(reader.block());
  return items;
}

export function listOf(items: readonly Uint8Array[]): Uint8Array {
  return items.reduce((writer, item) => writer.block(item), new ByteWriter()).finish();
}

export function eachItem(change: Change): Change {
  return (list) => listOf(itemsOf(list).map((item) => change(item)));
}

export function uint(value: number): Uint8Array {
  return new ByteWriter().varint(value).finish();
}

export function textOf(bytes: Uint8Array): string {
  const text = fromUtf8(bytes);
  if (text === undefined) throw new CopysetError('format.damaged', 'a text in a record is not UTF-8');
  return text;
}

/** Whether the key begins with these characters, each of which stands for one byte. */
export function startsWith(key: Uint8Array, prefix: string): boolean {
  for (let at = 0; at < prefix.length; at++) if (key[at] !== prefix.charCodeAt(at)) return false;
  return true;
}
