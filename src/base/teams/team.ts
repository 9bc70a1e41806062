/**
 * A team is the party for which shares, limits and usage are counted. Its name is `user:NAME`, `role:NAME`, `root` or
 * `anonymous`. store/access/credentials.ts finds the team of a sender. The work for an edge counts for `edge:NAME`, and
 * the blocks that are exchanged with another site for `site:NAME`.
 */

/** Rates per second, for each node. A missing rate is unlimited. */
export type TeamLimits = {
  readonly requests?: number | undefined;
  readonly readBytes?: number | undefined;
  readonly writeBytes?: number | undefined;
};

/** `limits` is undefined unless at least one rate is limited. */
export type Membership = { readonly team: string; readonly limits?: TeamLimits | undefined };

/** The team of all requests whose sender is not verified. */
export const anonymousTeam = 'anonymous';

/** The lowest limit for reads and writes, in bytes per second. Below it, stock clients time out. */
export const lowestBandwidth = 2 ** 20;

export function areSameLimits(one: TeamLimits = {}, other: TeamLimits = {}): boolean {
  return one.requests === other.requests && one.readBytes === other.readBytes && one.writeBytes === other.writeBytes;
}
