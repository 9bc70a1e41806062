import { expect, onTestFinished, test } from 'vitest';
import { systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { silentLog } from '../../base/observe/log.ts';
import { StoreReadiness, serveObservability } from './serve-observability.ts';

async function start(readiness: StoreReadiness, scrape: () => Promise<string>) {
  const listen = { host: '127.0.0.1', port: 0 };
  const server = await serveObservability({ listen, readiness, scrape, log: silentLog });
  onTestFinished(() => server.close());
  return async (path: string, init?: RequestInit) => {
    const response = await fetch(new URL(path, server.url), init);
    return [response.status, await response.text()];
  };
}

test('the server is ready if there is no problem, and otherwise lists all problems', async () => {
  const readiness = new StoreReadiness();
  const get = await start(readiness, async () => 'copyset_x 1\n');
  expect(await get('/healthz')).toEqual([200, 'ok\n']);
  expect(await get('/readyz')).toEqual([503, expect.stringContaining('is starting')]);
  readiness.startProblem = 'no catalog';
  expect(await get('/readyz?readonlycode=200')).toEqual([503, 'the server is starting: no catalog\n']);
  let [reasons, writeReasons]: (string | undefined)[][] = [[undefined], []];
  readiness.serve(
    () => reasons ?? [],
    () => writeReasons ?? [],
  );
  expect(await get('/readyz?verbose')).toEqual([200, 'ok\n']);
  writeReasons = ['too few journals', undefined, 'too few volumes'];
  expect(await get('/readyz')).toEqual([503, 'too few journals\ntoo few volumes\n']);
  expect(await get('/readyz?readonlycode=200')).toEqual([200, 'too few journals\ntoo few volumes\n']);
  reasons = ['no thread answers'];
  expect(await get('/readyz?readonlycode=200')).toEqual([503, expect.stringMatching('no thread')]);
  readiness.drain();
  expect(await get('/readyz')).toEqual([503, expect.stringContaining('is stopping')]);
  expect(await get('/healthz')).toEqual([200, 'ok\n']);
});

test('only a server that is ready and in the active site passes ?active', async () => {
  const readiness = new StoreReadiness();
  const get = await start(readiness, async () => '');
  readiness.serve(() => []);
  expect(await get('/readyz?active')).toEqual([503, 'this server is not part of a protected pair\n']);
  readiness.checkActive = () => Promise.reject(new CopysetError('site.unreachable', 'no proof'));
  expect(await get('/readyz?active')).toEqual([503, 'no proof\n']);
  expect(await get('/readyz')).toEqual([200, 'ok\n']);
  readiness.checkActive = async () => undefined;
  readiness.checkBucket = async (bucket) => `${bucket} is elsewhere`;
  expect(await get('/readyz?active')).toEqual([200, 'ok\n']);
  expect(await get('/readyz?active&bucket=runs')).toEqual([503, 'runs is elsewhere\n']);
  readiness.drain();
  expect(await get('/readyz?active')).toEqual([503, expect.stringContaining('is stopping')]);
});

test('only the documented pages exist', async () => {
  const get = await start(new StoreReadiness(), async () => 'copyset_x 1\n');
  expect(await get('/metrics')).toEqual([200, 'copyset_x 1\n']);
  expect(await get('/metrics', { method: 'HEAD' })).toEqual([200, '']);
  expect(await get('/metrics', { method: 'POST' })).toEqual([405, expect.any(String)]);
  for (const path of ['/', '/constructor', '/v1/status', '/bucket/key'])
    expect([path, (await get(path))[0]]).toEqual([path, 404]);
});

test('overlapping requests for the metrics share one scrape', async () => {
  let [running, mostRunning] = [0, 0];
  const get = await start(new StoreReadiness(), async () => {
    mostRunning = Math.max(mostRunning, ++running);
    await systemClock.sleep(100);
    running -= 1;
    return 'copyset_x 1\n';
  });
  const replies = await Promise.all(Array.from({ length: 8 }, () => get('/metrics')));
  expect([mostRunning, ...new Set(replies.flat())]).toEqual([1, 200, 'copyset_x 1\n']);
});

test('a failed scrape is an error, and the next one works', async () => {
  let fails = true;
  const get = await start(new StoreReadiness(), async () => {
    if (fails) throw new TypeError('broken');
    return 'ok\n';
  });
  expect(await get('/metrics')).toEqual([500, 'see the log\n']);
  fails = false;
  expect(await get('/metrics')).toEqual([200, 'ok\n']);
});
