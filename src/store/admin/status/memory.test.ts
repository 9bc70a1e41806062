import { expect, test } from 'vitest';
import { GiB, MiB } from '../../../base/units.ts';
import { memoryIssues } from './memory.ts';

test.each([
  [4096, 3072, 'lower memory-bytes to 2048MiB.'],
  [4096, 2048, undefined],
  [1024, 512, 'spread the data over more nodes.'],
])('the advice for %i MiB of memory and a budget of %i MiB leaves room for repair', (available, budget, advice) => {
  const memory = { availableBytes: available * MiB, budgetBytes: budget * MiB, indexBytes: GiB / 4, etcdBytes: 0 };
  expect(memoryIssues([memory])[0]?.message.split(', or ').at(-1)).toBe(advice);
});
