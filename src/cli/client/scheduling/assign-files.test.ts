import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { seededRandom, shuffled } from '../../../base/random.ts';
import { assignFiles, type File, type PreviousShard, type Worker } from './assign-files.ts';

const nodes = ['n0', 'n1', 'n2', 'n3', 'n4', 'n5'];
const zoneOf = (node: string) => `z${nodes.indexOf(node) % 3}`;
const sum = (numbers: readonly number[]) => numbers.reduce((total, each) => total + each, 0);
const bytesOf = (files: PreviousShard['files']) => sum(files.map(({ bytes }) => bytes));

function fileOn(key: string, bytes: number, holders: readonly string[]): File {
  const held = (names: readonly string[]) => Object.fromEntries(names.map((name) => [name, bytes]));
  return { key, bytes, nodes: held(holders), zones: held(holders.map(zoneOf)) };
}

/** Each file is on two of the first `holders` nodes. */
function randomFiles(seed: number, count: number, maxBytes: number, holders = nodes.length): File[] {
  const random = seededRandom(seed);
  return Array.from({ length: count }, (_, at) =>
    fileOn(`f${at}`, 1 + random.integer(maxBytes), shuffled(random, nodes.slice(0, holders)).slice(0, 2)),
  );
}

function plan(files: readonly File[], workers: readonly Worker[], previous?: readonly PreviousShard[]) {
  const assigned = assignFiles(files, workers, previous);
  const keysOf = (list: readonly File[]) => list.map(({ key }) => key).toSorted();
  expect(keysOf(assigned.flat()).join()).toBe(keysOf(files).join());
  const bytesPerWeight = bytesOf(files) / sum(workers.map(({ weight }) => weight));
  return workers.map((worker, at) => {
    const [own = [], share] = [assigned[at], worker.weight * bytesPerWeight];
    return { ...worker, files: own, share, fill: bytesOf(own) / share };
  });
}

function movesBetween(before: readonly PreviousShard[], after: readonly PreviousShard[]) {
  const shardByKey = new Map(before.flatMap(({ name, files }) => files.map(({ key }) => [key, name])));
  return after.flatMap(({ name: to, files }) =>
    files.map(({ key, bytes }) => ({ key, bytes, from: shardByKey.get(key), to })).filter(({ from }) => from !== to),
  );
}

const anyWorkers = fc
  .array(fc.record({ weight: fc.integer({ min: 1, max: 4 }), node: fc.constantFrom(undefined, ...nodes) }), {
    minLength: 2,
    maxLength: 8,
  })
  .map((list) => list.map((each, at): Worker => ({ ...each, name: `w${at}`, zone: each.node && zoneOf(each.node) })));
/** No file is larger than a tenth of the smallest share. The files may all be on two nodes. */
const smallFiles = fc
  .tuple(fc.nat(), fc.constantFrom(1, 1000), fc.integer({ min: 2, max: 6 }))
  .map(([seed, maxBytes, holders]) => randomFiles(seed, 800, maxBytes, holders));
const anyFiles = fc
  .array(fc.tuple(fc.nat(30), fc.subarray(nodes)), { maxLength: 40, size: 'max' })
  .map((list) => list.map(([size, holders], at) => fileOn(`f${at}`, size ** 3, holders)));
const tolerance = 1.1 + 1e-9;

test('no worker exceeds its share by more than the largest file, whatever the sizes', async () => {
  await fc.assert(
    fc.property(anyFiles, anyWorkers, (files, workers) => {
      const slack = Math.max(0, ...files.map(({ bytes }) => bytes)) + files.length;
      for (const shard of plan(files, workers)) expect(bytesOf(shard.files)).toBeLessThanOrEqual(shard.share + slack);
    }),
  );
});

test('only the files of a worker that left move, whatever the sizes', async () => {
  await fc.assert(
    fc.property(anyFiles, anyWorkers, (files, workers) => {
      const before = plan(files, workers);
      expect(movesBetween(before, plan(files, workers, before))).toEqual([]);
      const moves = movesBetween(before, plan(files, workers.slice(1), before));
      expect(moves.map(({ key }) => key).toSorted()).toEqual(before[0]?.files.map(({ key }) => key).toSorted());
    }),
  );
});

test('a worker that joins gets its share, and no other file moves', async () => {
  await fc.assert(
    fc.property(smallFiles, anyWorkers, (files, workers) => {
      const before = plan(files, workers.slice(1));
      const after = plan(files, workers, before);
      expect(movesBetween(before, after).filter(({ to }) => to !== 'w0')).toEqual([]);
      expect(after[0]?.fill).toBeGreaterThanOrEqual(0.9);
      for (const { fill } of after) expect(fill).toBeLessThanOrEqual(tolerance);
    }),
    { numRuns: 40 },
  );
});

test('no worker gets over 1.1 times its share while workers, weights and files change', async () => {
  const steps = fc.array(fc.tuple(fc.option(smallFiles), anyWorkers, fc.nat(1)), { maxLength: 4 });
  await fc.assert(
    fc.property(smallFiles, steps, (first, changes) => {
      let files = first;
      let shards: ReturnType<typeof plan> = [];
      for (const [otherFiles, workers, leaving] of changes) {
        files = otherFiles ?? files;
        shards = plan(files, workers.slice(leaving), shards);
        for (const { fill } of shards) expect(fill).toBeLessThanOrEqual(tolerance);
      }
    }),
    { numRuns: 40 },
  );
});

test('a worker that joins many others gets its share, although none of them has a whole file too many', () => {
  const files = randomFiles(1, 2_000, 1);
  const workers = Array.from({ length: 101 }, (_, at) => ({ name: `w${at}`, weight: 1 }));
  const before = plan(files, workers.slice(1));
  expect(movesBetween(before, plan(files, workers, before))).toHaveLength(19);
});

test.each(['node', 'zone'] as const)(
  'nearly all files are read in a %s that holds them, also after a join',
  (level) => {
    const files = randomFiles(2, 3_000, 1000);
    const workers = [...nodes, ...nodes].map((node, at): Worker => {
      return { name: `w${at}`, weight: 1, [level]: level === 'node' ? node : zoneOf(node) };
    });
    const before = plan(files, workers.slice(1));
    for (const shards of [before, plan(files, workers, before)]) {
      const near = shards.flatMap((shard) => shard.files.map((file) => file[`${level}s`][shard[level] ?? ''] ?? 0));
      expect(sum(near) / bytesOf(files)).toBeGreaterThan(0.98);
    }
  },
);

test('empty files are spread too', () => {
  const files = ['a', 'b', 'c', 'd'].map((key) => fileOn(key, 0, []));
  const workers = ['w0', 'w1'].map((name) => ({ name, weight: 1 }));
  expect(assignFiles(files, workers).map(({ length }) => length)).toEqual([2, 2]);
});
