/** The job that ends locks does not wait behind a team's work, so the team's renewals must not either. */
import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { Steps } from '../../../src/base/async/steps.ts';
import { runForTeam } from '../../../src/base/teams/current-team.ts';
import { MiB } from '../../../src/base/units.ts';
import { CommitQueue } from '../../../src/store/kv/commit-queue.ts';
import { type Kv, withCommit } from '../../../src/store/kv/kv.ts';
import { appLocks } from '../../../src/store/object/app-locks.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';

function withSlowCommits(inner: Kv) {
  const queue = new CommitQueue({
    limits: { maxQueuedCommits: 1000, maxQueuedBytes: MiB, maxBatchCommits: 1, maxBatchBytes: MiB },
    run: (commits) => Promise.all(commits.map((commit) => inner.commit(commit))),
    gather: () => nextIteration(),
  });
  const kv = withCommit(inner, (commit) => queue.submit(commit));
  return { kv, work: (): Promise<unknown> => kv.commit({}) };
}

function withSlowReads(inner: Kv) {
  let nowMs = 0;
  const steps = new Steps({ monotonicMs: () => nowMs });
  const get: Kv['get'] = async (key) => {
    if (steps.isPauseDue()) await steps.pause();
    nowMs += 1;
    return await inner.get(key);
  };
  const kv = { ...withCommit(inner, (commit) => inner.commit(commit)), get };
  return { kv, work: (): Promise<unknown> => get(Uint8Array.of(1)) };
}

test.each([
  ['commits', withSlowCommits],
  ['reads', withSlowReads],
] as const)('the renewal of a lock passes the waiting %s of its team', async (_, slowDown) => {
  const { store, context } = await startMemoryStorage({ volumes: 3 });
  await store.createBucket('bucket');
  const lock = { bucket: 'bucket', name: 'job' };
  const { token } = await store.acquireLock({ ...lock, ttlMs: 1000 }, { accessKey: 'key' });
  const { kv, work } = slowDown(context.kv);
  await runForTeam('team', async () => {
    let done = 0;
    const backlog = Array.from({ length: 200 }, () => work().then(() => done++));
    await appLocks({ ...context, kv }).renewLock({ ...lock, token });
    expect(done).toBeLessThan(100);
    await Promise.all(backlog);
  });
});
