import { expect, test } from 'vitest';
import type { NodeState } from '../catalog/nodes.ts';
import { coordinatorOf, reportsSite } from './assign-work.ts';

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
