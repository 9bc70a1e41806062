/** Reads the points in time that operators type, or paste from what we have printed. */
import { duration } from '../../base/config/value.ts';
import { CopysetError } from '../../base/errors.ts';
import { parseIsoTime } from '../../base/text/iso-time.ts';

const age = duration(0, Number.MAX_SAFE_INTEGER);

/**
 * Reads an age such as `3h`, or a time such as `2026-12-24T18:00Z` or `2026-12-24 19:00:00 GMT+1`. Returns milliseconds
 * since the epoch. Throws `request.invalid` for a time without a zone, unless this machine's time is UTC.
 */
export function parseTime(text: string, nowMs: number): number | undefined {
  const ageMs = age.read(text);
  if (ageMs !== undefined) return nowMs - ageMs;
  const iso = text.replace(/^(.{10}) /, '$1T').replace(/ ?(?:UTC|GMT)?([+-])(\d\d?):?(\d\d)?$| (?:UTC|GMT)$/, isoZone);
  const time = parseIsoTime(iso);
  if (time === undefined || time.endsWith === 'day') return undefined;
  if (time.endsWith === 'zone' || Date.parse(iso) === time.atMs) return time.atMs;
  const advice = `write ${iso}Z for UTC, as in Copyset's lists, or add your offset, such as +01:00`;
  throw new CopysetError('request.invalid', `${text} could be UTC or local time; ${advice}`);
}

function isoZone(_: string, sign?: string, hours = '', minutes = '00'): string {
  return sign === undefined ? 'Z' : `${sign}${hours.padStart(2, '0')}:${minutes}`;
}
