/** Reads times in ISO 8601. `Date.parse` alone would accept 30 February, and would assume the machine's time zone. */

export type IsoTime = {
  /** Milliseconds since 1970. A text without a zone counts as UTC. */
  readonly atMs: number;
  /** The last part that the text has. */
  readonly endsWith: 'day' | 'time' | 'zone';
};

/** Accepts `2026-12-24`, `2026-12-24T18:00` and `2026-12-24T18:00:00.5+01:00`. Returns undefined for other texts. */
export function parseIsoTime(text: string): IsoTime | undefined {
  const [, day, time, zone] =
    /^(\d{4}-\d\d-\d\d)(?:(T\d\d:\d\d(?::\d\d(?:\.\d+)?)?)(Z|[+-]\d\d:\d\d)?)?$/.exec(text) ?? [];
  if (day === undefined || new Date(day).toJSON()?.startsWith(day) !== true) return undefined;
  const atMs = Date.parse(`${day}${time ?? 'T00:00'}${zone ?? 'Z'}`);
  if (Number.isNaN(atMs)) return undefined;
  return { atMs, endsWith: zone === undefined ? (time === undefined ? 'day' : 'time') : 'zone' };
}
