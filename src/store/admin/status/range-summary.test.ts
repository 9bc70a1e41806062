import { expect, test } from 'vitest';
import { putRecords } from '../../../../test/support/many-records.ts';
import { countingReads } from '../../../../test/support/read-counter.ts';
import { utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { seededRandom } from '../../../base/random.ts';
import { deleteRange } from '../../catalog/stored.ts';
import { MemoryKv } from '../../kv/memory/memory-kv.ts';
import { RangeSummary } from './range-summary.ts';

test('a long range is summed up in the background, and a short one at once', async () => {
  const { kv, costOf } = countingReads(new MemoryKv({ random: seededRandom(1) }));
  const range = { from: utf8('a'), to: utf8('b') };
  let nowMs = 0;
  const clock = { ...systemClock, monotonicMs: () => nowMs };
  const summary = new RangeSummary({ kv, clock }, { range, empty: () => 0, add: (sum) => sum + 1 });
  const puts = Array.from({ length: 2_000 }, (_, at) => ({ key: utf8(`a${at}`), value: utf8('') }));
  await putRecords(kv, puts);
  expect(await summary.read({})).toEqual({ sum: 500, isAll: false });
  await expect.poll(() => summary.read({}), { timeout: 20_000 }).toEqual({ sum: 2_000, isAll: true });
  expect(await costOf(() => summary.read({}))).toMatchObject({ calls: 1, entries: 500 });
  nowMs = 900_000;
  expect(await summary.read({})).toEqual({ sum: 2_000, isAll: true, ageMs: nowMs });
  await deleteRange(kv, range, [], {});
  expect(await summary.read({})).toEqual({ sum: 0, isAll: true });
});
