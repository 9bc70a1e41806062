import { expect, test } from 'vitest';
import { withFailingCalls } from '../../../test/support/failing-calls.ts';
import { SimTime } from '../../../test/support/sim-clock.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { seededRandom } from '../../base/random.ts';
import type { Kv } from './kv.ts';
import { MemoryKv } from './memory/memory-kv.ts';
import { withRetriedReads } from './retried-reads.ts';

const calls = {
  range: (kv: Kv, call: CallOptions) => kv.range({ from: Uint8Array.of(0), limit: 1 }, call),
  confirmReads: (kv: Kv, call: CallOptions) => kv.confirmReads(0, call),
  commit: (kv: Kv, call: CallOptions) => kv.commit({}, call),
};

test.each([
  { method: 'range', code: 'not_serving', failures: 9, attempts: 10, outcome: 'done' },
  { method: 'range', code: 'kv.unreachable', failures: 99, attempts: 10, outcome: 'kv.unreachable' },
  { method: 'range', code: 'catalog.damaged', failures: 1, attempts: 1, outcome: 'catalog.damaged' },
  { method: 'confirmReads', code: 'busy', failures: 99, attempts: 3, outcome: 'busy' },
  { method: 'commit', code: 'kv.unreachable', failures: 1, attempts: 1, outcome: 'kv.unreachable' },
] as const)('$method gets $attempts attempts after $code', async ({ method, code, failures, ...expected }) => {
  const time = new SimTime();
  const failing = withFailingCalls(new MemoryKv({ random: seededRandom(1) }), (_, number) => number <= failures, code);
  const ending = calls[method](withRetriedReads(failing.kv, time.clock()), {}).then(
    () => 'done',
    (error) => error.code,
  );
  const outcome = await time.run(ending, 600_000, 'the call');
  expect({ outcome, attempts: failing.calls[method] }).toEqual(expected);
});

test('an abort ends the pause between two attempts', async () => {
  const [time, stop] = [new SimTime(), new AbortController()];
  const clock = time.clock();
  const { kv } = withFailingCalls(new MemoryKv({ random: seededRandom(1) }), () => true);
  clock.timer(20_000, () => stop.abort());
  const ending = calls.range(withRetriedReads(kv, clock), stop).catch((error) => error.code);
  expect(await time.run(ending, 21_000, 'the call')).toBe('request.aborted');
});

test('no read succeeds once a retry has reached another incarnation', async () => {
  const time = new SimTime();
  const failing = withFailingCalls(new MemoryKv({ random: seededRandom(1) }), (_, number) => number === 1);
  const status = async () => ({ ...(await failing.kv.status()), incarnation: failing.calls.range > 0 ? 'new' : 'old' });
  const kv = withRetriedReads({ ...failing.kv, status }, time.clock());
  for (const read of ['the repeated read', 'the next read']) {
    const ending = calls.range(kv, {}).catch((error) => error.code);
    expect(await time.run(ending, 1_000, read)).toBe('conflict');
  }
});
