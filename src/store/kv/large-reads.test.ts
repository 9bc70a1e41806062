import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { SimTime } from '../../../test/support/sim-clock.ts';
import { utf8 } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { seededRandom } from '../../base/random.ts';
import { runForTeam } from '../../base/teams/current-team.ts';
import { GroupedReads } from './grouped-reads.ts';
import { type Kv, withCommit } from './kv.ts';
import { withQueuedReads } from './large-reads.ts';
import { MemoryKv } from './memory/memory-kv.ts';

const page = { from: utf8('a'), limit: 1_001 };

function slowDatabase(readMs: number) {
  const time = new SimTime();
  const clock = time.clock();
  const inner = new MemoryKv({ random: seededRandom(1) });
  const startsMs: number[] = [];
  const range: Kv['range'] = async (query, options) => {
    startsMs.push(time.nowMs);
    await clock.sleep(readMs, options);
    return inner.range(query);
  };
  const kv = withQueuedReads({ ...withCommit(inner, inner.commit.bind(inner)), range }, clock);
  const crowd = (count: number, options = {}) =>
    Array.from({ length: count }, () => runForTeam('crowd', () => kv.range(page, options)));
  /** Returns the time at which each read ended, or its error. */
  const finish = (reads: Promise<unknown>[]) =>
    time.run(
      Promise.all(
        reads.map((read) =>
          read.then(
            () => time.nowMs,
            ({ code }) => code,
          ),
        ),
      ),
      60_000,
      'the reads',
    );
  return { kv, startsMs, crowd, finish };
}

test('four pages run at a time; small reads, other teams and jobs pass them', async () => {
  const { kv, crowd, finish } = slowDatabase(10);
  const reads = [
    ...crowd(100),
    kv.range({ ...page, limit: 1 }),
    runForTeam('other', () => kv.range(page)),
    kv.range(page),
  ];
  expect((await finish(reads)).slice(-4)).toEqual([250, 10, 10, 10]);
});

test('a slow database gets one page at a time, and reads without a permit are refused', async () => {
  const { crowd, finish } = slowDatabase(8_000);
  expect((await finish(crowd(7))).slice(3)).toEqual([8_000, 16_000, 24_000, 'busy']);
});

test('an aborted read leaves the queue, but keeps a permit that it has', async () => {
  const { startsMs, crowd, finish } = slowDatabase(10);
  const abort = new AbortController();
  const reads = [...crowd(50, abort), ...crowd(1)];
  abort.abort();
  expect(new Set(await finish(reads))).toEqual(new Set(['request.aborted', 20]));
  expect(startsMs).toEqual([0, 0, 0, 0, 10]);
});

test('small reads use eight calls at a time, and aborted ones are not sent', async () => {
  const answer = Promise.withResolvers<void>();
  const sent: number[] = [];
  const grouped = new GroupedReads(2, (queries: readonly number[]) => {
    sent.push(...queries);
    return answer.promise.then(() => queries);
  });
  const numbers = Array.from({ length: 40 }, (_, at) => at);
  const reads = numbers.map((number) => grouped.read(number, {}));
  await expect(grouped.read(-1, { signal: AbortSignal.abort() })).rejects.toMatchObject({ code: 'request.aborted' });
  await nextIteration();
  expect(sent).toHaveLength(16);
  answer.resolve();
  expect([await Promise.all(reads), sent]).toEqual([numbers, numbers]);
});

test('a read of a group fails for its size only if it is too large by itself', async () => {
  const grouped = new GroupedReads(10, async (sizes: readonly number[]) => {
    if (sizes.reduce((sum, size) => sum + size) > 10) throw new CopysetError('request.too_large', 'too large');
    return sizes;
  });
  const reads = [1, 8, 11, 7, 6].map((size) => grouped.read(size, {}).catch(() => 'refused'));
  expect(await Promise.all(reads)).toEqual([1, 8, 'refused', 7, 6]);
});

test('a team that has filled its queue of small reads neither excludes nor delays another', async () => {
  const sent: string[] = [];
  const grouped = new GroupedReads(100, async (teams: readonly string[]) => {
    sent.push(...teams);
    return teams;
  });
  const read = (team: string) => runForTeam(team, () => grouped.read(team, {}).catch(({ code }) => code));
  const answers = await Promise.all([...Array<string>(10_001).fill('crowd'), 'other'].map(read));
  expect([answers.slice(-2), sent.indexOf('other')]).toEqual([['busy', 'other'], 1]);
});
