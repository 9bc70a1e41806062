import { expect, test } from 'vitest';
import { endOfPartialBatch } from './link.ts';
import type { LogPosition } from './log-position.ts';

const at = (sequence: number): LogPosition => ({
  sequence,
  nonce: '0123456789abcdef',
  changes: 0,
  removals: 0,
  bytes: 0,
});

test('the end of a partial batch no longer counts once version 0.2 has followed the log', () => {
  const link = { token: '', applied: at(7), appliedOfNext: 3, endOfNext: at(8) };
  expect(endOfPartialBatch(link)).toEqual(at(8));
  expect(endOfPartialBatch({ ...link, applied: at(20) })).toBeUndefined();
  expect(endOfPartialBatch({ ...link, appliedOfNext: 0 })).toBeUndefined();
});
