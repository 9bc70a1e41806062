/** Tests how the server behaves under overload. */

import { describe, expect, test } from 'vitest';
import type { RawConnection, RawResponse } from '../../../../../test/support/raw-http.ts';
import { type Ask, errorCode, type StartS3Api, type TestS3Api } from '../../../../../test/support/s3-api.ts';
import { systemClock } from '../../../../base/clock.ts';
import { FaultSchedule } from '../../../../base/fault-schedule.ts';
import { seededRandom } from '../../../../base/random.ts';
import { MiB } from '../../../../base/units.ts';
import { withKvFaults } from '../../../../store/kv/faults/faulty-kv.ts';
import { MemoryKv } from '../../../../store/kv/memory/memory-kv.ts';

const large = (key: string): Ask => ({
  method: 'PUT',
  target: `/bucket/${key}`,
  headers: [
    ['content-length', String(4 * MiB)],
    ['expect', '100-continue'],
  ],
  payload: 'UNSIGNED-PAYLOAD',
});

async function begin(s3Api: TestS3Api, ask: Ask): Promise<RawConnection> {
  const connection = await s3Api.connect();
  connection.sendHead(ask.method, ask.target, s3Api.sign(ask).headers);
  return connection;
}

const summarizeRefusal = ({ status, headers, body, interim }: RawResponse) => [
  status,
  errorCode({ text: body.toString() }),
  headers.get('retry-after'),
  interim,
];
const slowDown = [503, 'SlowDown', '1', []];

const tooManyRequests = (startTestS3Api: StartS3Api) =>
  test('requests that wait too long are refused before their body is read, until the load decreases', async () => {
    const schedule = new FaultSchedule({ seed: 1 });
    const kv = withKvFaults(new MemoryKv({ random: seededRandom(1) }), { schedule, clock: systemClock });
    await using s3Api = await startTestS3Api({ kv, limits: { minConcurrentRequests: 2, maxWaitMs: 10 } });
    schedule.force('commit', 'hang');
    schedule.force('commit', 'hang', 2);
    const hung = [s3Api.put('/bucket/a', 'a'), s3Api.put('/bucket/b', 'b')];
    while ((schedule.fired.get('commit:hang') ?? 0) < 2) await systemClock.sleep(5);
    expect(summarizeRefusal(await (await begin(s3Api, large('c'))).receive())).toEqual(slowDown);
    expect((await s3Api.get('/')).status).toBe(503);
    await s3Api.recorded(1);
    expect(s3Api.records[0]).toMatchObject({ code: 'SlowDown', error: { code: 'busy' }, receivedBytes: 0 });
    schedule.release();
    expect((await Promise.all(hung)).map(({ status }) => status)).toEqual([200, 200]);
    expect((await s3Api.put('/bucket/c', 'c')).status).toBe(200);
  });

const immediateRetries = (startTestS3Api: StartS3Api) =>
  test('an immediate retry on the same connection is delayed', async () => {
    const schedule = new FaultSchedule({ seed: 1 });
    const kv = withKvFaults(new MemoryKv({ random: seededRandom(1) }), { schedule, clock: systemClock });
    const limits = { minConcurrentRequests: 1, maxWaitersOfTeam: 0, overloadPauseMs: 200 };
    await using s3Api = await startTestS3Api({ kv, limits });
    schedule.force('commit', 'hang');
    const hung = s3Api.put('/bucket/a', 'a');
    while ((schedule.fired.get('commit:hang') ?? 0) < 1) await systemClock.sleep(5);
    const askedAtMs = systemClock.monotonicMs();
    const connection = await begin(s3Api, { method: 'GET', target: '/' });
    expect(summarizeRefusal(await connection.receive())).toEqual(slowDown);
    schedule.release();
    await hung;
    const again: Ask = { method: 'GET', target: '/bucket/a' };
    connection.sendHead(again.method, again.target, s3Api.sign(again).headers);
    expect((await connection.receive()).body.toString()).toBe('a');
    expect(systemClock.monotonicMs() - askedAtMs).toBeGreaterThan(150);
  });

