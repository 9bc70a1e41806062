import { expect, test } from 'vitest';
import { obstacleInCounts } from './lost-nodes.ts';

test.each([
  { copies: 3, remaining: 3, down: 1, obstacle: undefined },
  { copies: 3, remaining: 6, down: 2, obstacle: undefined },
  { copies: 3, remaining: 2, down: 1, obstacle: '2 nodes are too few for 3 copies' },
  { copies: 5, remaining: 4, down: 1, obstacle: '4 nodes are too few for 5 copies' },
  { copies: 3, remaining: 3, engines: 1, down: 1, obstacle: 'more than a quarter of the nodes are down' },
  { copies: 3, remaining: 4, down: 2, obstacle: 'more than a quarter of the nodes are down' },
])('with $copies copies, $remaining nodes up and $down down, the obstacle is $obstacle', ({ obstacle, ...counts }) => {
  expect(obstacleInCounts(counts)).toBe(obstacle);
});
