import { describe, expect, test } from 'vitest';
import { utf8 } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { runForTeam } from '../../base/teams/current-team.ts';
import { CommitQueue, type CommitQueueLimits } from './commit-queue.ts';
import type { Commit, CommitResult } from './kv.ts';

const limits = { maxQueuedCommits: 10, maxQueuedBytes: 1000, maxBatchCommits: 4, maxBatchBytes: 100 };
const commit = (bytes: number): Commit => ({ put: [{ key: utf8('k'), value: new Uint8Array(bytes - 1) }] });

/** A queue with a running commit of 10 bytes, which completes when the test resolves `gate`. */
async function busyQueue(some: Partial<CommitQueueLimits> = {}) {
  const batches: number[] = [];
  const gate = Promise.withResolvers<void>();
  const run = async (commits: readonly Commit[]): Promise<readonly CommitResult[]> => {
    const before = batches.reduce((sum, size) => sum + size, 0);
    batches.push(commits.length);
    await (batches.length === 1 ? gate.promise : undefined);
    return commits.map((_, at) => ({ committed: true, revision: before + at + 1 }));
  };
  const queue = new CommitQueue({ limits: { ...limits, ...some }, run });
  const first = queue.submit(commit(10));
  await new Promise(setImmediate);
  return { queue, batches, first, gate };
}

describe('the queue of commits', () => {
  test('commits that arrive during a batch form the next batches, in order, up to the maximum count', async () => {
    const { queue, batches, first, gate } = await busyQueue();
    const results = [first, ...Array.from({ length: 7 }, () => queue.submit(commit(10)))];
    gate.resolve();
    const revisions = (await Promise.all(results)).map((result) => result.committed && result.revision);
    expect(revisions).toEqual([1, 2, 3, 4, 5, 6, 7, 8]);
    expect(batches).toEqual([1, 4, 3]);
    await queue.idle();
  });

  test('limits the bytes of a batch, but accepts a single larger commit', async () => {
    const { queue, batches, gate } = await busyQueue();
    const results = [60, 40, 1, 500, 5].map((bytes) => queue.submit(commit(bytes)));
    gate.resolve();
    await Promise.all(results);
    expect(batches).toEqual([1, 2, 1, 1, 1]);
  });

  test.each([
    ['bytes', { maxQueuedBytes: 300 }, 3],
    ['commits', { maxQueuedCommits: 3 }, 3],
  ])('rejects commits with `busy` while it holds the maximum number of %s', async (_, bound, fitting) => {
    const { queue, gate } = await busyQueue(bound);
    const waiting = Array.from({ length: fitting }, () => queue.submit(commit(100)));
    await expect(queue.submit(commit(1))).rejects.toMatchObject({ code: 'busy' });
    gate.resolve();
    await Promise.all(waiting);
    expect(await queue.submit(commit(100))).toMatchObject({ committed: true });
  });

  test.each([1, 100])(
    'a team that fills the queue with commits of %i bytes does not hold up another',
    async (bytes) => {
      const { queue, gate } = await busyQueue();
      const crowd = Array.from({ length: 30 }, () => runForTeam('crowd', () => queue.submit(commit(bytes))));
      const quiet = runForTeam('quiet', () => queue.submit(commit(1)));
      gate.resolve();
      await Promise.allSettled([...crowd, quiet]);
      expect(await quiet).toEqual({ committed: true, revision: 3 });
    },
  );

  test('drops a commit that is aborted while it waits', async () => {
    const { queue, batches, first, gate } = await busyQueue();
    const abort = new AbortController();
    const waiting = queue.submit(commit(1), { signal: abort.signal });
    const last = queue.submit(commit(1));
    abort.abort();
    await expect(waiting).rejects.toMatchObject({ code: 'request.aborted' });
    gate.resolve();
    expect(await Promise.all([first, last])).toHaveLength(2);
    expect(batches).toEqual([1, 1]);
  });

  test('a failed batch rejects all its commits and does not affect the next batch', async () => {
    const { queue, first, gate } = await busyQueue();
    const second = queue.submit(commit(1));
    gate.reject(new CopysetError('disk.full', 'no space'));
    await expect(first).rejects.toMatchObject({ code: 'disk.full' });
    expect(await second).toMatchObject({ committed: true });
  });
});
