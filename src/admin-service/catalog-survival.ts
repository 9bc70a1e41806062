/**
 * Limits what a site survives to what its catalog survives. A node's failure is taken to be that of its machine,
 * including the servers of the database there.
 */
import { type CatalogDatabase, type CatalogMember, describeMember } from '../admin/catalog-database.ts';
import type { NodeStatus, Survival } from '../admin/site-status.ts';
import { counted } from '../base/counted.ts';
import { describeSurvival } from './survival.ts';

export type CatalogQuestion = {
  readonly database: CatalogDatabase | undefined;
  readonly nodes: readonly Pick<NodeStatus, 'name' | 'zone' | 'rack'>[];
  /** Nodes whose machines count as down although they may be up. */
  readonly without?: readonly string[];
};

export function withCatalog(survival: Survival, { database, nodes, without = [] }: CatalogQuestion): Survival {
  if (database === undefined) return survival;
  const up = membersUp(database, without);
  const spareAt = (domainOf: (node: CatalogQuestion['nodes'][number]) => string) =>
    spareDomains(database, up, (member) => {
      const node = nodes.find(({ name }) => member.nodes.includes(name));
      return node && domainOf(node);
    });
  const limit = (count: number | undefined, spare: number) => (count === undefined ? count : Math.min(count, spare));
  const spareNodes = spareDomains(database, up, (member) => member.nodes[0]);
  const numbers = {
    ...survival,
    nodesForReads: Math.min(survival.nodesForReads, spareNodes),
    nodesForWrites: Math.min(survival.nodesForWrites, spareNodes),
    racksForReads: limit(
      survival.racksForReads,
      spareAt(({ zone, rack }) => `${zone}/${rack}`),
    ),
    zonesForReads: limit(
      survival.zonesForReads,
      spareAt(({ zone }) => String(zone)),
    ),
  };
  if (spareNodes < 0) return { ...numbers, summary: 'The catalog stops, so all requests fail.' };
  const hasPlaces = (survival.racksForReads ?? survival.zonesForReads) !== undefined;
  const isElsewhere = hasPlaces && up.some((member) => member.nodes.length === 0);
  const caveat = isElsewhere ? ' Copyset does not know the racks and zones of servers that run no node.' : '';
  return { ...numbers, summary: `${describeSurvival(numbers)} ${describeDatabase(database, up)}${caveat}` };
}

/** Returns why the catalog would stop without the machines of these nodes, as a sentence. */
export function whyCatalogStops(database: CatalogDatabase | undefined, without: readonly string[]): string | undefined {
  if (database === undefined) return undefined;
  const left = membersUp(database, without);
  const leaving = membersUp(database, []).filter((member) => !left.includes(member));
  if (leaving.length === 0 || spareDomains(database, left, () => undefined) >= 0) return undefined;
  const places = leaving.map(
    (member) => `${describeMember(database, member)} is on the machine of node ${member.nodes[0]}`,
  );
  const down = database.members.filter(({ state, counts }) => counts && state !== 'up');
  const reasons = [
    ...places,
    ...down.map((member) => `${describeMember(database, member)} does not work`),
    ...(left.length >= database.needed ? ['the option catalog names no other member that works'] : []),
  ];
  return `The catalog would stop, and with it the whole site, because ${reasons.join(', and ')}.`;
}

function membersUp({ members }: CatalogDatabase, without: readonly string[]): CatalogMember[] {
  return members.filter(
    ({ state, counts, nodes }) => state === 'up' && counts && !nodes.some((node) => without.includes(node)),
  );
}

/**
 * Returns how many domains can fail before the catalog stops: -1 if it does not work, and Infinity if the members
 * without a domain are enough. It stops without a quorum, and also if the URL leads to no member that is left.
 */
function spareDomains(
  { needed }: CatalogDatabase,
  up: readonly CatalogMember[],
  domainOf: (member: CatalogMember) => string | undefined,
): number {
  const spare = (members: readonly CatalogMember[], wanted: number) => {
    const sizes = [...Map.groupBy(members, domainOf)].flatMap(([domain, { length }]) => (domain ? length : []));
    let left = members.length;
    if (left < wanted) return -1;
    for (const [failed, size] of sizes.toSorted((one, other) => other - one).entries()) {
      left -= size;
      if (left < wanted) return failed;
    }
    return Number.POSITIVE_INFINITY;
  };
  return Math.min(
    spare(up, needed),
    spare(
      up.filter(({ isInUrl }) => isInUrl),
      1,
    ),
  );
}

function describeDatabase(database: CatalogDatabase, up: readonly CatalogMember[]): string {
  const { engine, redundancy, needed } = database;
  if (redundancy === 'unknown')
    return 'Copyset cannot tell which failures PostgreSQL survives, because another tool must promote its standby.';
  if (engine === 'PostgreSQL') return 'The site stops if PostgreSQL fails.';
  const spare = up.length - needed;
  if (spare === 0) return 'The site stops if a member of etcd fails.';
  const members = spare === 1 ? 'any one member of etcd fails' : `any ${counted(spare, 'member')} of etcd fail`;
  const named = up.filter(({ isInUrl }) => isInUrl).map(({ name }) => name);
  if (named.length > spare) return `The catalog continues if ${members}.`;
  return `The catalog continues if ${members}, but the option catalog now leads only to ${named.join(' and ')}.`;
}
