import { expect, test } from 'vitest';
import { parseInput } from './input.ts';

test.each([
  ['setQuota', { bucket: 'runs', bytes: 2 ** 60 }, 'The value of bytes is too large'],
  ['setQuota', { bucket: 'runs', bytes: -1 }, 'The value of bytes must be at least 0'],
  ['setQuota', { bucket: 'a/b' }, 'The value of bucket must be the name of a bucket'],
  ['setKey', { accessKeyId: 'A', maxRequests: 2e6 }, 'The value of maxRequests must be at most 1,000,000'],
  [
    'setHubNamespaces',
    { bucket: 'hub', local: Array(1001).fill('a') },
    'The value of local is too long; the limit is 1,000',
  ],
] as const)('a wrong value for %s is refused in words (%#)', (name, input, message) => {
  expect(() => parseInput(name, Buffer.from(JSON.stringify(input)))).toThrow(expect.objectContaining({ message }));
});
