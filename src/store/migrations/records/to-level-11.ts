/** Maps a record of a level up to 6 to level 11. */
import { ByteReader, ByteWriter } from '../../../base/byte-stream.ts';
import { concatBytes } from '../../../base/bytes.ts';
import type { Put } from '../../kv/kv.ts';
import { each, edit, type Fields, itemsOf, map, uint } from './tags.ts';

const toRuns = (list: Uint8Array) =>
  itemsOf(list)
    .reduce((writer, item) => writer.varint(new ByteReader(item).varint()).varint(1), new ByteWriter())
    .finish();
const encryption = (fields: Fields) => map(fields, 40, (bytes) => edit(bytes, (inner) => map(inner, 8, toRuns, 9)));
const position = (bytes: Uint8Array) => edit(bytes, (fields) => fields.set(6, uint(0)));
const positions = (value: Uint8Array, ...tags: number[]) =>
  edit(value, (fields) => {
    for (const tag of tags) map(fields, tag, position);
  });
const version = (value: Uint8Array) =>
  edit(
    value,
    (fields) => {
      map(fields, 14, toRuns, 35);
      encryption(fields);
    },
    1,
  );
const bucket = (value: Uint8Array) => {
  const change = (fields: Fields) => {
    map(fields, 7, ([byte]) => Uint8Array.of(byte === 2 ? 0 : 1));
    map(fields, 19, (sites) => positions(sites, 14));
  };
  return edit(value, change, 1);
};
const logged = (change: Uint8Array) =>
  edit(change, (fields) => {
    map(fields, 1, version);
    map(fields, 3, bucket);
  });

export function toLevel11(letter: string, { key, value }: Put): Put | undefined {
  if ('CX'.includes(letter)) return undefined;
  if (letter === 'R' && key.length === 1) return { key: concatBytes(key, Uint8Array.of(0, 0)), value };
  if (letter === 'B') value = bucket(value);
  if (letter === 'O' || (letter === 'u' && key[1] === 0)) value = version(value);
  if (letter === 'u' && key[1] === 1) value = edit(value, (fields) => fields.set(8, uint(0)));
  if (letter === 'U') value = edit(value, encryption, 1);
  if (letter === 'J') value = edit(positions(value, 1), (fields) => map(fields, 4, each(logged)));
  if (letter === 'j') value = positions(value, 2, 3);
  if (letter === 'k') value = positions(value, 3);
  if (letter === 'l') value = edit(positions(value, 2, 6), (fields) => map(fields, 4, (scan) => positions(scan, 3)));
  return { key, value };
}
