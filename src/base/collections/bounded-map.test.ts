import { expect, test } from 'vitest';
import { BoundedMap } from './bounded-map.ts';

const fullMap = () => new BoundedMap<string, number>(2).set('a', 1).set('b', 2);

test('a new key evicts the oldest entry, even if that entry was just read', () => {
  const map = fullMap();
  expect(map.get('a')).toBe(1);
  expect([...map.set('c', 3).keys()]).toEqual(['b', 'c']);
});

test('setting a key again evicts nothing, and makes its entry the newest', () => {
  const map = fullMap().set('a', 3);
  expect([...map.values()]).toEqual([2, 3]);
  expect([...map.set('c', 4).keys()]).toEqual(['a', 'c']);
});

test('inserting a missing key evicts too', () => {
  const map = fullMap();
  expect([map.getOrInsertComputed('b', () => 9), map.getOrInsertComputed('c', () => 3)]).toEqual([2, 3]);
  expect(map.getOrInsert('d', 4)).toBe(4);
  expect([...map.keys()]).toEqual(['c', 'd']);
});
