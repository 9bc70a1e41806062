/** Tests what impatient clients receive while their reads wait. The limits of a team cause the waits. */
import { expect, onTestFinished, test } from 'vitest';
import type { StartS3Api } from '../../../../../test/support/s3-api.ts';
import type { HeaderList } from '../../../../../test/support/s3-signer.ts';
import { raceAbort } from '../../../../base/async/abort.ts';
import { type Clock, systemClock } from '../../../../base/clock.ts';
import type { TeamLimits } from '../../../../base/teams/team.ts';
import { KiB } from '../../../../base/units.ts';

const crt: HeaderList = [['user-agent', 'CRTS3NativeClient/1.3.1 platform/unknown']];
const streamer: HeaderList = [...crt, ['x-amz-api-version', '2006-03-01']];
const arrow: HeaderList = [['user-agent', 'aws-sdk-cpp/1.11.920 md/http#curl']];
const content = Array.from({ length: 50_000 }, (_, at) => at).join();

/** Whatever exceeds the limits waits until `release` is called. */
async function startLimited(start: StartS3Api, limits: TeamLimits) {
  const { promise: released, resolve: release } = Promise.withResolvers<void>();
  let nowMs = 0;
  const sleep: Clock['sleep'] = async (ms, options) => {
    await raceAbort(released, options?.signal);
    nowMs += ms;
  };
  const limitClock = { ...systemClock, monotonicMs: () => nowMs, sleep };
  const api = await start({ limits: { signOfLifeMs: 1 }, limitClock });
  onTestFinished(() => api[Symbol.asyncDispose]());
  await api.put('/bucket/key', content);
  const key = await api.createKey('team', [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }], undefined, limits);
  const get = async (target: string, headers: HeaderList, origin = '') => {
    const connection = await api.connect();
    connection.sendHead('GET', origin + target, api.sign({ method: 'GET', target, key, headers }).headers);
    return connection;
  };
  return { get, release };
}

export function signsOfLifeConformance(start: StartS3Api): void {
  test('only clients of the CRT get interim responses while they wait, and an error stays an error', async () => {
    const { get, release } = await startLimited(start, { requests: 1 });
    for (let free = 0; free < 2; free++) await get('/bucket/key', []);
    const proxied = (headers: HeaderList): HeaderList => [...headers, ['x-forwarded-for', '192.0.2.1']];
    const unsuited = [[], arrow, proxied(crt), proxied(streamer)];
    const others = await Promise.all(unsuited.map((headers) => get('/bucket/key', headers)));
    const found = await Promise.all([crt, streamer].map((headers) => get('/bucket/key', headers)));
    const missing = await get('/bucket/missing', proxied(streamer), 'http://test');
    for (const each of [...found, missing]) await each.arrived(/(HTTP\/1.1 100 Continue\r\n\r\n){3}/);
    release();
    for (const each of found) expect((await each.receive()).body.toString()).toBe(content);
    expect((await missing.receive()).status).toBe(404);
    for (const other of others) expect(await other.receive()).toMatchObject({ status: 200, interim: [] });
  });

  test('a body that has to wait goes on in drops, and arrives unchanged', async () => {
    const { get, release } = await startLimited(start, { readBytes: 64 * KiB });
    const connection = await get('/bucket/key', arrow);
    for (let drops = 0; drops < 20; drops++) await connection.readAtLeast(1);
    connection.resume();
    release();
    expect((await connection.receive()).body.toString()).toBe(content);
  });
}
