/**
 * Maps the catalog records of earlier releases to today's format. Each released format has one step, which never
 * changes afterwards. What needs more than one record is left to derive.ts.
 */
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { Put } from '../../kv/kv.ts';
import { toLevel11 } from './to-level-11.ts';
import { toLevel14 } from './to-level-14.ts';

/** `letters` are the first letters of all keys that a catalog could have before the step. */
const steps = [
  { toLevel: 11, step: toLevel11, letters: 'ABCDEFGHIJKLMNOPQRSTUVWXYZcdefghijklmnopqrstuvwxyz' },
  { toLevel: 14, step: toLevel14, letters: 'ABCDEFGHIJKLMNOPQRSTUVWXYZbcdefghijklmnopqrstuvwxyz' },
] as const;

/**
 * Returns a record of a released level in today's format, or undefined if it is not needed any more. A store without a
 * level has level 1. The store's own record and the leases are returned as they are.
 *
 * A key or value that stays the same is returned as the same array. A record must be mapped only once, except one whose
 * key has moved: that key sorts after the old one, and mapping it again changes nothing.
 *
 * Throws `format.damaged` or `format.unknown_version`, with the key in the message, if a step cannot read the record.
 */
export function migrateRecord(level: number, record: Put): Put | undefined {
  const letter = String.fromCharCode(record.key[0] ?? 0);
  let result: Put | undefined = record;
  try {
    for (const { toLevel, step, letters } of steps) {
      if (level >= toLevel || result === undefined) continue;
      if (!letters.includes(letter)) throw new CopysetError('format.unknown_version', 'no release wrote such a key');
      result = step(result);
    }
  } catch (cause) {
    if (!isCopysetError(cause, 'format.damaged', 'format.unknown_version')) throw cause;
    const problem = `The record with the key ${printable(record.key)} cannot be migrated from format level ${level}`;
    throw new CopysetError(cause.code, `${problem}: ${cause.message}`, { cause });
  }
  return result;
}

/** Keeps the names of buckets and objects readable between the ids. */
function printable(key: Uint8Array): string {
  const isPlain = (byte: number) => byte > 0x20 && byte < 0x7f && byte !== 0x25;
  return Array.from(key, (byte) =>
    isPlain(byte) ? String.fromCharCode(byte) : `%${Buffer.of(byte).toString('hex')}`,
  ).join('');
}
