import { expect, test } from 'vitest';
import { CopysetError } from '../../base/errors.ts';
import { nameBlock } from '../../contracts/storage/block-name.ts';
import { RunningFetches } from './running-fetches.ts';

test('callers who describe a block wrongly fail nobody else, and the others still share one fetch', async () => {
  const name = nameBlock([]);
  const asked: (number | undefined)[] = [];
  const fetches = new RunningFetches(async ({ bytes }) => {
    asked.push(bytes);
    if (bytes !== 0) throw new CopysetError('block.unavailable', 'no version has such a block');
  });
  const results = await Promise.allSettled([1, 2, 3, 0, 0].map((bytes) => fetches.join({ name, bytes })));
  expect(results.map(({ status }) => status)).toEqual(['rejected', 'rejected', 'rejected', 'fulfilled', 'fulfilled']);
  expect(asked).toEqual([1, 2, 3, 0]);
});
