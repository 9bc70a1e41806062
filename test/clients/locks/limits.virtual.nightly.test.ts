import { expect, test } from 'vitest';
import { startTestS3Api } from '../../support/s3-api.ts';
import { locksAt } from './support.ts';

test('a free lock is granted while every request of its team waits for seven seconds', async () => {
  await using api = await startTestS3Api();
  const statements = [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }];
  const key = await api.createKey('team', statements, undefined, { requests: 1 });
  const ended = new AbortController();
  const ask = () => api.ask({ method: 'HEAD', target: '/bucket', key });
  const load = Array.from({ length: 7 }, async () => {
    while (!ended.signal.aborted) await ask();
  });
  try {
    await ask();
    const locks = locksAt({ ...key, endpoint: `http://127.0.0.1:${api.server.address.port}` });
    await using lock = await locks.acquire('bucket', 'job', { waitMs: 30_000 });
    expect(lock.signal.aborted).toBe(false);
  } finally {
    ended.abort();
    await Promise.all(load);
  }
});
