/** The archive of a folder, which the console's server makes with the permissions of its user. */
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { mapBounded } from '../../../src/base/async/promises.ts';
import { readTar } from '../../../src/base/streams/tar.ts';
import { MiB } from '../../../src/base/units.ts';
import { type Server, startServer } from '../../../src/server/library/index.ts';
import '../../../src/server/start.ts';
import { policy } from '../admin/remote-store.ts';
import { HttpBrowser } from './http-browser.ts';

let server: Server;
let root: HttpBrowser;
const large = randomBytes(20 * MiB + 1);

beforeAll(async () => {
  server = await startServer({});
  root = await HttpBrowser.signedIn((await server.admin.status()).admin as string, server.credentials);
  await root.s3('PUT', '/data');
  const objects = { 'a/large': large, 'a/b/%C3%A4%20%2B%25': 'odd', 'a/empty': '', 'a/marker/': '', ab: 'outside' };
  for (const [key, body] of Object.entries({ ...objects, 'a/secret': 'secret', 'a/../up': 'up' }))
    expect((await root.s3('PUT', `/data/${key}`, { body })).status).toBe(200);
});
afterAll(() => server.stop());

const pathOf = (prefix: string) => `/s3/archive?bucket=data&prefix=${prefix}`;

function request({ origin, cookie = '' }: HttpBrowser, prefix: string): Promise<Response> {
  return fetch(origin + pathOf(prefix), { headers: { cookie } });
}

async function filesOf(response: Response): Promise<Map<string, Buffer>> {
  return new Map(readTar(await response.bytes()).map(({ name, bytes }) => [name, Buffer.from(bytes)]));
}

test('has what the user may read, and names what it lacks', async () => {
  const statements = [
    { Action: 's3:GetObject', Resource: 'arn:aws:s3:::data/*' },
    { Effect: 'Deny', Action: 's3:GetObject', Resource: 'arn:aws:s3:::data/a/secret' },
    { Action: 's3:ListBucket', Resource: 'arn:aws:s3:::data', Condition: { StringLike: { 's3:prefix': 'a/*' } } },
  ];
  const key = await server.admin.createKey({ name: 'ann', policy: policy(...statements) });
  const ann = await HttpBrowser.signedIn(root.origin, key);
  const response = await request(ann, 'a/');
  expect(response.headers.get('content-disposition')).toContain('a.tar');
  const files = await filesOf(response);
  expect([...files.keys()]).toEqual(['a/b/ä +%', 'a/empty', 'a/large', 'MISSING-FILES.txt']);
  expect(files.get('a/large')?.equals(large)).toBe(true);
  expect(String(files.get('MISSING-FILES.txt'))).toMatch(/lacks: 2\n"a\/..\/up": .*\n"a\/secret": Access/);

  expect((await ann.send(pathOf('other/'))).status).toBe(403);
  expect((await ann.send(pathOf('a'))).status).toBe(400);
  expect((await ann.send(pathOf('a/'), { headers: { 'sec-fetch-site': 'same-site' } })).status).toBe(403);
  expect((await new HttpBrowser(root.origin).send(pathOf('a/'))).status).toBe(401);
});

test('continues beyond one page of the listing, and after a download was cancelled', async () => {
  await (await request(root, 'a/')).body?.cancel();
  const numbers = Array.from({ length: 1001 }, (_, at) => String(at));
  await mapBounded(numbers, 16, (body) => root.s3('PUT', `/data/many/${body}`, { body }));
  // The object 998 is the last of the first page.
  for (const key of ['1/x', '998/x']) await root.s3('PUT', `/data/many/${key}`, { body: key });
  await root.s3('DELETE', '/data/many/0');
  const files = await filesOf(await request(root, 'many/'));
  expect([files.size, String(files.get('many/999')), files.has('many/998/x')]).toEqual([1001, '999', true]);
  expect(String(files.get('MISSING-FILES.txt'))).toMatch(/lacks: 2\n"many\/1": A folder.*\n"many\/998": A folder/);
});

async function signInReader(name: string) {
  const key = await server.admin.createKey({ name, policy: policy({ Action: 's3:*', Resource: '*' }) });
  return { accessKeyId: key.accessKeyId, user: await HttpBrowser.signedIn(root.origin, key) };
}

test('a sign-out leaves an archive that tar refuses, also in HTTP/1.0', async () => {
  const numbers = Array.from({ length: 300 }, (_, at) => String(at));
  await mapBounded(numbers, 16, (body) => root.s3('PUT', `/data/small/${body}`, { body }));
  const { user } = await signInReader('bob');
  const { host, hostname, port } = new URL(root.origin);
  const socket = connect(Number(port), hostname);
  const pieces: Buffer[] = [];
  const closed = once(socket, 'close').catch((error: unknown) => error);
  socket.on('data', (piece: Buffer) => pieces.push(piece));
  socket.write(`GET ${pathOf('small/')} HTTP/1.0\r\nHost: ${host}\r\nCookie: ${user.cookie}\r\n\r\n`);
  await once(socket, 'data');
  await user.send('/session', { method: 'DELETE' });
  await closed;
  const received = Buffer.concat(pieces);
  const tar = spawnSync('tar', ['-xvOf', '-'], { input: received.subarray(received.indexOf('\r\n\r\n') + 4) });
  expect(String(tar.stderr)).toContain('DOWNLOAD-FAILED');
  expect(tar.status).not.toBe(0);
});

test('fails if the key is disabled meanwhile', async () => {
  const { user, accessKeyId } = await signInReader('cy');
  const response = await request(user, 'a/');
  await server.admin.setKey({ accessKeyId, enabled: false });
  await expect(response.bytes()).rejects.toThrow('terminated');
});

test('fails if the bucket is deleted meanwhile', async () => {
  await root.s3('PUT', '/gone');
  await root.s3('PUT', '/gone/a/1', { body: large });
  await root.s3('PUT', '/gone/a/2', { body: '2' });
  const headers = { cookie: root.cookie ?? '' };
  const response = await fetch(`${root.origin}/s3/archive?bucket=gone&prefix=a/`, { headers });
  for (const path of ['/gone/a/2', '/gone/a/1', '/gone']) expect((await root.s3('DELETE', path)).status).toBe(204);
  await expect(response.bytes()).rejects.toThrow('terminated');
});
