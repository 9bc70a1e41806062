import { expect, test } from 'vitest';
import type { NodeState } from '../catalog/nodes.ts';
import { collectorsOf, coordinatorOf, reportsSite } from './assign-work.ts';

test('a node with a wrong clock is the coordinator only if all clocks are wrong', () => {
  const wrong = { hasWrongClock: true };
  expect(coordinatorOf(siteOf([wrong, {}, {}]))?.name).toBe('node1');
  expect(coordinatorOf(siteOf([wrong, wrong]))?.name).toBe('node0');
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

test('no slice goes to a node that is down, cut off, starting, or has a wrong clock', () => {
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

/** Six nodes named 0 to 5 that serve, apart from these changes. */
function siteWith(changes: Record<number, Partial<NodeState['heartbeat']> | 'down'>): NodeState[] {
  return Array.from({ length: 6 }, (_, number) => {
    const change = changes[number];
    const heartbeat = { wallMs: 1, endpoint: 'here', ...(change !== 'down' && change) };
    return { name: `${number}`, isLive: change !== 'down', lease: { number }, heartbeat } as NodeState;
  });
}

test('a broken link counts once for both of its ends, and not at all if one of them is down', () => {
  const coordinatorWith = (changes: Parameters<typeof siteWith>[0]) => coordinatorOf(siteWith(changes))?.name;
  expect(coordinatorWith({ 1: { unreachable: ['0'] } })).toBe('2');
  expect(coordinatorWith({ 0: { unreachable: ['1'] }, 1: 'down' })).toBe('0');
  const pairs = { 0: { unreachable: ['1'] }, 1: { unreachable: ['0'] }, 2: { unreachable: ['3'] } };
  expect(coordinatorWith({ ...pairs, 4: { unreachable: ['5'] } })).toBe('0');
});

test('the coordinator and the three best connected nodes that serve report the site', () => {
  const reporters = (changes: Parameters<typeof siteWith>[0]) => {
    const nodes = siteWith(changes);
    return nodes.flatMap(({ name }) => (reportsSite(nodes, name) ? name : [])).join('');
  };
  const wrong = { hasWrongClock: true };
  expect(reporters({})).toBe('012');
  expect(reporters({ 0: 'down' })).toBe('123');
  expect(reporters({ 1: { endpoint: undefined } })).toContain('3');
  expect(reporters({ 0: { unreachable: ['2', '3', '4', '5'] }, 1: { unreachable: ['2', '3', '4', '5'] } })).toBe('234');
  expect(reporters({ 0: wrong, 1: wrong, 2: wrong })).toBe('0123');
});
