import { S3 } from '@aws-sdk/client-s3';
import { afterEach, describe, expect, test } from 'vitest';
import { signForm, submit } from '../../../../test/api/s3/forms/forms.ts';
import { type Ask, errorCode, startTestS3Api, type TestS3ApiOptions } from '../../../../test/support/s3-api.ts';
import { testCertificate } from '../../../../test/support/test-certificate.ts';
import { until } from '../../../../test/support/until.ts';
import { raceAbort } from '../../../base/async/abort.ts';
import { type Clock, systemClock } from '../../../base/clock.ts';
import { libc } from '../../../base/os/libc.ts';
import { seededRandom } from '../../../base/random.ts';
import type { TeamLimits } from '../../../base/teams/team.ts';
import { MiB } from '../../../base/units.ts';
import { makeToken } from '../../../contracts/hub/tokens.ts';
import { HeaderFields } from '../request.ts';
import { Pacer } from './pacer.ts';
import type { Transport } from './transport.ts';

const everything = [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }];
const content = Buffer.alloc(3 * MiB, seededRandom(1).bytes(10_007));
const uploadOf = (bytes: number): Partial<Ask> => ({
  headers: [
    ['content-length', String(bytes)],
    ['expect', '100-continue'],
  ],
  payload: 'UNSIGNED-PAYLOAD',
});
const servers: AsyncDisposable[] = [];

afterEach(async () => {
  for (const server of servers.splice(0)) await server[Symbol.asyncDispose]();
});

/** The time of the token buckets passes only while a caller waits for them, and only after `flow` was called. */
function limitTime() {
  const { promise: flowing, resolve: flow } = Promise.withResolvers<void>();
  const time = { seconds: 0, sleeps: 0, reads: 0, flow };
  const clock: Clock = {
    ...systemClock,
    monotonicMs: () => {
      time.reads += 1;
      return 1000 * time.seconds;
    },
    sleep: async (ms, options) => {
      time.sleeps += 1;
      await raceAbort(flowing, options?.signal);
      time.seconds += ms / 1000;
    },
  };
  return { time, clock };
}

async function start(limits: TeamLimits, options: TestS3ApiOptions = {}) {
  const { time, clock } = limitTime();
  const api = await startTestS3Api({ ...options, limitClock: clock });
  servers.push(api);
  const key = await api.createKey('team', everything, undefined, limits);
  const ask = (method: string, target: string, more: Partial<Ask> = {}) => api.ask({ method, target, key, ...more });
  /** Sends only the head of a request. */
  const begin = async (method: string, target: string, more: Partial<Ask> = {}) => {
    const connection = await api.connect();
    connection.sendHead(method, target, api.sign({ method, target, key, ...more }).headers);
    return connection;
  };
  return { api, key, time, ask, begin };
}

test('child keys and the Hub use the same budget of requests', async () => {
  const { api, key, time, ask } = await start({ requests: 1 });
  const child = await api.createKey('child', everything, key);
  const token = makeToken({ accessKeyId: key.accessKeyId }, key.secretAccessKey, 'bucket');
  const hub = `http://127.0.0.1:${api.server.address.port}/_hf/bucket/api/whoami-v2`;
  time.flow();
  for (let round = 0; round < 4; round++) {
    expect((await ask('HEAD', '/bucket')).status).toBe(200);
    expect((await ask('HEAD', '/bucket', { key: child })).status).toBe(200);
    expect((await fetch(hub, { headers: { authorization: `Bearer ${token}` } })).status).toBe(200);
  }
  expect(time.seconds).toBeCloseTo(10, 0);
});

test('bytes that left the page cache before they were sent are paid for only once', async () => {
  const { api, key, time } = await start({ readBytes: MiB });
  const transport = {
    head: { headers: new HeaderFields([]) },
    signal: new AbortController().signal,
    clientWait: {},
    send: () => undefined,
    sendFile: () => 0,
  };
  const member = { team: key.accessKeyId, limits: { readBytes: MiB } };
  const timing = { clock: systemClock, maxWaitMs: 0 };
  const connection = transport as unknown as Transport;
  const sink = new Pacer(api.storage.services.limitCalls, member, connection, timing).pace(connection);
  time.flow();
  for (let round = 0; round < 160; round++) {
    expect(await sink.sendFile?.({ fd: -1, position: 0, bytes: MiB / 16 })).toBe(0);
    await sink.send(content.subarray(0, MiB / 16));
  }
  expect(time.seconds).toBeLessThanOrEqual(10);
  expect(time.seconds).toBeGreaterThan(7);
});

