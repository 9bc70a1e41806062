import { expect, test } from 'vitest';
import { findUnexplainedExit } from './exits.ts';

const [full, damaged] = ['{"error":{"code":"disk.full"}}', '{"error":{"code":"catalog.damaged"}}'];

function judge(codes: readonly (number | null)[], log: string, { name = 'east-1', atMs = 15_000 } = {}) {
  const exits = codes.map((code) => ({ server: 'copyset', code, atMs }));
  return findUnexplainedExit({ name, exits }, log, [{ host: 'east-1', fromMs: 10_000, toMs: 20_000 }]);
}

test('a server may end only for lack of space, while its own system disk is full', () => {
  expect(judge([3], full)).toBeUndefined();
  expect(judge([3], full, { name: 'east-2' })).toBe(full);
  expect(judge([3], full, { atMs: 9_000 })).toBe(full);
  expect(judge([3], full, { atMs: 26_000 })).toBe(full);
  expect(judge([3, 3], `${full}\n${damaged}`)).toBe(damaged);
  expect(judge([3, 2], full)).toBe('no message');
  expect(judge([null], full)).toBe('a signal');
});
