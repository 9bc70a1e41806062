/** JSON files with a checksum in their first member. An operator who writes or edits such a file leaves it out. */
import { fromUtf8, utf8 } from '../../../base/bytes.ts';
import { crc32c } from '../../../base/hash.ts';

export function printCheckedJson(content: object): Uint8Array {
  return utf8(`${JSON.stringify({ crc32c: checksumOf(content), ...content }, null, 2)}\n`);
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
