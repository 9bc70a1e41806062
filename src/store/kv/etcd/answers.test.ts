import { expect, test } from 'vitest';
import { utf8 } from '../../../base/bytes.ts';
import { withChecksum } from '../checksum.ts';
import { verifiedRecords } from './answers.ts';

const range = { key: utf8('b'), rangeEnd: utf8('e') };
const newest = 9;

function record(name: string, revision = newest) {
  return { key: utf8(name), value: withChecksum(utf8(name), utf8('value')), revision, created: 2, version: 1 };
}

test.each([
  ['another key than that of a get', { key: utf8('b') }, [record('c')]],
  ['a key before the range', range, [record('a'), record('c')]],
  ['a key after the range', range, [record('c'), record('e')]],
  ['keys out of order', range, [record('b'), record('z'), record('d')]],
  ['a repeated key', range, [record('c'), record('c')]],
  ['a future revision', range, [record('c', newest + 1)]],
])('an answer with %s is damaged, although its checksums are right', (_, read, records) => {
  expect(verifiedRecords(read, [record('b')], newest)).toHaveLength(1);
  expect(() => verifiedRecords(read, records, newest)).toThrow(expect.objectContaining({ code: 'catalog.damaged' }));
});
