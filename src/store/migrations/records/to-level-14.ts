/** Maps a record of level 11 to level 14. */
import { fromUtf8, utf8 } from '../../../base/bytes.ts';
import type { Put } from '../../kv/kv.ts';
import { each, edit, type Fields, map } from './tags.ts';

const rule = (value: Uint8Array) =>
  edit(value, (fields) => {
    fields.delete(2);
    map(fields, 1, (pattern) => utf8((fromUtf8(pattern) ?? '').replace(/[^/]+\/?$/, '')));
  });

export function toLevel14(letter: string, { key, value }: Put): Put | undefined {
  if ('QqXZwpr'.includes(letter) || fromUtf8(key)?.startsWith('djobs')) return undefined;
  if (letter !== 'B') return { key, value };
  const change = (fields: Fields) => {
    map(fields, 15, (quota) => quota, 82);
    map(fields, 66, each(rule));
    map(fields, 22, (restore) => edit(restore, (inner) => inner.set(4, utf8(''))));
  };
  return { key, value: edit(value, change) };
}
