import fc from 'fast-check';
import { expect, it } from 'vitest';
import { range } from './math.ts';
import { antichains, minimalTransversals, quorumLoadLp, quorumSearch } from './quorums.ts';

const capacity = fc.integer({ min: 1, max: 20 });
const nodes = fc.record({
  a: fc.record({ readCapacity: capacity, writeCapacity: capacity }),
  b: fc.record({ readCapacity: capacity, writeCapacity: capacity }),
  c: fc.record({ readCapacity: capacity, writeCapacity: capacity }),
});
const half = { readFraction: { '0.5': 1 }, optimize: 'load' } as const;
const pairs = [
  ['a', 'b'],
  ['a', 'c'],
  ['b', 'c'],
] as const;

it('finds the lowest load of three nodes, compared with all mixes of quorums in steps of 5 %', () => {
  const steps = range(21).flatMap((one) => range(21 - one).map((two) => [one / 20, two / 20, (20 - one - two) / 20]));
  fc.assert(
    fc.property(nodes, (given) => {
      const usesOf = (mix: readonly number[], name: string) =>
        pairs.reduce((uses, pair, index) => uses + (pair.includes(name as never) ? (mix[index] as number) : 0), 0);
      const loadsOf = (kind: 'readCapacity' | 'writeCapacity') =>
        steps.map((mix) => Object.entries(given).map(([name, node]) => (0.5 * usesOf(mix, name)) / node[kind]));
      const loadOf = (reads: readonly number[], writes: readonly number[]) =>
        reads.reduce((most, read, node) => Math.max(most, read + (writes[node] as number)), 0);
      const writeLoads = loadsOf('writeCapacity');
      const brute = loadsOf('readCapacity').reduce(
        (least, reads) => writeLoads.reduce((lower, writes) => Math.min(lower, loadOf(reads, writes)), least),
        Number.POSITIVE_INFINITY,
      );
      const { load } = quorumLoadLp({ nodes: given, readQuorums: pairs, ...half });
      expect(load).toBeLessThanOrEqual(brute * (1 + 1e-6));
      expect(load).toBeGreaterThan(brute * 0.85);
    }),
    { numRuns: 20 },
  );
});

it('does not depend on the unit of the capacities', () => {
  const load = (unit: number) =>
    quorumLoadLp({
      nodes: Object.fromEntries(
        [4, 2, 4, 2, 4].map((size, node) => [node, { readCapacity: size * unit, writeCapacity: (size * unit) / 2 }]),
      ),
      readQuorums: range(32)
        .map((set) => range(5).filter((node) => (set >> node) & 1))
        .filter(({ length }) => length === 3)
        .map((set) => set.map(String)),
      ...half,
    }).load ?? 0;
  expect(load(1e9) * 1e9).toBeCloseTo(load(1), 6);
});

it('searches all 7,579 quorum systems of five nodes', { timeout: 60_000 }, () => {
  const five = Object.fromEntries(range(5).map((node) => [node, { readCapacity: 4 - node / 2, writeCapacity: 2 }]));
  expect(quorumSearch({ nodes: five, minResilience: 1, ...half })).toMatchObject({ candidates: 7579, feasible: 6212 });
});

it('pairs every read quorum with write quorums that meet it', () => {
  for (const reads of antichains(4)) {
    const writes = minimalTransversals(reads, 4);
    expect(reads.every((read) => writes.every((write) => (read & write) !== 0))).toBe(true);
    expect(new Set(minimalTransversals(writes, 4))).toEqual(new Set(reads));
  }
});
