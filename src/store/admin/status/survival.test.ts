import { expect, test } from 'vitest';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import type { NodeStatus } from '../../../contracts/admin/site-status.ts';
import { placeBucket } from '../../catalog/buckets.ts';
import { readHoldings } from '../../replica/holdings.ts';
import { helpsToWait, servingNodes, siteSurvival } from './survival.ts';

type Trouble = {
  /** Pairs of nodes that cannot reach each other. */
  readonly cuts?: readonly string[];
  readonly wrongClocks?: readonly string[];
  readonly states?: Readonly<Record<string, NodeStatus['state']>>;
  readonly without?: readonly string[];
  readonly copies?: number;
};

/** The nodes a, b and c have one disk each, in three racks. The node that is asked finds all disks available. */
async function survivalWith({ cuts = [], wrongClocks = [], states = {}, without = [], copies = 3 }: Trouble) {
  const names = ['a', 'b', 'c'];
  const storage = await startMemoryStorage({ volumes: 3, bucketDefaults: { copies, writeQuorum: 2 } });
  await storage.store.createBucket('models');
  for (const [at, disk] of storage.registry.all().entries()) {
    disk.node = names[at] ?? '';
    disk.entry = { ...disk.entry, domain: ['site', 'zone', `rack${at}`, disk.node, 'disk'] };
  }
  const nodes = names.map((name) => ({
    name,
    state: states[name] ?? 'up',
    cannotReach: names.filter((other) => cuts.includes(name + other) || cuts.includes(other + name)),
  }));
  const serving = servingNodes(nodes, { isWrong: (name) => wrongClocks.includes(name) });
  const state = { ...storage, layouts: storage.repair.layouts };
  return siteSurvival(state, { serving, without, holdings: await readHoldings(state, {}) }, {});
}

test.each<[Trouble, number, number]>([
  [{}, 1, 2],
  [{ cuts: ['ab'] }, 0, 1],
  [{ cuts: ['ab'], without: ['c'] }, -1, 0],
  [{ cuts: ['ab'], without: ['a'] }, 0, 1],
  [{ cuts: ['ab'], copies: 2 }, 0, 0],
  [{ cuts: ['ab'], wrongClocks: ['c'], without: ['a'] }, 0, 0],
  [{ cuts: ['ab'], wrongClocks: ['c'], copies: 2 }, -1, 0],
  [{ wrongClocks: ['a'] }, 1, 1],
  [{ states: { a: 'unreachable' }, without: ['c'] }, -1, 0],
  [{ states: { a: 'starting', b: 'starting' }, without: ['c'] }, -1, -1],
])('with %j, writes can spare %i nodes, and reads %i nodes or racks', async (trouble, writes, reads) => {
  expect(await survivalWith(trouble)).toMatchObject({
    nodesForWrites: writes,
    nodesForReads: reads,
    racksForReads: reads,
  });
});

test('waiting helps a node with only copies once their bucket is being converted', async () => {
  const memory = await startMemoryStorage({ volumes: 3, bucketDefaults: { copies: 1, writeQuorum: 1 } });
  const storage = { ...memory, layouts: memory.repair.layouts };
  await storage.store.createBucket('models');
  for (const [at, disk] of storage.registry.all().entries()) disk.node = `${at}`;
  const nodes = ['0', '1', '2'].map((name) => ({ name, cannotReach: [] }));
  const question = { serving: nodes, without: ['0'], holdings: await readHoldings(storage, {}) };
  const helps = () => helpsToWait(storage, { name: '0', nodes }, question, {});
  expect(await helps()).toBe(false);
  await placeBucket(storage.kv, 'models', { placement: { classId: 3, copies: 3, writeQuorum: 2 }, stamp: 1 });
  expect(await helps()).toBe(true);
});
