import { expect, test } from 'vitest';
import { currentNames, releasedNames } from './stable-names.ts';

test('every stable command, option, JSON field and code of a release still exists (see docs/stability.md)', () => {
  const current = new Set(currentNames().map((name) => name.join(': ')));
  const released = releasedNames().map((name) => name.join(': '));
  expect(released.filter((name) => !current.has(name))).toEqual([]);
  const kinds = new Set(released.map((name) => name.split(' ')[0]));
  expect([...kinds]).toEqual(['command', 'error', 'operation', 'option', 'result', 'status']);
});
