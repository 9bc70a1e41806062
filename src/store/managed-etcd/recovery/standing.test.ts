import { expect, test } from 'vitest';
import { reactTo } from './standing.ts';

const nodes = {
  unaware: { cluster: 'c1', replaced: [] },
  stopped: { cluster: 'c1', replaced: ['c1'], attempt: 1 },
  fenced: { cluster: 'c1', replaced: ['c1'] },
  recovered: { cluster: 'c2', replaced: ['c1'], participants: ['a', 'b'] },
  recoveredAlone: { cluster: 'c2', replaced: ['c1'], participants: ['b'] },
  stoppedAgain: { cluster: 'c2', replaced: ['c1', 'c2'], attempt: 1 },
};

test.each([
  ['unaware', 'unaware', 'continue'],
  ['unaware', 'stopped', 'fence'],
  ['unaware', 'fenced', 'fence'],
  ['unaware', 'recovered', 'fence'],
  ['stopped', 'stopped', 'continue'],
  ['stopped', 'recovered', 'follow'],
  ['stopped', 'recoveredAlone', 'fence'],
  ['stopped', 'stoppedAgain', 'continue'],
  ['fenced', 'recovered', 'continue'],
  ['recovered', 'unaware', 'continue'],
  ['recovered', 'fenced', 'continue'],
] as const)('a node that is %s and hears of one that is %s must %s', (own, other, reaction) => {
  expect(reactTo(nodes[own], nodes[other], 'a')).toBe(reaction);
});
