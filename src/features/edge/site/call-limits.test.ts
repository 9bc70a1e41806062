import { expect, test } from 'vitest';
import { SimTime } from '../../../../test/support/sim-clock.ts';
import { limited } from './call-limits.ts';

test('calls wait in order, and a bounded number of unread answers pass their permit on', async () => {
  const time = new SimTime();
  const begun: number[] = [];
  const answer = async function* (_: unknown, message: Uint8Array) {
    begun.push(...message);
    yield message;
  };
  const method = limited({ name: 'echo', answer }, { running: 1, waiting: 4 }, time.clock());
  const open = (at: number) => method.answer({ name: 'gpu', number: 0 }, Uint8Array.of(at), {})[Symbol.asyncIterator]();
  const pass = (ms: number) => time.run(time.clock().sleep(ms), ms, 'a pause');
  const calls = [0, 1, 2, 3, 4].map(open);
  for (const call of calls) void call.next();
  await expect(open(5).next()).rejects.toMatchObject({ code: 'busy' });
  await pass(1_000);
  expect(begun).toEqual([0]);
  await pass(60_000);
  expect(begun).toEqual([0, 1, 2]);
  await calls[2]?.return?.();
  await pass(1);
  expect(begun).toEqual([0, 1, 2, 3]);
});
