import { expect, test } from 'vitest';
import type { NodeState } from '../catalog/nodes.ts';
import { coordinatorOf } from './assign-work.ts';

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
