import { MessageChannel } from 'node:worker_threads';
import { expect, onTestFinished, test } from 'vitest';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { CopysetError } from '../../base/errors.ts';
import { KiB } from '../../base/units.ts';
import { minPermits } from '../../store/object/limits/upload-permits.ts';
import { localServices } from '../services.ts';
import { serveStore } from './serve-store.ts';
import { connectStore } from './thread-store.ts';

test('threads share the limits of a team, and a thread that ends gives its permits back', async () => {
  const { context } = await startMemoryStorage({ volumes: 3 });
  const connect = () => {
    const { port1, port2 } = new MessageChannel();
    onTestFinished(() => port1.close());
    return { server: serveStore(localServices(context), port1), ...connectStore(port2) };
  };
  const [first, second] = [connect(), connect()];
  const member = { team: 'user:a', limits: { writeBytes: 256 * KiB } };
  for (let taken = 0; taken < minPermits; taken++) {
    const started = Promise.withResolvers<void>();
    const holdForever = () => new Promise<void>(() => started.resolve());
    first.limitCalls.takeUploadPermit(member, { announce: holdForever }).catch(() => undefined);
    await started.promise;
  }
  const waits: number[] = [];
  const next = second.limitCalls.takeUploadPermit(member, { announce: async (waitedMs) => void waits.push(waitedMs) });
  await second.store.listBuckets();
  expect(waits).toEqual([]);
  await first.server.close(new CopysetError('closed', 'the thread ended'));
  await next;
  expect(waits[0]).toBeGreaterThan(0);
});
