/** JSON files with a checksum in their first member. An operator who writes or edits such a file leaves it out. */
import { fromUtf8, utf8 } from '../../base/bytes.ts';
import { crc32c } from '../../base/hash/hash.ts';
import { firstCheckedLevel } from './format-level.ts';

/** A file of a level without checksums gets none, because its release would keep that when it changes the file. */
export function printCheckedJson(content: Readonly<Record<string, unknown>>): Uint8Array {
  const isChecked = Number(content.format ?? firstCheckedLevel) >= firstCheckedLevel;
  return utf8(`${JSON.stringify({ ...(isChecked && { crc32c: checksumOf(content) }), ...content }, null, 2)}\n`);
}

/** Returns no members if the file is damaged. */
export function parseCheckedJson<T>(bytes: Uint8Array): Partial<T> {
  try {
    const { crc32c: expected, ...content } = JSON.parse(fromUtf8(bytes) ?? '') ?? {};
    return expected === undefined || expected === checksumOf(content) ? content : {};
  } catch {
    return {}; // JSON.parse throws only SyntaxError.
  }
}

function checksumOf(content: object): number {
  return crc32c(utf8(JSON.stringify(content)));
}
