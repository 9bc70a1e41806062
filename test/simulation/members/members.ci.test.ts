import { describe, expect, test } from 'vitest';
import { stuckLearnerMs } from '../../../src/store/managed-etcd/members/core/next-step.ts';
import { seedsToRun } from '../../support/seeds.ts';
import { sized } from '../../support/size.ts';
import { quotaBytes } from './etcd-model.ts';
import { runSeed } from './run-seed.ts';
import { lostAfterMs, type SimulatedSite, settledSite } from './site.ts';

const drain = (site: SimulatedSite, name: string) => Object.assign(site.machine(name), { isLeaving: true });
const wipe = (site: SimulatedSite, name: string) => Object.assign(site.machine(name), { member: undefined });

describe('the voters', () => {
  test.each([
    ['a b', 'a b'],
    ['a b c d', 'a b c'],
    ['a b c d e f', 'a b c d e'],
    ['a@x b@x c@y d@z', 'a c d'],
  ])('of the nodes %s are %s', async (nodes, voters) => {
    expect((await settledSite(nodes)).voters).toBe(voters);
  });

  test('do not grow to four while the fifth node is down', async () => {
    const site = await settledSite('a b c d');
    site.kill(site.machine('d'));
    site.join('e');
    await site.run();
    expect(site.etcd.members).toHaveLength(3);
  });

  test('stay two while the successor of a drained one is down', async () => {
    const site = await settledSite('a b');
    site.join('c');
    site.kill(site.machine('c'));
    drain(site, 'a');
    await site.run(2 * lostAfterMs);
    expect(site.history).toEqual([]);
    site.start(site.machine('c'));
    await site.run();
    expect(site.history).toEqual(['a b c', 'b c']);
  });

  test('move to a new zone, and then stay', async () => {
    const site = await settledSite('a@x b@x c@y');
    site.join('d', { zone: 'z' });
    await site.run(120_000);
    expect(site.history).toEqual(['a b c d', 'a c d']);
  });

  test('keep a dead voter until it is lost and has a successor', async () => {
    const site = await settledSite('a b c d');
    site.kill(site.machine('b'));
    await site.run(lostAfterMs - 10_000);
    site.kill(site.machine('d'));
    await site.run();
    expect(site.history).toEqual([]);
    site.start(site.machine('d'));
    await site.run();
    expect(site.history).toEqual(['a c', 'a c d']);
  });
});

describe.each([
  { name: 'a second node', nodes: 'a', begin: (site: SimulatedSite) => site.join('b'), history: ['a b'] },
  { name: 'a third node', nodes: 'a b', begin: (site: SimulatedSite) => site.join('c'), history: ['a b c'] },
  {
    name: 'a drain of one of three',
    nodes: 'a b c',
    begin: (site: SimulatedSite) => drain(site, 'a'),
    history: ['b c'],
  },
  {
    name: 'a drain',
    nodes: 'a b c d',
    begin: (site: SimulatedSite) => drain(site, 'a'),
    history: ['a b c d', 'b c d'],
  },
  {
    name: 'a drain of one of two',
    nodes: 'a b',
    begin: (site: SimulatedSite) => drain(site, 'a'),
    history: ['b'],
  },
  { name: 'a wiped voter', nodes: 'a b c', begin: (site: SimulatedSite) => wipe(site, 'b'), history: ['a c', 'a b c'] },
])('$name', ({ nodes, begin, history }) => {
  test(`leads to the voters ${history.join(', then ')}`, async () => {
    const site = await settledSite(nodes);
    begin(site);
    await site.run();
    expect(site.history).toEqual(history);
  });

  test.each(['the acting node', 'all nodes'])('ends the same after a kill of %s at any step', async (victims) => {
    for (let killAt = 0, moments = 1; killAt < moments; killAt++) {
      const site = await settledSite(nodes);
      let seen = 0;
      site.onMoment = ({ machine }) => {
        if (seen++ !== killAt) return;
        for (const victim of victims === 'all nodes' ? site.etcd.machines : [machine]) site.kill(victim, 12_000);
      };
      begin(site);
      await site.run(80_000);
      const working = site.etcd.voters.filter(({ id }) => site.etcd.works(id));
      expect([site.voters, site.etcd.members], `moment ${killAt}`).toEqual([history.at(-1), working]);
      moments = seen;
    }
  });
});

