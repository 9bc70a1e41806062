import { expect, test } from 'vitest';
import type { MemberChanges } from '../../catalog/records/member-changes.ts';
import type { ListedNode } from './coordinator.ts';
import { awaitedNodes, describeVoters, type VoterSurvey, whyVoterStays, whyWeaker } from './describe.ts';

type Situation = Partial<MemberChanges> & { readonly states?: Readonly<Record<string, Partial<ListedNode>>> };

/** Each letter is a node. A capital letter is a node with a voter, whose id is that letter too. */
function surveyOf(letters: string, { states = {}, ...changes }: Situation = {}): VoterSurvey {
  const usual = { address: '', zone: undefined, rack: undefined, isUp: true, isInMaintenance: false, isLeaving: false };
  const nodes = letters.split('').map((name) => ({ ...usual, name, peer: name, ...states[name] }));
  const voters = nodes.filter(({ name }) => name === name.toUpperCase());
  const place = { address: '', addresses: [], hosts: [] };
  return {
    changes: { count: 1, removing: [], leaving: [], ...changes },
    nodes,
    listed: voters.map(({ name }) => ({ id: name, name, clientAddress: name, peerAddress: name, isLearner: false })),
    database: {
      engine: 'etcd',
      members: voters.map(({ name, isUp }) => ({ name, ...place, state: isUp ? 'up' : 'down', counts: true })),
      needed: Math.floor(voters.length / 2) + 1,
      redundancy: voters.length > 2 ? 'quorum' : 'none',
    },
  };
}

test.each([
  ['ABCde', {}, 1],
  ['ABC', { defragmenting: 'A' }, 0],
  ['ABCDE', { removing: ['A'] }, 1],
  ['ABCD', { removing: ['A'] }, 1],
  ['AB', { removing: ['A'] }, 0],
])('the nodes %s with %j can spare %i voters', (letters, situation, spare) => {
  const { members, needed } = describeVoters(surveyOf(letters, situation));
  expect(members.filter(({ state, counts }) => state === 'up' && counts).length - needed).toBe(spare);
});

test.each([
  [{ B: { isUp: false } }, 'that on node B does not work'],
  [{ B: { isInMaintenance: true } }, 'copyset node maintenance off B'],
  [{ d: { isUp: false } }, 'no node is ready'],
])('a voter cannot move with %j', (states, reason) => {
  expect(whyVoterStays('A', surveyOf('ABCd', { states }))).toContain(reason);
});

test('a voter can move to a ready node, or go without a successor if the site shrinks', () => {
  for (const letters of ['Ab', 'ABCd', 'ABCDE']) expect(whyVoterStays('A', surveyOf(letters))).toBeUndefined();
});

test('only a drain that leaves fewer than three voters is a weakening', () => {
  expect(['AB', 'ABC', 'ABCd'].filter((letters) => whyWeaker('A', surveyOf(letters)))).toEqual(['AB', 'ABC']);
});

test('a site that cannot grow asks the nodes without a voter, and gives their reason', () => {
  expect(['Ab', 'Abc', 'ABc', 'ABCd'].map((letters) => awaitedNodes(surveyOf(letters)).length)).toEqual([1, 2, 1, 0]);
  const { managed } = describeVoters({ ...surveyOf('ABc'), failures: [{ node: 'c', reason: 'no space left' }] });
  expect(managed?.change).toContain('node c has failed: no space left');
});
