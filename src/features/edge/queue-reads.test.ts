import { Readable } from 'node:stream';
import { expect, test } from 'vitest';
import { SimTime } from '../../../test/support/sim-clock.ts';
import { toCopysetError } from '../../base/errors.ts';
import type { ForwardedRequest } from '../../store/object/forwarded-request.ts';
import { queueReads } from './queue-reads.ts';

/** Begins the reads and then the others at once. Returns when each was forwarded, or the code of its error. */
function burst(reads: number, replyMs: number, others: Partial<ForwardedRequest>[] = []) {
  const time = new SimTime();
  const clock = time.clock();
  const body = Readable.from([]);
  const reply = async () => {
    await clock.sleep(replyMs);
    return { status: 200, headers: {}, body };
  };
  const forward = queueReads(reply, 64, clock);
  const results = [...Array.from({ length: reads }, () => ({})), ...others].map((fields) =>
    forward({ method: 'GET', clientAddress: '192.0.2.1', ...fields } as ForwardedRequest, body).then(
      () => time.nowMs - replyMs,
      (error: unknown) => toCopysetError(error).code,
    ),
  );
  return time.run(Promise.all(results), 3_600_000, 'the burst');
}

test('a burst of reads takes turns in order, and only what exceeds the queue is refused', async () => {
  const turns = Array.from({ length: 64 + 2_048 }, (_, at) => 10 * Math.floor(at / 64));
  expect(await burst(turns.length + 1, 10)).toEqual([...turns, 'busy']);
});

test('writes and other clients do not wait behind a burst', async () => {
  expect((await burst(65, 10, [{ method: 'PUT' }, { clientAddress: '192.0.2.2' }])).slice(64)).toEqual([10, 0, 0]);
});

test('slow replies pass their turns on, and no read waits for ever', async () => {
  const results = await burst(1_100, 600_000);
  expect([results[64], results.at(-1)]).toEqual([2_000, 'busy']);
});
