import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, test } from 'vitest';
import { connectCache } from './client.ts';

const credentials = { accessKeyId: 'ADMIN', secretAccessKey: 'a-secret-of-this-test' };

async function serve(answer: RequestListener) {
  const server = createServer(answer).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const close = () => server.close();
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, [Symbol.dispose]: close };
}

test('asks the next host if the clock of a host is wrong', async () => {
  using wrongClock = await serve((_, response) => {
    response.writeHead(403).end('<Error><Code>RequestTimeTooSkewed</Code></Error>');
  });
  using other = await serve((_, response) => {
    response.writeHead(200, { etag: '"1"', 'content-length': 7 }).end('a value');
  });
  const cache = connectCache({ hosts: [wrongClock.url, other.url], credentials });
  expect(Buffer.from((await cache.get('results/a')) ?? []).toString()).toBe('a value');
  cache.close();
});

test('reports what a host said, not that others are silent', async () => {
  using host = await serve((_, response) => {
    response.writeHead(503).end('<Error><Code>ServiceUnavailable</Code><Message>too few volumes</Message></Error>');
  });
  const cache = connectCache({ hosts: [host.url, 'http://127.0.0.1:1'], credentials });
  const failure = { code: 'cache.unreachable', message: expect.stringContaining('too few volumes') as unknown };
  await expect(cache.get('results/a')).rejects.toMatchObject(failure);
  cache.close();
});

test('a frozen host is asked only once', async () => {
  let requests = 0;
  using frozen = await serve(() => requests++);
  using other = await serve((_, response) => response.writeHead(404).end());
  const cache = connectCache({ hosts: [frozen.url, other.url], credentials });
  for (let call = 0; call < 3; call++) expect(await cache.get('results/a')).toBeUndefined();
  expect(requests).toBe(1);
  cache.close();
});

test('a write that a frozen host may still apply is not repeated', async () => {
  let writes = 0;
  using frozen = await serve(() => undefined);
  using other = await serve((_, response) => {
    writes += 1;
    response.end();
  });
  const cache = connectCache({ hosts: ['http://127.0.0.1:1', frozen.url, other.url], credentials });
  await expect(cache.set('results/a', Uint8Array.of(1))).rejects.toMatchObject({ code: 'cache.unreachable' });
  expect(writes).toBe(0);
  await cache.set('results/a', Uint8Array.of(1));
  expect(writes).toBe(1);
  cache.close();
});

test('the clock of the store decides when a value expires', async () => {
  const dates = ['00:00:59', '00:01:00'].map((time) => `Sat, 01 Jan 2000 ${time} GMT`);
  using host = await serve((_, response) => {
    const times = { date: dates.shift(), 'last-modified': 'Sat, 01 Jan 2000 00:00:00 GMT' };
    response.writeHead(200, { ...times, 'cache-control': 'private, max-age=60', 'content-length': 1 }).end('x');
  });
  const cache = connectCache({ hosts: [host.url], credentials });
  expect([(await cache.get('results/a'))?.byteLength, await cache.get('results/a')]).toEqual([1, undefined]);
  cache.close();
});
