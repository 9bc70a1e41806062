import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { root } from '../process.ts';
import { findTestFiles, hasLabel, isInShard, runs, selectFiles } from './selection.ts';

const files = findTestFiles();

test.each([
  ['a.test.ts', ['quick', 'ci', 'all']],
  ['folder.ci.d/a.test.ts', ['quick', 'ci', 'all']],
  ['a.sampled.test.ts', ['quick', 'ci', 'all', 'long']],
  ['a.ci.test.ts', ['ci', 'all']],
  ['a.nightly.test.ts', ['all']],
  ['a.sampled.alone.nightly.test.ts', ['all', 'long']],
  ['a.release.nightly.test.ts', ['all', 'release']],
])('%s runs in %j', (path, expected) => {
  expect(Object.entries(runs).flatMap(([name, includes]) => (includes(path) ? name : []))).toEqual(expected);
});

test.each(['a.long.test.ts', 'a.ci.nightly.test.ts', 'a.alone.test.ts', 'a.virtual.test.ts'])(
  'the name %s is refused',
  (path) => {
    expect(() => selectFiles([path], 'all', [])).toThrow('does not say when it runs');
  },
);

test('every filter must match a file of the run', () => {
  const some = ['one/a.test.ts', 'one/b.ci.test.ts', 'two/c.test.ts'];
  expect(selectFiles(some, 'quick', ['one'])).toEqual(['one/a.test.ts']);
  expect(() => selectFiles(some, 'quick', ['two', 'one/b'])).toThrow('Try: npm run test:all -- one/b');
  expect(() => selectFiles(some, 'all', ['two', 'three'])).toThrow('No test file has "three"');
});

test('each file is in exactly one shard, and the shards have similar sizes', () => {
  const shards = [1, 2, 3, 4].map((number) => files.filter((path) => isInShard(path, { number, count: 4 })));
  expect(shards.flat().toSorted()).toEqual(files);
  for (const shard of shards) expect(shard.length).toBeGreaterThan(files.length / 5);
});

test('exactly the files whose size varies are named `sampled`', () => {
  const varying = files.filter((path) => /^import \{ sized \}/m.test(readFileSync(root + path, 'utf8')));
  expect(varying).toEqual(files.filter((path) => hasLabel(path, 'sampled')));
});
