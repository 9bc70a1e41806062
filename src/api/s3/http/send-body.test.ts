import { expect, test } from 'vitest';
import { MiB } from '../../../base/units.ts';
import type { PooledBuffer } from '../../../store/object/store.ts';
import { sendInTurns } from './send-body.ts';

/** The number of parts that were sent before other code could run. */
async function sentInOneTurn(send: (buffer: PooledBuffer) => Promise<void> | undefined): Promise<number> {
  const buffers = Array.from({ length: 10 }, () => ({ bytes: new Uint8Array(MiB), release: () => undefined }));
  const { promise, resolve } = Promise.withResolvers<number>();
  let sent = 0;
  const sending = sendInTurns(
    (async function* () {
      yield* buffers;
    })(),
    (buffer) => {
      sent += 1;
      return send(buffer);
    },
  );
  setImmediate(() => resolve(sent));
  await sending;
  expect(sent).toBe(buffers.length);
  return promise;
}

test('other code can run between parts that are sent without waiting', async () => {
  expect(await sentInOneTurn(() => undefined)).toBe(2);
});

test('it does not yield in addition if sending had to wait', async () => {
  expect(await sentInOneTurn(() => Promise.resolve())).toBe(10);
});

test('it stops after a part failed', async () => {
  let calls = 0;
  const failing = sentInOneTurn(() => {
    calls += 1;
    throw new TypeError('gone');
  });
  await expect(failing).rejects.toThrow('gone');
  expect(calls).toBe(1);
});
