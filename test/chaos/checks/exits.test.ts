import { expect, test } from 'vitest';
import { findUnexplainedExit } from './exits.ts';

test('a server may end only with an error that a fault explains', () => {
  const [full, timeout] = ['{"error":{"code":"disk.full"}}', '{"error":{"code":"timeout"}}'];
  const counts = { 'fault: full disk': { tried: 1, effective: 1 } };
  expect(findUnexplainedExit([3], full, counts)).toBeUndefined();
  expect(findUnexplainedExit([3], full, {})).toBe(full);
  expect(findUnexplainedExit([3, 3], `${full}\n${timeout}`, counts)).toBe(timeout);
  expect(findUnexplainedExit([3, 2], full, counts)).toBe('no message');
  expect(findUnexplainedExit([null], full, counts)).toBe('a signal');
});