const slowClients = (startTestS3Api: StartS3Api) =>
  test('slow clients do not count as load', async () => {
    await using s3Api = await startTestS3Api({ limits: { minConcurrentRequests: 2 } });
    const slow: RawConnection[] = [];
    // A request counts as load until the server asks for its body, and again while the server takes a piece of it.
    for (const key of ['a', 'b', 'c']) {
      const connection = await begin(s3Api, { ...large(key), body: '' });
      await connection.arrived(/^HTTP\/1.1 100 /);
      slow.push(connection);
    }
    for (const connection of slow) connection.send('x');
    await expect.poll(async () => (await s3Api.put('/bucket/small', 'small')).status).toBe(200);
    expect(slow.filter(({ isClosed }) => isClosed)).toEqual([]);
    for (const connection of slow) connection.end();
  });

const fullMemory = (startTestS3Api: StartS3Api) =>
  describe('while large bodies use all memory', () => {
    const memory = { memoryBytes: 2 * MiB, smallBytes: MiB / 16, reservedForSmallBytes: MiB, maxWaitMs: 50 };

    test('a large body is refused before it is read, and a small one is accepted', async () => {
      await using s3Api = await startTestS3Api({ memory });
      const slow = await begin(s3Api, large('slow'));
      while (s3Api.storage.context.memory.inUse === 0) await systemClock.sleep(5);
      expect(summarizeRefusal(await (await begin(s3Api, large('next'))).receive())).toEqual(slowDown);
      expect((await s3Api.put('/bucket/small', 'small')).status).toBe(200);
      expect((await s3Api.get('/bucket/small')).text).toBe('small');
      slow.send(Buffer.alloc(4 * MiB, 'x'));
      expect((await slow.receive()).status).toBe(200);
      await expect.poll(() => s3Api.storage.context.memory.inUse).toBe(0);
    });

    test('a body that is sent without waiting for 100 Continue waits for memory', async () => {
      await using s3Api = await startTestS3Api({ memory: { ...memory, maxWaitMs: 60_000 } });
      const slow = await begin(s3Api, large('slow'));
      while (s3Api.storage.context.memory.inUse === 0) await systemClock.sleep(5);
      const { headers = [], ...rest } = large('next');
      const eager = await begin(s3Api, { ...rest, headers: headers.slice(0, 1) });
      eager.send(Buffer.alloc(4 * MiB, 'y'));
      const budget = s3Api.storage.context.memory;
      await expect.poll(() => [budget.waiting, budget.inUse]).toEqual([1, MiB]);
      slow.send(Buffer.alloc(4 * MiB, 'x'));
      expect([(await slow.receive()).status, (await eager.receive()).status]).toEqual([200, 200]);
    });
  });

const manyLargeBodies = (startTestS3Api: StartS3Api) =>
  test('many large bodies share the memory block by block, and all are stored completely', async () => {
    await using s3Api = await startTestS3Api({ memory: { permitBytes: MiB } });
    const bodies = Array.from({ length: 6 }, (_, at) => seededRandom(at).bytes(3.3 * MiB));
    const replies = await Promise.all(bodies.map((body, at) => s3Api.put(`/bucket/${at}`, body)));
    expect(replies.map(({ status }) => status)).toEqual(bodies.map(() => 200));
    for (const [at, body] of bodies.entries()) {
      expect((await s3Api.get(`/bucket/${at}`)).body.equals(body)).toBe(true);
    }
    await expect.poll(() => s3Api.storage.context.memory.inUse).toBe(0);
  });

export function overloadConformance(startTestS3Api: StartS3Api): void {
  describe('under overload', () => {
    tooManyRequests(startTestS3Api);
    immediateRetries(startTestS3Api);
    slowClients(startTestS3Api);
    fullMemory(startTestS3Api);
    manyLargeBodies(startTestS3Api);
  });
}
