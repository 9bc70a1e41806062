import { expect, test } from 'vitest';
import type { CatalogDatabase, CatalogMember } from '../../../contracts/admin/catalog-database.ts';
import { whyCatalogNeeds } from '../nodes/node-checks.ts';
import { whyCatalogStops, withCatalog } from './catalog-survival.ts';

const data = { nodesForReads: 2, nodesForWrites: 2, volumes: 2, racksForReads: 2, summary: '' };
const nodes = ['a', 'b', 'c'].map((name) => ({ name, rack: name === 'c' ? 'r2' : 'r1' }));

function member(node: string, more: Partial<CatalogMember> = {}): CatalogMember {
  const nodes = node === '' ? [] : [node];
  return {
    name: `db-${node}`,
    address: `${node}:1`,
    state: 'up',
    counts: true,
    isMachineUnknown: false,
    nodes,
    ...more,
  };
}

const urlOf = (node: string, ...members: string[]) => ({ node, members, isLocal: false });
const etcd = (...members: CatalogMember[]): CatalogDatabase => ({
  engine: 'etcd',
  members,
  urls: nodes.map(({ name }) => urlOf(name, ...members.map((each) => each.name))),
  needed: 2,
  redundancy: 'quorum',
});
const postgres = (redundancy: 'none' | 'unknown', ...members: CatalogMember[]): CatalogDatabase => ({
  engine: 'PostgreSQL',
  members,
  urls: [],
  needed: redundancy === 'none' ? 1 : 2,
  redundancy,
});
const primary = (node: string) => member(node, { isPrimary: true });
const unplaced = (name: string, more: Partial<CatalogMember> = {}) =>
  member('', { name, isMachineUnknown: true, ...more });
const onEachNode = etcd(member('a'), member('b'), member('c'));
const shortUrls = { ...onEachNode, urls: [urlOf('a', 'db-a', 'db-b', 'db-c'), urlOf('b', 'db-a'), urlOf('c', 'db-a')] };
const unknownUrl = { ...onEachNode, urls: [urlOf('b')] };

test.each<[string, CatalogDatabase, number, number, string]>([
  ['a member on each node', etcd(member('a'), member('b'), member('c')), 1, 0, 'continues if any one member'],
  ['two members on one node', etcd(member('a'), member('a'), member('c')), 0, 0, 'Writes can stop if a node fails'],
  ['members elsewhere', etcd(member(''), member(''), member('')), 2, 2, 'does not know the racks'],
  [
    'a member down elsewhere',
    etcd(member(''), member(''), member('', { state: 'down' })),
    2,
    2,
    'site stops if a member',
  ],
  ['one member in the URL', shortUrls, 0, 0, 'nodes b and c may then reach none'],
  [
    'the own member in each URL',
    { ...onEachNode, urls: nodes.map(({ name }) => urlOf(name, `db-${name}`)) },
    1,
    0,
    'any one member of etcd fails.',
  ],
  ['an unknown URL', unknownUrl, 0, 0, 'cannot tell which members the option catalog of node b'],
  ['members on unknown machines', etcd(unplaced('x'), unplaced('y'), unplaced('z')), 1, 1, 'cannot tell which machine'],
  ['a synchronous standby', postgres('unknown', primary(''), member('c')), 0, 0, 'cannot tell'],
  ['a spare standby', postgres('unknown', primary(''), member('b'), member('c')), 1, 1, 'cannot tell'],
  ['a primary on a node', postgres('unknown', primary('a'), member(''), member('')), 0, 0, 'cannot tell'],
  [
    'an asynchronous standby',
    postgres('none', primary('a'), member('c', { counts: false })),
    0,
    0,
    'stops if PostgreSQL fails',
  ],
])('the promises with %s', (_, database, spareNodes, racksForReads, text) => {
  expect(withCatalog(data, { database, nodes })).toEqual({
    nodesForReads: spareNodes,
    nodesForWrites: spareNodes,
    racksForReads,
    volumes: 2,
    summary: expect.stringContaining(text) as unknown,
  });
});

test('the machines of nodes in maintenance count together', () => {
  const database = etcd(member('a'), member('b'), member('c'));
  expect(whyCatalogStops(database, ['a'])).toBeUndefined();
  expect(whyCatalogStops(database, ['a', 'b'])).toContain('member db-b of etcd is on the machine of node b');
});

test.each<[string, CatalogDatabase, string, string | undefined]>([
  ['the only synchronous standby', postgres('unknown', primary('a'), member('b')), 'b', 'The catalog might stop'],
  ['one of two standbys', postgres('unknown', primary('a'), member('b'), member('c')), 'b', undefined],
  ['the primary', postgres('unknown', primary('a'), member('b'), member('c')), 'a', 'would promote a standby'],
  ['perhaps the standby', postgres('unknown', primary(''), unplaced('s')), 'c', 'may be on the machine of any node'],
  ['the only member in the URLs of others', shortUrls, 'a', 'catalog of nodes b and c would lead to no member'],
  ['another member than that', shortUrls, 'b', undefined],
  ['perhaps the only member in a URL', unknownUrl, 'a', 'catalog of node b might lead to no member'],
  ['perhaps a spare member', etcd(unplaced('x'), unplaced('y'), unplaced('z')), 'a', undefined],
  ['perhaps a needed member', etcd(unplaced('x'), unplaced('y'), unplaced('z', { state: 'down' })), 'a', 'might stop'],
])('stopping a machine that has %s', (_, database, node, refusal) => {
  expect(whyCatalogNeeds(node, database, [node])?.losses.join(' ')).toEqual(
    refusal && expect.stringContaining(refusal),
  );
  const { nodesForWrites } = withCatalog(data, { database, nodes, without: [node] });
  expect(nodesForWrites < 0).toBe(refusal !== undefined);
});
