/** Maps the catalog records of earlier releases to today's format, with one step for each released format. */
import type { Put } from '../../kv/kv.ts';
import { toLevel11 } from './to-level-11.ts';
import { toLevel14 } from './to-level-14.ts';

const steps = [
  [11, toLevel11],
  [14, toLevel14],
] as const;

/** Returns the record in today's format, or undefined if it is not needed any more. `level` is 1 for a store without one. */
export function migrateRecord(level: number, record: Put): Put | undefined {
  const letter = String.fromCharCode(record.key[0] ?? 0);
  let result: Put | undefined = record;
  for (const [to, step] of steps) if (level < to && result !== undefined) result = step(letter, result);
  return result;
}
