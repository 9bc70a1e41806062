import { expect, onTestFinished, test } from 'vitest';
import { type Ask, startTestS3Api, testAccountId, testKey } from '../../../../test/support/s3-api.ts';
import { systemClock } from '../../../base/clock.ts';
import { systemRandom } from '../../../base/random.ts';
import { type AccessKey, storeCredentials } from '../../../store/access/credentials.ts';
import { issueTemporaryCredentials } from '../../../store/access/temporary-credentials.ts';
import { ownerOnly } from '../bucket-policies.ts';
import type { S3Limits } from '../limits.ts';

const everything = [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }];

/** Starts a server that runs two requests at a time. Those for the bucket `stuck` hang until `release` is called. */
async function start(limits: Partial<S3Limits>) {
  const gate = Promise.withResolvers<void>();
  let stuck = 0;
  const s3 = await startTestS3Api({
    limits: { minConcurrentRequests: 2, maxProcessingMs: 0, overloadPauseMs: 0, maxWaitMs: 600_000, ...limits },
    accessOf: async (bucket) => {
      if (bucket !== 'stuck') return ownerOnly;
      stuck += 1;
      await gate.promise;
      return ownerOnly;
    },
  });
  const hung: Promise<unknown>[] = [];
  onTestFinished(async () => {
    gate.resolve();
    await Promise.all(hung);
    await s3.server.abort();
  });
  const status = async (key: AccessKey, ask: Partial<Ask> = {}) =>
    (await s3.ask({ method: 'GET', target: '/bucket', key, ...ask })).status;
  const hang = async (key: AccessKey, ask: Partial<Ask> = { target: '/stuck' }) => {
    hung.push(status(key, ask).catch(() => 'closed'));
    await expect.poll(() => stuck, { interval: 2 }).toBe(hung.length);
  };
  const [busy, other] = [await s3.createKey('busy', everything), await s3.createKey('other', everything)];
  await hang(busy);
  await hang(busy);
  return { s3, busy, other, status, hang, release: gate.resolve };
}

test('requests wait in order, and only those beyond the queue of their team are refused', async () => {
  const { s3, busy, other, status, release } = await start({ maxWaitersOfTeam: 3 });
  const puts = [0, 1, 2, 3].map((at) => status(busy, { method: 'PUT', target: `/bucket/${at}`, body: 'data' }));
  expect(await Promise.race(puts)).toBe(503);
  expect(await status(other)).toBe(200);
  expect([await s3.keys(), s3.storage.context.memory.inUse]).toEqual([[], 0]);
  release();
  expect((await Promise.all(puts)).filter((each) => each === 200)).toHaveLength(3);
  const delayed = () => s3.records.filter(({ status, delayMs = 0 }) => status === 200 && delayMs > 0);
  await expect.poll(() => delayed().map(({ team }) => team)).toEqual(Array(3).fill('user:busy'));
});

test('a request that has waited too long leaves the queue and takes no permit', async () => {
  const { s3, busy, status, release } = await start({ maxWaitersOfTeam: 1, maxWaitMs: 1 });
  expect([await status(busy), await status(busy)]).toEqual([503, 503]);
  release();
  await s3.recorded(4);
  expect(s3.records.filter(({ error }) => error?.message.includes('got no permit'))).toHaveLength(2);
  expect(await status(busy)).toBe(200);
});

test('child keys and sessions get no share of their own', async () => {
  const { s3, busy, other, status } = await start({ maxWaitersOfTeam: 0 });
  const { keys } = s3.storage.services;
  const credentials = storeCredentials({ root: testKey, accountId: testAccountId, dataKey: undefined, keys });
  const session = await issueTemporaryCredentials(
    { credentials, clock: systemClock, random: systemRandom },
    { source: { accessKeyId: busy.accessKeyId }, durationMs: 600_000 },
  );
  expect(await status(session, { headers: [['x-amz-security-token', session.sessionToken]] })).toBe(503);
  expect(await status(await s3.createKey('child', everything, busy))).toBe(503);
  expect(await status(other)).toBe(200);
});

test('a forged signature does not wait in the queue of the team that it names', async () => {
  const { busy, status } = await start({});
  expect(await status({ ...busy, secretAccessKey: 'forged' })).toBe(403);
});

test('a team whose queue is full can renew and release locks, even beside denied and silent renewals', async () => {
  const { s3, busy, status, hang } = await start({ maxWaitersOfTeam: 0, maxUrgentOfTeam: 1 });
  const { token } = JSON.parse((await s3.post('/bucket/job?copyset-lock&ttl=60')).text);
  const target = `/bucket/job?copyset-lock&token=${token}`;
  expect(await status(busy, { method: 'POST', target: '/bucket/more?copyset-lock' })).toBe(503);
  expect(await status(busy, { method: 'PUT', target })).toBe(200);
  const reader = await s3.createKey('reader', [{ Effect: 'Allow', Action: 's3:ListBucket', Resource: '*' }], busy);
  await hang(reader, { method: 'PUT', target: '/stuck/job?copyset-lock&token=1' });
  const silent = await s3.connect();
  const withBody = { method: 'PUT', target, key: busy, body: 'a', headers: [['expect', '100-continue']] } as const;
  silent.sendHead('PUT', target, s3.sign(withBody).headers);
  await silent.arrived(/^HTTP/);
  expect(await status(busy, { method: 'DELETE', target })).toBe(204);
});

test('the team with the most connections loses one, even if it spreads them over child keys', async () => {
  const { s3, other, status, hang, release } = await start({ minConcurrentRequests: 10, maxConnections: 5 });
  for (const name of ['a', 'b', 'c']) await hang(await s3.createKey(name, everything, other));
  expect(await status(testKey)).toBe(200);
  release();
  await s3.recorded(7);
  const evicted = s3.records.filter(({ path, status }) => path === '/stuck' && status !== 404);
  expect(evicted.map(({ team }) => team)).toEqual(['user:other']);
});

test('the header of a copy does not hide a request from the load limiter', async () => {
  const { s3, status, hang } = await start({ maxWaitMs: 20 });
  const limited = await s3.createKey('limited', everything, undefined, { writeBytes: 2 ** 30 });
  await hang(limited, { target: '/stuck', headers: [['x-amz-copy-source', '/bucket/key']] });
  expect(await status(limited)).toBe(503);
});
