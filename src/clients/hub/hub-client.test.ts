import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { expect, onTestFinished, test, vi } from 'vitest';
import { systemClock } from '../../base/clock.ts';
import { seededRandom } from '../../base/random.ts';
import { HubClient } from './hub-client.ts';
import { verified } from './verify.ts';

const name = { type: 'models', id: 'acme/tiny' } as const;
const commit = 'c'.repeat(40);
const content = Buffer.from('0123456789');
const oid = createHash('sha1').update('blob 10\0').update(content).digest('hex');
const file = { path: 'a b/c#.txt', size: 10, oid };

async function listen(listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

function clientAt(endpoint: string): HubClient {
  const retries = { maxAttempts: 3, firstPauseMs: 1, maxPauseMs: 10 };
  const options = { endpoint, token: 'hf_secret', retries };
  const client = new HubClient({ ...options, clock: systemClock, random: seededRandom(1) });
  onTestFinished(() => client.close());
  return client;
}

const clientOf = async (listener: RequestListener) => clientAt(await listen(listener));
const read = (client: HubClient) => buffer(verified(file, client.download(name, commit, file)));

test('follows a redirect without the token, and resumes as long as it makes progress', async () => {
  const tokens = new Set<string>();
  const cdn = await listen(({ headers }, response) => {
    tokens.add(`cdn ${headers.authorization}`);
    const from = Number(/\d+/.exec(headers.range ?? '0'));
    response.writeHead(206, { 'content-range': `bytes ${from}-9/10` }).end(content.subarray(from, from + 2));
  });
  const client = await clientOf(({ url, headers }, response) => {
    tokens.add(`${url} ${headers.authorization}`);
    response.writeHead(302, { location: `${cdn}/signed` }).end();
  });
  expect(await read(client)).toEqual(content);
  expect([...tokens]).toEqual([`/acme/tiny/resolve/${commit}/a%20b/c%23.txt Bearer hf_secret`, 'cdn undefined']);
});

test('skips the beginning if the server ignores the range', async () => {
  const client = await clientOf((_, response) => response.end(content));
  expect(String(await buffer(client.download(name, commit, file, { from: 7 })))).toBe('789');
});

test.for([
  ['9876543210', /with the hash/],
  ['0123456789+', /more than the 10 bytes/],
  ['01234', /ended after 5 of 10/],
] as const)('rejects the content %s', async ([text, message]) => {
  await expect(read(await clientOf((_, response) => response.end(text)))).rejects.toThrow(message);
});

test('lists all pages of a tree, also after a status of 429', async () => {
  let requests = 0;
  const lfs = { oid: 'a'.repeat(64), size: 99 };
  const client = await clientOf(({ url }, response) => {
    if (++requests === 2) response.writeHead(429).end();
    else if (url === '/second') response.end(JSON.stringify([{ type: 'file', path: 'a', size: 134, oid, lfs }]));
    else {
      const entries = [{ type: 'directory' }, { type: 'file', ...file, xetHash: 'x' }];
      response.writeHead(200, { link: '</second>; rel="next"' }).end(JSON.stringify(entries));
    }
  });
  expect(await client.listFiles(name, commit)).toEqual([{ path: 'a', size: 99, oid, sha256: lfs.oid }, file]);
});

test.for([
  [{ path: '../x' }, /could leave its folder/],
  [{ size: -1 }, /not valid/],
  [{ lfs: { oid: '*'.repeat(64), size: 1 } }, /is gated/],
] as const)('rejects the tree entry %j', async ([change, message]) => {
  const client = await clientOf((_, response) => response.end(JSON.stringify([{ type: 'file', ...file, ...change }])));
  await expect(client.listFiles(name, commit)).rejects.toThrow(message);
});

test.for([
  [401, {}, 1, { details: { hub: 'RepoNotFound' } }],
  [404, {}, 1, { details: { hub: 'RevisionNotFound' } }],
  [403, { 'x-error-code': 'GatedRepo' }, 1, { details: { hub: 'GatedRepo' } }],
  [401, { 'x-error-message': 'Invalid credentials in Authorization header' }, 1, { code: 'hub.unreachable' }],
  [429, { ratelimit: '"api";r=0;t=55' }, 1, { details: { retryAfterMs: 55_000 } }],
  [503, {}, 3, { code: 'hub.unreachable' }],
  [307, { location: '/again' }, 9, { code: 'hub.unreachable' }],
] as const)('interprets status %i with %j', async ([status, headers, expectedRequests, error]) => {
  let requests = 0;
  const client = await clientOf((_, response) => {
    requests++;
    response.writeHead(status, headers).end();
  });
  await expect(client.describe(name, 'v1')).rejects.toMatchObject(error);
  expect(requests).toBe(expectedRequests);
});

test('uses the proxy that the environment names', async () => {
  const answer = JSON.stringify({ id: 'new/name', sha: commit, gated: 'auto' });
  vi.stubEnv('http_proxy', await listen((_, response) => response.end(answer)));
  onTestFinished(() => void vi.unstubAllEnvs());
  const info = await clientAt('http://hub.invalid').describe(name, 'main');
  expect(info).toMatchObject({ id: 'new/name', commit, isGated: true, isPrivate: false });
});