test('every 100 keys that are deleted cost another request', async () => {
  const { time, ask } = await start({ requests: 1 });
  const objects = Array.from({ length: 350 }, (_, index) => `<Object><Key>${index}</Key></Object>`);
  time.flow();
  expect((await ask('POST', '/bucket?delete', { body: `<Delete>${objects.join('')}</Delete>` })).status).toBe(200);
  await ask('HEAD', '/bucket');
  expect(time.seconds).toBeCloseTo(3, 0);
});

test('a lock is renewed and released while other requests of its team are refused', async () => {
  const { ask } = await start({ requests: 1 }, { limits: { maxWaitMs: 50 } });
  const { token } = JSON.parse((await ask('POST', '/bucket/job?copyset-lock')).text) as { token: number };
  await ask('GET', '/bucket');
  expect(errorCode(await ask('GET', '/bucket'))).toBe('SlowDown');
  expect((await ask('PUT', `/bucket/job?copyset-lock&token=${token}`)).status).toBe(200);
  expect((await ask('DELETE', `/bucket/job?copyset-lock&token=${token}`)).status).toBe(204);
});

test('neither a team without limits nor a forged signature touches a token bucket', async () => {
  const { api, key, time, ask } = await start({ requests: 1 });
  await api.put('/bucket/key', content);
  await api.get('/bucket/key');
  expect((await ask('GET', '/bucket', { key: { ...key, secretAccessKey: 'forged' } })).status).toBe(403);
  expect(time.reads).toBe(0);
});

test('a small upload waits before it takes memory', async () => {
  const { api, time, ask } = await start({ writeBytes: MiB });
  const put = () => ask('PUT', '/bucket/key', { body: content.subarray(0, MiB) });
  await put();
  await put();
  const waiting = put();
  await until('the upload waits', () => time.sleeps > 0, { pollMs: 5 });
  expect(api.storage.context.memory.inUse).toBe(0);
  time.flow();
  expect((await waiting).status).toBe(200);
});

test('ten large uploads run at the lowest limit, and those that end pass their permits on', async () => {
  const { api, time, ask, begin } = await start({ writeBytes: MiB }, { limits: { maxWaitMs: 50 } });
  // The debt keeps the uploads waiting for the limit, so that none is idle.
  await api.storage.services.limitCalls.payForBody({ team: 'user:team', limits: { writeBytes: MiB } }, 2 * MiB);
  const running = [];
  for (let at = 0; at < 10; at++) {
    const connection = await begin('PUT', '/bucket/key', uploadOf(MiB + 1));
    connection.send('a');
    await connection.arrived(/100 Continue/);
    running.push(connection);
  }
  const eleventh = await begin('PUT', '/bucket/key', uploadOf(MiB + 1));
  expect(await eleventh.receive('PUT')).toMatchObject({ status: 503, interim: [] });
  running[0]?.end();
  await api.recorded(2);
  await (await begin('PUT', '/bucket/key', uploadOf(MiB + 1))).arrived(/100 Continue/);
  expect([time.seconds, (await ask('HEAD', '/bucket')).status]).toEqual([0, 200]);
});

test('silent uploads lose their permits, and get new ones when their data arrives', async () => {
  const { time, ask, begin } = await start({ writeBytes: MiB }, { limits: { maxWaitMs: 4_000 } });
  const silent = await Promise.all(Array.from({ length: 10 }, () => begin('PUT', '/bucket/key', uploadOf(3 * MiB))));
  for (const connection of silent) await connection.arrived(/100 Continue/);
  time.flow();
  expect((await ask('PUT', '/bucket/key', { body: content })).status).toBe(200);
  silent[0]?.send(content);
  expect((await silent[0]?.receive())?.status).toBe(200);
  expect(time.seconds).toBeCloseTo(5, 0);
});

test.each([
  { sent: 1.5 * MiB, maxWaitMs: 60_000 },
  { sent: 0.5 * MiB, maxWaitMs: 100 },
])('an upload that pauses after $sent bytes does not wait for the end of others', async ({ sent, maxWaitMs }) => {
  const { api, begin } = await start({ writeBytes: 2.5 * MiB }, { limits: { maxWaitMs } });
  const paused = await begin('PUT', '/bucket/key', uploadOf(2 * MiB));
  paused.send(content.subarray(0, sent));
  await paused.arrived(/100 Continue/);
  const othersEnd = Promise.withResolvers<void>();
  let others = 0;
  const announce = () => {
    others += 1;
    return othersEnd.promise;
  };
  const member = { team: 'user:team', limits: undefined };
  const permits = Array.from({ length: 10 }, () =>
    api.storage.services.limitCalls.takeUploadPermit(member, { announce }),
  );
  await until('the others have all permits', () => others === 10, { pollMs: 5 });
  paused.send(content.subarray(sent, 2 * MiB));
  expect((await paused.receive()).status).toBe(200);
  othersEnd.resolve();
  await Promise.all(permits);
});

