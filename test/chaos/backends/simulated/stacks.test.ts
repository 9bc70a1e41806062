import { expect, test } from 'vitest';
import { withoutStacks } from './stacks.ts';

test('a digest covers everything in a log except stack traces', () => {
  const { stack } = new Error('no space');
  const log = `${stack}\n${JSON.stringify({ stack, volume: 1 })}\n`;
  expect(withoutStacks(log)).toBe('Error: no space\n{"stack":"Error: no space","volume":1}\n');
});
