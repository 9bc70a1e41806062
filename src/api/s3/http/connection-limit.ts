/**
 * Decides which connections to close when the server has reached its connection limit. Refusing new connections instead
 * would let one client lock out all others, simply by opening many and sending nothing.
 */

export type ConnectionUse = {
  readonly address: string;
  /** The team of the running or waiting request. It is undefined unless that is correctly signed or authorized. */
  readonly team: string | undefined;
  /** The monotonic time at which the connection was opened, or at which its latest request began or ended. */
  readonly sinceMs: number;
};

/**
 * This fraction of the connections is reserved for clients that have not sent their request yet, no matter how busy the
 * other connections are.
 */
const reservedFraction = 1 / 16;
/** This fraction of the connections is closed at once, which keeps a flood of new connections cheap to handle. */
const closedFraction = 1 / 128;

/**
 * Chooses the connections to close. The first choice is connections without an authorized request: the oldest ones from
 * the address that has the most of them. If only a few connections are unused, the newest requests of the busiest
 * team are chosen instead, so that its older requests can finish.
 */
export function chooseConnectionsToClose<C extends ConnectionUse>(connections: readonly C[]): C[] {
  const unused = connections.filter(({ team }) => team === undefined);
  const used = connections.filter(({ team }) => team !== undefined);
  const candidates =
    unused.length > connections.length * reservedFraction
      ? largestGroup(unused, ({ address }) => address).sort((left, right) => left.sinceMs - right.sinceMs)
      : largestGroup(used, ({ team }) => team).sort((left, right) => right.sinceMs - left.sinceMs);
  return candidates.slice(0, Math.ceil(connections.length * closedFraction));
}

function largestGroup<C>(connections: readonly C[], groupOf: (connection: C) => unknown): C[] {
  const groups = Map.groupBy(connections, groupOf).values();
  return groups.reduce((largest, group) => (group.length > largest.length ? group : largest), []);
}
