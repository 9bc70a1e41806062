/** What the admin API says about teams: changes of their limits, and their usage. */

/**
 * Rates per second, for each node. 0 removes a limit, and a missing field leaves it as it is. A bandwidth must be at
 * least 1 MiB. Only full administrators may give these fields.
 */
export type LimitChange = {
  readonly maxRequests?: number;
  readonly maxReadBytes?: number;
  readonly maxWriteBytes?: number;
};

/** The totals of a team's requests that have ended in the last minute. */
export type TeamUsage = {
  /** `user:NAME`, `role:NAME`, `root` or `anonymous`. A node names 200 teams, and calls the rest `other`. */
  readonly team: string;
  readonly requests: number;
  /** The bytes of response bodies. */
  readonly sentBytes: number;
  /** The bytes of request bodies. */
  readonly receivedBytes: number;
  /** The measured time in the main thread and the data threads, including running requests and background work. */
  readonly threadMs: number;
  /** The requests that have waited for the team's share or limits. */
  readonly delayed: number;
  /** The requests that were answered with `SlowDown`. */
  readonly refused: number;
};

/** Returns one entry for each team. */
export function sumByTeam(usages: readonly TeamUsage[]): TeamUsage[] {
  return [...Map.groupBy(usages, ({ team }) => team)].map(([team, parts]) => {
    const sum = (field: Exclude<keyof TeamUsage, 'team'>) => parts.reduce((total, part) => total + part[field], 0);
    return {
      team,
      requests: sum('requests'),
      sentBytes: sum('sentBytes'),
      receivedBytes: sum('receivedBytes'),
      threadMs: Math.ceil(sum('threadMs')),
      delayed: sum('delayed'),
      refused: sum('refused'),
    };
  });
}

const maxShownTeams = 10;

/** In the ranking, a request weighs as much as this many bytes, so that both scans and large transfers stand out. */
const bytesPerRequest = 64 * 1024;
/** From a second on, thread time counts instead if it weighs more. Less than that is mostly noise. */
const bytesPerThreadMs = 2 ** 20;

/** Adds up the usages of all nodes, and returns the ten busiest teams, the busiest first. */
export function busiestTeams(usages: readonly TeamUsage[]): TeamUsage[] {
  const loadOf = (usage: TeamUsage) =>
    Math.max(
      usage.requests * bytesPerRequest + usage.sentBytes + usage.receivedBytes,
      usage.threadMs >= 1000 ? usage.threadMs * bytesPerThreadMs : 0,
    );
  return sumByTeam(usages)
    .sort((left, right) => loadOf(right) - loadOf(left))
    .slice(0, maxShownTeams);
}
