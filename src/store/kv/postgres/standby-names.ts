/** Reads PostgreSQL's setting `synchronous_standby_names`, such as `s1`, `2 (s1, s2)` or `ANY 1 (*)`. */

export type StandbyRule = {
  /** How many standbys must confirm a commit. */
  readonly wanted: number;
  /** Whether a standby with this `application_name` may be one of them. */
  allows(name: string): boolean;
};

export function parseStandbyNames(setting: string): StandbyRule {
  const [, count, list = setting] = /^\s*(?:(?:first|any)\s+)?(\d+)\s*\((.*)\)\s*$/is.exec(setting) ?? [];
  const names = [...list.matchAll(/"((?:[^"]|"")*)"|[^\s,]+/g)].map(([plain, quoted]) =>
    (quoted?.replaceAll('""', '"') ?? plain).toLowerCase(),
  );
  return {
    wanted: Number(count ?? Math.min(names.length, 1)),
    allows: (name) => names.includes('*') || names.includes(name.toLowerCase()),
  };
}
