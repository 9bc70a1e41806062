import { expect, test } from 'vitest';
import type { NodeState } from '../catalog/nodes.ts';
import { collectorsOf, coordinatorOf } from './assign-work.ts';

const heartbeats = { old: {}, right: { wallMs: 1 }, wrong: { wallMs: 1, hasWrongClock: true } };
type Kind = keyof typeof heartbeats;

test('in every mix of releases and clocks, exactly one node takes itself for the coordinator', () => {
  const kinds = Object.keys(heartbeats) as Kind[];
  const mixes = kinds.flatMap((a) => kinds.flatMap((b) => kinds.map((c) => [a, b, c])));
  for (const mix of mixes.filter((each) => each.includes('right'))) {
    const nodes = mix.map(
      (kind, number) => ({ name: kind, isLive: true, lease: { number }, heartbeat: heartbeats[kind] }) as NodeState,
    );
    // An earlier release chooses the lowest number, whatever that node's clock says.
    const acting = nodes.filter((node) => node === (node.name === 'old' ? nodes[0] : coordinatorOf(nodes)));
    expect(
      acting.map(({ name }) => name),
      mix.join(),
    ).toEqual([mix[0] === 'old' ? 'old' : 'right']);
  }
});

function siteOf(beats: readonly object[]): NodeState[] {
  return beats.map((beat, number) => {
    const heartbeat = { count: 1, wallMs: 1, collectsSlices: true, volumes: ['disk'], ...beat };
    return { name: `node${number}`, isLive: true, lease: { number }, heartbeat } as unknown as NodeState;
  });
}

test('the coordinator collects the first slice, and no node gets a second one while another has none', () => {
  const nodes = siteOf([{}, {}, {}, { volumes: [] }]);
  expect(collectorsOf(nodes, 1)).toEqual(['node0']);
  expect(collectorsOf(nodes, 2)).toEqual(['node0', 'node3']);
  expect(collectorsOf(nodes, 8).toSorted().join()).toBe('node0,node0,node1,node1,node2,node2,node3,node3');
});

test('no slice goes to a node that is down, cut off, of an earlier release, or has a wrong clock', () => {
  const unfit = [
    { collectsSlices: undefined },
    { hasWrongClock: true },
    { unreachable: ['node0', 'node1', 'node2', 'node3'] },
  ];
  const nodes = siteOf([{}, {}, ...unfit, {}]).map((node) => ({ ...node, isLive: node.name !== 'node5' }));
  expect(new Set(collectorsOf(nodes, 8))).toEqual(new Set(['node0', 'node1']));
});

test('slices stay where they are when other nodes leave', () => {
  const nodes = siteOf(Array(100).fill({}));
  const collectors = collectorsOf(nodes, 4);
  const remaining = nodes.filter(({ name }, at) => collectors.includes(name) || at % 2 === 0);
  expect(collectorsOf(remaining, 4)).toEqual(collectors);
});
