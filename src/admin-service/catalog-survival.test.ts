import { expect, test } from 'vitest';
import type { CatalogDatabase, CatalogMember } from '../admin/catalog-database.ts';
import { whyCatalogStops, withCatalog } from './catalog-survival.ts';

const data = { nodesForReads: 2, nodesForWrites: 2, volumes: 2, racksForReads: 2, summary: '' };
const nodes = ['a', 'b', 'c'].map((name) => ({ name, rack: name === 'c' ? 'r2' : 'r1' }));

function member(node: string, more: Partial<CatalogMember> = {}): CatalogMember {
  const nodes = node === '' ? [] : [node];
  return { name: `db-${node}`, address: `${node}:1`, state: 'up', counts: true, isInUrl: true, nodes, ...more };
}

const etcd = (...members: CatalogMember[]): CatalogDatabase => ({
  engine: 'etcd',
  members,
  needed: 2,
  redundancy: 'quorum',
});
const postgres = (redundancy: 'none' | 'unknown', ...members: CatalogMember[]): CatalogDatabase => ({
  engine: 'PostgreSQL',
  members,
  needed: 1,
  redundancy,
});
const unnamed = { isInUrl: false };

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
  ['one member in the URL', etcd(member('a'), member('b', unnamed), member('c', unnamed)), 0, 0, 'leads only to db-a'],
  ['a synchronous standby', postgres('unknown', member('a'), member('c')), 1, 1, 'cannot tell'],
  [
    'an asynchronous standby',
    postgres('none', member('a'), member('c', { counts: false })),
    0,
    0,
    'stops if PostgreSQL fails',
  ],
])('the promises with %s', (_, database, spareNodes, racksForReads, text) => {
  expect(withCatalog(data, { database, nodes })).toEqual({
    ...{ nodesForReads: spareNodes, nodesForWrites: spareNodes, racksForReads, volumes: 2 },
    summary: expect.stringContaining(text) as unknown,
  });
});

test('the machines of nodes in maintenance count together', () => {
  const database = etcd(member('a'), member('b'), member('c'));
  expect(whyCatalogStops(database, ['a'])).toBeUndefined();
  expect(whyCatalogStops(database, ['a', 'b'])).toContain('member db-b of etcd is on the machine of node b');
});
