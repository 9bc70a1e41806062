import { expect, test } from 'vitest';
import { findTestFiles, isInShard, parseTestFile, runs, selectFiles } from './selection.ts';

/** The parts are joined here, because Vitest would take a whole tag for one of this file. */
const tag = (name: string) => ['/**\n *', '@module-tag', `${name}\n */\n`].join(' ');
const importOfSized = "import { sized } from '../support/size.ts';\n";

test.each([
  ['a.test.ts', 'quick', ['quick', 'ci', 'all'], ''],
  ['folder.virtual.ci.d/a.test.ts', 'quick', ['quick', 'ci', 'all'], ''],
  ['a.test.ts', 'quick', ['quick', 'ci', 'all', 'long'], importOfSized],
  ['a.ci.test.ts', 'system', ['ci', 'all'], ''],
  ['a.nightly.test.ts', 'system', ['all'], ''],
  ['a.virtual.ci.test.ts', 'virtual', ['ci', 'all'], ''],
  ['a.virtual.nightly.test.ts', 'virtual', ['all'], ''],
  ['a.nightly.test.ts', 'alone', ['all', 'long'], tag('alone') + importOfSized],
  ['a.nightly.test.ts', 'system', ['all', 'release'], tag('release')],
])('%s is in the project %s and runs in %j', (path, project, expected, text) => {
  const file = parseTestFile(path, text);
  expect(file.project).toBe(project);
  expect(Object.entries(runs).flatMap(([name, includes]) => (includes(file) ? name : []))).toEqual(expected);
});

test.each(['a.long.test.ts', 'a.ci.nightly.test.ts', 'a.alone.nightly.test.ts', 'a.virtual.test.ts'])(
  'the name %s is refused',
  (path) => {
    expect(() => parseTestFile(path, '')).toThrow('does not say when it runs');
  },
);

test('an unknown tag is refused', () => {
  expect(() => parseTestFile('a.ci.test.ts', tag('alone') + tag('slow'))).toThrow('the unknown tag "slow"');
});

test.each(['a.test.ts', 'a.virtual.ci.test.ts'])('%s cannot have a tag', (path) => {
  expect(() => parseTestFile(path, tag('alone'))).toThrow('no system test on real time');
});

test('every filter must match a file of the run', () => {
  const some = ['one/a.test.ts', 'one/b.ci.test.ts', 'two/c.test.ts'].map((path) => parseTestFile(path, ''));
  expect(selectFiles(some, 'quick', ['one'])).toEqual(['one/a.test.ts']);
  expect(() => selectFiles(some, 'quick', ['two', 'one/b'])).toThrow('Try: npm run test:all -- one/b');
  expect(() => selectFiles(some, 'all', ['two', 'three'])).toThrow('No test file has "three"');
});

test('each file is in exactly one shard, and the shards have similar sizes', () => {
  const files = findTestFiles().map(({ path }) => path);
  const shards = [1, 2, 3, 4].map((number) => files.filter((path) => isInShard(path, { number, count: 4 })));
  expect(shards.flat().toSorted()).toEqual(files);
  for (const shard of shards) expect(shard.length).toBeGreaterThan(files.length / 5);
});
