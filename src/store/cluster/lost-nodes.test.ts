import { expect, test } from 'vitest';
import { whyNodeIsKept } from './lost-nodes.ts';

test.each([
  { copies: 3, remaining: 3, down: 1, reason: undefined },
  { copies: 3, remaining: 6, down: 2, reason: undefined },
  { copies: 3, remaining: 2, down: 1, reason: '2 nodes are too few for 3 copies' },
  { copies: 5, remaining: 4, down: 1, reason: '4 nodes are too few for 5 copies' },
  { copies: 3, remaining: 3, engines: 1, down: 1, reason: 'more than a quarter of the nodes are down' },
  { copies: 3, remaining: 4, down: 2, reason: 'more than a quarter of the nodes are down' },
])('with $copies copies, $remaining nodes up and $down down, the reason is $reason', ({ reason, ...counts }) => {
  expect(whyNodeIsKept(counts)).toBe(reason);
});
