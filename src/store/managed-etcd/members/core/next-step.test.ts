/** The cases that test/simulation/members does not reach: maintenance, blocked removals, and the sizes of files. */
import { expect, test } from 'vitest';
import { GiB } from '../../../../base/units.ts';
import type { Facts, MemberFacts, NodeFacts } from './facts.ts';
import { nextStep } from './next-step.ts';

type States = Readonly<Record<string, Partial<NodeFacts & MemberFacts>>>;

const never = Number.POSITIVE_INFINITY;
const lost = { isUp: false, state: 'down', stalledMs: 1_000 } as const;

/** Each letter is a node. A capital letter is a node with a member, whose id is that letter too. */
function stepFor(letters: string, states: States, others: Partial<Facts> = {}): string | undefined {
  const flags = { isUp: true, isInMaintenance: false, isLeaving: false, isLearner: false, isLeader: false };
  const numbers = { sinceFailureMs: never, sinceDefragmentMs: never, stalledMs: 0, fileBytes: 0, usedBytes: 0 };
  const usual = {
    ...flags,
    ...numbers,
    isDamaged: false,
    address: '',
    zone: undefined,
    rack: undefined,
    state: 'up',
  } as const;
  const nodes = letters.split('').map((name) => ({ ...usual, name, id: name, peer: name, ...states[name] }));
  const members = nodes.filter(({ name }) => name === name.toUpperCase()).map((node) => ({ ...node, node }));
  const site = {
    removing: [],
    defragmenting: undefined,
    quotaBytes: 8 * GiB,
    lostAfterMs: 1_000,
  };
  const step = nextStep({ nodes, members, ...site, ...others });
  return step && `${step.kind} ${step.kind === 'add' ? step.node.name : step.member.name}`;
}

test('a lost voter is replaced, unless it is in maintenance', () => {
  expect(stepFor('ABCd', { A: lost })).toBe('remove A');
  expect(stepFor('ABCd', { A: { ...lost, isInMaintenance: true } })).toBeUndefined();
});

test('no voter is removed or defragmented by choice while another one is in maintenance', () => {
  for (const [letters, state] of [
    ['ABCDE', { isLeaving: true }],
    ['ABC', { fileBytes: GiB }],
  ] as const) {
    expect(stepFor(letters, { A: state })).toMatch(/ A$/);
    expect(stepFor(letters, { A: state, B: { isInMaintenance: true } })).toBeUndefined();
  }
});

test('a recorded removal waits while it would cost the quorum, until the dead voter is given up', () => {
  const leaving = { C: { isLeaving: true } };
  expect(stepFor('ABC', { ...leaving, A: { ...lost, stalledMs: 0 } }, { removing: ['C'] })).toBeUndefined();
  expect(stepFor('ABC', { ...leaving, A: lost }, { removing: ['C'] })).toBe('remove A');
});

test('a learner is promoted only when it has caught up', () => {
  expect(stepFor('ABc', { B: { isLearner: true, state: 'down' } })).toBeUndefined();
  expect(stepFor('ABc', { B: { isLearner: true } })).toBe('promote B');
});

test.each([true, false])('a member has more time to catch up with a large catalog; learner: %s', (isLearner) => {
  const stepAfter = (minutes: number, fileBytes: number) =>
    stepFor('ABC', { A: { fileBytes }, C: { isLearner, state: 'down', stalledMs: minutes * 60_000 } });
  expect([stepAfter(15, 0), stepAfter(15, 4 * GiB), stepAfter(60, 4 * GiB)]).toEqual([
    'remove C',
    undefined,
    'remove C',
  ]);
});

test('a learner that may have copied a damaged voter gets no vote', () => {
  expect(stepFor('ABC', { A: { isDamaged: true, state: 'down' }, C: { isLearner: true } })).toBe('remove C');
});

test('a sole voter pauses the site for a long defragmentation only near its quota', () => {
  expect(stepFor('A', { A: { fileBytes: 4 * GiB, usedBytes: GiB } })).toBeUndefined();
  expect(stepFor('A', { A: { fileBytes: 7.5 * GiB, usedBytes: 6 * GiB } })).toBe('defragment A');
  expect(stepFor('A', { A: { fileBytes: 7.5 * GiB, usedBytes: 7.4 * GiB } })).toBeUndefined();
});

test('a voter on a full disk is replaced only if another node can take it', () => {
  const full = { ...lost, isUp: true, lacksSpace: true };
  expect(stepFor('ABC', { A: full })).toBeUndefined();
  expect(stepFor('ABCd', { A: full })).toBe('remove A');
});
