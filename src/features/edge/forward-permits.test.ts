import { Readable } from 'node:stream';
import { expect, test } from 'vitest';
import { SimTime } from '../../../test/support/sim-clock.ts';
import type { Forward, ForwardedRequest, ForwardOptions } from '../../api/s3/forwarded-request.ts';
import { toCopysetError } from '../../base/errors.ts';
import { forwardWithPermits } from './forward-permits.ts';

type Sent = ForwardOptions & { readonly method?: string };

/** Begins all requests at once. Returns when each was forwarded, or the code of its error. */
function burst(requests: readonly Sent[], replyMs: number) {
  const time = new SimTime();
  const clock = time.clock();
  const body = Readable.from([]);
  const reply: Forward = async () => {
    await clock.sleep(replyMs);
    return { status: 200, headers: {}, body };
  };
  const forward = forwardWithPermits(reply, 64, clock);
  const results = requests.map(({ method = 'GET', ...options }) =>
    forward({ method, clientAddress: '192.0.2.1' } as ForwardedRequest, body, options).then(
      () => time.nowMs - replyMs,
      (error: unknown) => toCopysetError(error).code,
    ),
  );
  return time.run(Promise.all(results), 3_600_000, 'the burst');
}

const many = (count: number, sent: Sent = { team: 'user:a' }) => Array<Sent>(count).fill(sent);

test('a burst of reads is served in order, and only what exceeds the queue is refused', async () => {
  const timesMs = Array.from({ length: 64 + 2_048 }, (_, at) => 10 * Math.floor(at / 64));
  expect(await burst(many(timesMs.length + 1), 10)).toEqual([...timesMs, 'busy']);
});

test('writes and other clients do not wait behind a burst of unverified reads', async () => {
  const others = [{ method: 'PUT' }, { team: 'user:b' }, { likelyClient: 'user:c' }];
  expect((await burst([...many(640, {}), ...others], 10)).slice(639)).toEqual([100, 0, 0, 10]);
});

test('slow replies pass their permits on, and no read waits for ever', async () => {
  const results = await burst(many(1_100), 600_000);
  expect([results[64], results.at(-1)]).toEqual([2_000, 'busy']);
});
