/** Describes the state of a cache tier, for the warnings and the details of `status`. */

export type CacheTierStatus = {
  /** The tier's URL, without the password. */
  readonly tier: string;
  readonly hits: number;
  readonly misses: number;
  /** Servers that do not answer. Reads continue without them. */
  readonly offline: readonly ServerProblem[];
  /** Servers that serve reads but do not accept new data. */
  readonly readOnly: readonly ServerProblem[];
};

type ServerProblem = { readonly server: string; readonly reason: string };

/** Returns undefined if all servers of the tier work. */
export function describeTierTrouble({ offline, readOnly }: CacheTierStatus): string | undefined {
  const problems = [
    ...offline.map(({ reason }) => `unreachable: ${reason}`),
    ...readOnly.map(({ server, reason }) => `${server} does not accept new data. ${reason}`),
  ];
  return problems.join('; ') || undefined;
}