test('a body that is denied, unexpected or never sent costs no bytes', async () => {
  const { api, key, time, ask, begin } = await start({ writeBytes: MiB });
  const reader = await api.createKey('reader', [{ Effect: 'Allow', Action: 's3:Get*', Resource: '*' }], key);
  time.flow();
  for (const method of ['PUT', 'GET', 'PUT', 'GET'])
    await (await begin(method, '/bucket/key', { ...uploadOf(MiB), key: reader })).arrived(/HTTP/);
  for (const target of ['/bucket/a', '/bucket/b']) {
    const silent = await begin('PUT', target, uploadOf(MiB));
    await silent.arrived(/100 Continue/);
    silent.end();
    await until('the upload ends', () => api.records.some(({ path }) => path === target), { pollMs: 5 });
  }
  expect((await ask('PUT', '/bucket/key', { body: 'data' })).status).toBe(200);
  expect(time.seconds).toBe(0);
});

test.for([{ tls: undefined }, { tls: testCertificate }])(
  'clients that disconnect leave the queue, unlike one that half closes (%#)',
  async (options, { skip }) => {
    skip(libc === undefined, 'only Linux reports the end of a socket that has unread data');
    const { api, key, time, ask, begin } = await start({ requests: 1 }, options);
    for (let at = 0; at < 2; at++) await ask('HEAD', '/bucket');
    const [plain, pipelined, staying] = [
      await begin('GET', '/gone'),
      await begin('GET', '/gone'),
      await begin('GET', '/bucket'),
    ];
    const silent = await begin('PUT', '/gone/key', uploadOf(MiB));
    const sending = await begin('PUT', '/gone/key', uploadOf(MiB));
    pipelined.sendHead('GET', '/next', api.sign({ method: 'GET', target: '/next', key }).headers);
    sending.send(content.subarray(0, 30_000));
    staying.halfClose();
    await api.get('/');
    for (const connection of [plain, pipelined, silent, sending]) connection.end();
    const ended = () => api.records.filter(({ path }) => path.startsWith('/gone')).length;
    await until('the requests end', () => ended() === 4, { pollMs: 5, withinMs: 4_000 });
    time.flow();
    expect((await staying.receive()).status).toBe(200);
    expect(time.seconds).toBeCloseTo(1, 0);
  },
);

describe('a paced transfer', () => {
  test.each([
    { method: 'PUT', limits: { writeBytes: MiB }, body: content },
    { method: 'GET', limits: { readBytes: MiB }, body: '' },
  ])('a $method keeps its rate, and outlasts the longest wait of a request', async ({ method, limits, body }) => {
    const { api, time, ask } = await start(limits, { limits: { maxWaitMs: 10 } });
    if (method === 'GET') await api.put('/bucket/key', content);
    const transfer = ask(method, '/bucket/key', { body });
    await until('the transfer waits', () => time.sleeps > 0, { pollMs: 5 });
    // Timers fire in order, so a deadline of the transfer would come first.
    await systemClock.sleep(20);
    time.flow();
    const response = await transfer;
    expect((method === 'GET' ? response : await api.get('/bucket/key')).body.equals(content)).toBe(true);
    expect(time.seconds / 2).toBeCloseTo(1, 1);
    await api.recorded(2);
    expect(api.records.find((record) => record.method === method)?.delayMs).toBeGreaterThan(1500);
  });
});

test('a form is paced, although its team is known only after its body has begun', async () => {
  const { api, key, time } = await start({ writeBytes: MiB });
  const endpoint = `http://127.0.0.1:${api.server.address.port}`;
  const client = new S3({ endpoint, region: 'us-east-1', forcePathStyle: true, credentials: { ...key } });
  time.flow();
  expect((await submit(await signForm(client), { file: content })).outcome).toBe('204');
  expect(time.seconds / 2).toBeCloseTo(1, 1);
});

test('a paced document hurries when another team waits for its memory', async () => {
  const { api, time, ask } = await start({ writeBytes: MiB }, { limits: { heldDocumentBytes: 5 * MiB } });
  const body = '<Delete><Object><Key>a</Key></Object></Delete>'.padEnd(3 * MiB);
  const paced = ask('POST', '/bucket?delete', { body });
  await until('the document waits', () => time.sleeps > 0, { pollMs: 5 });
  expect((await api.ask({ method: 'POST', target: '/bucket?delete', body })).status).toBe(200);
  expect((await paced).status).toBe(200);
});
