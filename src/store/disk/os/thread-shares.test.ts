import { expect, test } from 'vitest';
import { ThreadShares } from './thread-shares.ts';

test('forty hung disks leave threads for a healthy one, and their calls go on later', async () => {
  const threads = new ThreadShares();
  const thawed = Promise.withResolvers<void>();
  let started = 0;
  const hang = () => {
    started += 1;
    return thawed.promise;
  };
  const hung = Array.from({ length: 400 }, (_, at) => threads.run(`disk${at % 40}`, hang));
  const aborted = threads.run('disk0', hang, { signal: AbortSignal.abort() });
  await expect(aborted).rejects.toMatchObject({ code: 'request.aborted' });
  expect(await Promise.all([1, 2, 3].map((number) => threads.run('healthy', async () => number)))).toEqual([1, 2, 3]);
  expect(started).toBe(40 + 64);
  thawed.resolve();
  await Promise.all(hung);
  expect(started).toBe(400);
});