test.each(['commit', 'remove'])('a coordinator that pauses before its %s removes no second voter', async (paused) => {
  const site = await settledSite('a b c d');
  let isPausing = true;
  site.onMoment = ({ action, isDone }) =>
    isPausing && action === paused && !isDone && site.voters === 'a b c d' ? 200_000 : 0;
  drain(site, 'b');
  await site.run();
  expect(site.voters).toBe('a b c d');
  // The operator has second thoughts, and a coordinator that is not paused acts on them.
  isPausing = false;
  site.machine('b').isLeaving = false;
  drain(site, 'c');
  site.kill(site.machine('d'), 1);
  await site.run(300_000);
  expect(site.voters).toBe('a b d');
  expect(site.history.filter((voters) => voters.split(' ').length < 3)).toEqual([]);
});

test('a learner that dies while its promotion is recorded is not promoted', async () => {
  const site = await settledSite('a');
  site.onMoment = ({ action, isDone }) => {
    if (action === 'commit' && isDone && site.machine('b').member !== undefined) site.kill(site.machine('b'));
  };
  site.join('b');
  await site.run();
  expect(site.etcd.members.map(({ name }) => name)).toEqual(['a']);
});

test('a learner that never starts makes way for the next one', async () => {
  const site = await settledSite('a');
  site.join('b', { isBlocked: true });
  for (const name of ['c', 'd']) site.join(name);
  // Each coordinator finds out by itself that the node is useless.
  await site.run(5 * stuckLearnerMs);
  expect(site.voters).toBe('a c d');
});

test('members defragment one at a time, never as the leader, and only while all work', async () => {
  const site = await settledSite('a b c');
  const large = () => site.etcd.machines.filter(({ member }) => member?.fileBytes === quotaBytes / 4);
  for (const { member } of site.etcd.machines) Object.assign(member ?? {}, { fileBytes: quotaBytes / 4 });
  // The voter dies after the first decision.
  site.onMoment = ({ isDone }) => void (isDone && site.kill(site.machine('c')));
  await site.run();
  expect(large()).toHaveLength(3);
  site.onMoment = () => undefined;
  site.start(site.machine('c'));
  await site.run(400_000);
  expect([large(), site.etcd.defragmentedLeaders]).toEqual([[], 0]);
});

test.each(seedsToRun(1, sized({ sample: 10, full: 2_000 })))(
  'the members settle after the random life of seed %i',
  runSeed,
);

test('a suspected leader hands over, and is replaced only when a majority agrees against it', async () => {
  const site = await settledSite('a b c');
  const { leader } = site.etcd;
  site.etcd.damage.set(leader, 'suspected');
  await site.run(2 * lostAfterMs);
  expect(site.etcd.leader).not.toBe(leader);
  expect(site.history).toEqual([]);
  site.etcd.damage.set(leader, 'outvoted');
  await site.run();
  expect(site.history).toEqual(['b c', 'a b c']);
});

test('no new member copies damage that nobody has noticed', async () => {
  const site = await settledSite('a b c');
  site.etcd.damage.set(site.etcd.leader, 'unnoticed');
  site.machine('c').member = undefined;
  await site.run();
  expect(site.history).toEqual(['a b']);
});

test('a member with a damaged list of members is replaced, and not the one that it is wrong about', async () => {
  const site = await settledSite('a b c');
  site.etcd.wrongList = { of: site.etcd.leader, about: site.machine('b').member?.id ?? '' };
  await site.run();
  expect(site.history).toEqual(['b c', 'a b c']);
});
