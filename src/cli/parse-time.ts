/** Reads the points in time that operators type. */
import { duration } from '../base/config/value.ts';

const age = duration(0, Number.MAX_SAFE_INTEGER);

/** Reads an age such as `3h` or a time such as `2026-12-24T18:00Z`. Returns milliseconds since the epoch. */
export function parseTime(text: string, nowMs: number): number | undefined {
  const ageMs = age.read(text);
  if (ageMs !== undefined) return nowMs - ageMs;
  const atMs = /^\d{4}-\d\d-\d\d[T ]\d\d:\d\d/.test(text) ? Date.parse(text) : Number.NaN;
  return Number.isNaN(atMs) ? undefined : atMs;
}
