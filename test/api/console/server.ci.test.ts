/** The server of the web console on one machine, without TLS. Its trusted proxy lets tests choose their address. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { Permission, Session, ShareLink } from '../../../src/contracts/admin/console-contract.ts';
import { type Server, startServer } from '../../../src/server/library/index.ts';
import '../../../src/server/start.ts';
import { policy } from '../admin/remote-store.ts';
import { HttpBrowser, s3Path } from './http-browser.ts';

let server: Server;
let origin: string;
let root: HttpBrowser;
const audit: Record<string, unknown>[] = [];

beforeAll(async () => {
  const onLog = (line: string) => line.includes('"kind":"audit"') && audit.push(JSON.parse(line) as (typeof audit)[0]);
  server = await startServer({ onLog, trustedProxies: ['127.0.0.1'], auditWrites: 'on', hostDomains: ['s3.test'] });
  origin = (await server.admin.status()).admin as string;
  root = await HttpBrowser.signedIn(origin, server.credentials);
  await root.s3('PUT', '/models');
  for (const key of ['team/a', 'other/b']) await root.s3('PUT', `/models/${key}`, { body: key });
});
afterAll(() => server.stop());

const keyWith = (...statements: object[]) => server.admin.createKey({ name: 'ann', policy: policy(...statements) });
const from = (address: string, scheme = 'https') => ({ 'x-forwarded-for': address, 'x-forwarded-proto': scheme });
const expectAudit = (entry: object) => expect.poll(() => audit).toContainEqual(expect.objectContaining(entry));
const isSignedIn = async (browser: HttpBrowser) => (await browser.json<Session>('/session')).isSignedIn;

const team = [
  { Action: ['s3:GetObject', 's3:PutObject'], Resource: 'arn:aws:s3:::models/team/*' },
  { Action: 's3:ListBucket', Resource: 'arn:aws:s3:::models', Condition: { StringLike: { 's3:prefix': 'team/*' } } },
];

describe('a session', () => {
  test('is in a cookie that scripts cannot read, that names the port, and that shows no secret', async () => {
    const key = await keyWith(...team);
    const { headers, text } = await new HttpBrowser(origin).signIn(key);
    const pattern = `^copyset-session-${new URL(origin).port}=[^;]+; Path=/; Max-Age=43200; HttpOnly; SameSite=Strict$`;
    expect(headers['set-cookie']).toEqual([expect.stringMatching(pattern)]);
    expect(JSON.stringify(headers) + text).not.toContain(key.secretAccessKey);
    const places = [{ bucket: 'models', prefix: 'team/' }];
    expect(JSON.parse(text)).toMatchObject({ name: 'ann', isAdministrator: false, s3Url: server.endpoint, places });
    await expectAudit({ who: key.accessKeyId, action: 'console:signIn', result: 'ok' });
  });

  test('is needed for everything but the pages', async () => {
    const forged = root.cookie?.replace(/=./, (start) => (start === '=A' ? '=B' : '=A'));
    const tokenOnly = root.cookie?.replace(/=[^.]*/, '=');
    const other = await HttpBrowser.signedIn(origin, await keyWith(...team));
    const mixed = `${other.cookie?.split('.')[0]}.${root.cookie?.replace(/^[^.]*\./, '')}`;
    // The last one is what a page on another port causes when it sets a cookie with a longer path.
    for (const cookie of [undefined, forged, tokenOnly, mixed, `${other.cookie}; ${root.cookie}`]) {
      const browser = new HttpBrowser(origin, { cookie });
      expect(await isSignedIn(browser)).toBe(false);
      for (const path of ['/v1/status', '/session/permissions', '/session/share', s3Path('/models?delete')])
        expect((await browser.post(path, {})).status, path).toBe(401);
    }
  });

  test('follows the policy of its key, and ends when the key is disabled', async () => {
    const key = await keyWith({ Action: 'admin:status' });
    const { accessKeyId } = key;
    const browser = await HttpBrowser.signedIn(origin, key);
    expect((await browser.post('/v1/status', {})).status).toBe(200);
    expect((await browser.post('/v1/createBucket', { bucket: 'new' })).status).toBe(403);
    await expectAudit({ who: accessKeyId, action: 'admin:createBucket', result: 'refused', source: '127.0.0.1' });
    await server.admin.setKey({ accessKeyId, policy: policy({ Action: 'admin:createBucket' }) });
    expect((await browser.post('/v1/createBucket', { bucket: 'new' })).status).toBe(200);
    await expectAudit({ who: accessKeyId, action: 'admin:createBucket', result: 'ok' });
    await server.admin.setKey({ accessKeyId, enabled: false });
    expect((await browser.s3('GET', '/')).status).toBe(401);
    expect(await browser.json('/session')).toMatchObject({ ended: 'revoked' });
    expect((await browser.signIn(key)).status).toBe(401);
  });

  test('stays ended when its key is enabled again, as do share links and those of the keys under it', async () => {
    const parent = await keyWith(...team);
    const child = await server.admin.createKey({ name: 'kid', policy: policy(...team), parent: parent.accessKeyId });
    const use = async (key: typeof parent) => {
      const browser = await HttpBrowser.signedIn(origin, key);
      const { url } = await browser.json<ShareLink>('/session/share', {
        bucket: 'models',
        key: 'team/a',
        seconds: 600,
      });
      return async () => [await isSignedIn(browser), (await fetch(url)).ok];
    };
    const results = async (uses: Awaited<ReturnType<typeof use>>[]) =>
      (await Promise.all(uses.map((each) => each()))).flat();
    const old = [await use(parent), await use(child)];
    await server.admin.setKey({ accessKeyId: parent.accessKeyId, enabled: true });
    expect(await results(old)).toEqual([true, true, true, true]);
    for (const enabled of [false, true]) await server.admin.setKey({ accessKeyId: parent.accessKeyId, enabled });
    expect(await results(old)).toEqual([false, false, false, false]);
    expect(await results([await use(parent), await use(child)])).toEqual([true, true, true, true]);
  });

  test('ends with signing out, also for a copy of its cookie', async () => {
    const browser = await HttpBrowser.signedIn(origin, server.credentials);
    const thief = new HttpBrowser(origin, { cookie: browser.cookie });
    expect(await isSignedIn(thief)).toBe(true);
    await browser.send('/session', { method: 'DELETE' });
    expect([browser.cookie, await isSignedIn(thief), await isSignedIn(root)]).toEqual([undefined, false, true]);
    expect(await thief.json('/session')).toMatchObject({ ended: 'signed_out' });
    expect(await browser.json('/session')).not.toHaveProperty('ended');
  });

  test('begins with a link, which works once', async () => {
    const { url } = await server.admin.createConsoleLink({});
    const link = url.replace(`${origin}/#link=`, '');
    const browser = new HttpBrowser(origin);
    expect(await browser.json('/session', { link })).toMatchObject({ name: 'root', isAdministrator: true });
    expect((await browser.post('/session', { link })).status).toBe(200);
    const sealedCookie = /=([^.]*)/.exec(root.cookie ?? '')?.[1];
    for (const again of [link, `${link}=`, link.slice(1), sealedCookie])
      expect((await new HttpBrowser(origin, from('192.0.2.9')).post('/session', { link: again })).status).toBe(401);
  });

  test('cannot renew itself with a link', async () => {
    expect((await root.post('/v1/createConsoleLink', {})).status).toBe(403);
    expect(await root.json('/session/permissions', [{ action: 'admin:createConsoleLink' }])).toEqual([false]);
  });

  test('reads little from a stranger, and refuses a body with very many values', async () => {
    const stranger = new HttpBrowser(origin, from('192.0.2.9'));
    expect((await stranger.post('/session', { link: 'a'.repeat(10_000) })).status).toBe(413);
    expect((await root.post('/session/permissions', Array(100_000).fill(0))).status).toBe(400);
  });

  test('is refused to an address that has guessed too often, and only to that address', async () => {
    const guesser = new HttpBrowser(origin, from('192.0.2.1'));
    const wrong = { accessKeyId: 'a-secret-in-the-wrong-field', secretAccessKey: '' };
    const replies = await Promise.all(Array.from({ length: 12 }, () => guesser.signIn(wrong)));
    expect(replies.filter(({ status }) => status === 401)).toHaveLength(10);
    expect((await guesser.signIn(server.credentials)).status).toBe(429);
    await HttpBrowser.signedIn(origin, server.credentials, from('192.0.2.2'));
    await expectAudit({ action: 'console:signIn', result: 'refused', source: '192.0.2.1' });
    expect(JSON.stringify(audit)).not.toContain(wrong.accessKeyId);
  });
});

describe('a request is refused', () => {
  test('if another origin has caused it, even another port of this host', async () => {
    const foreign = [
      { 'sec-fetch-site': 'same-site', origin: server.endpoint },
      { 'sec-fetch-site': 'cross-site', origin },
      { 'sec-fetch-site': undefined, origin: server.endpoint },
      { 'sec-fetch-site': undefined, origin: 'null' },
    ];
    for (const headers of [...foreign, { 'sec-fetch-site': undefined }, { 'sec-fetch-site': 'none' }]) {
      const replies = [
        await root.post('/v1/createBucket', { bucket: 'forged' }, headers),
        await root.post('/session', server.credentials, headers),
        await root.post('/session/share', { bucket: 'models', key: 'team/a', seconds: 1 }, headers),
        await root.send('/session', { method: 'DELETE', headers }),
        await root.s3('PUT', '/forged', { headers }),
      ];
      expect(replies.map(({ status }) => status)).toEqual([403, 403, 403, 403, 403]);
    }
    for (const headers of foreign) expect((await root.s3('GET', '/models/team/a', { headers })).status).toBe(403);
    expect((await root.s3('HEAD', '/forged')).status).toBe(404);
    expect((await root.post('/v1/status', {}, { 'sec-fetch-site': undefined, origin })).status).toBe(200);
  });

  test('without TLS, if it comes from another machine or by another name', async () => {
    const host = `rebound.example.com:${new URL(origin).port}`;
    for (const headers of [from('192.0.2.3', 'http'), { host }]) {
      for (const path of ['/', '/session', s3Path('/')]) expect((await root.send(path, { headers })).status).toBe(403);
      expect((await root.post('/v1/status', {}, headers)).text).toContain('needs TLS');
      expect((await root.post('/session', server.credentials, headers)).status).toBe(403);
    }
  });
});

test('behind a proxy with TLS, the cookie is secure, and policies and the audit log see the browser', async () => {
  const Condition = { IpAddress: { 'aws:SourceIp': '192.0.2.4' }, Bool: { 'aws:SecureTransport': 'true' } };
  const key = await keyWith({ Action: ['s3:*', 'admin:status'], Condition });
  const browser = new HttpBrowser(origin, { ...from('192.0.2.4'), host: 'console.example.com' });
  expect((await browser.signIn(key)).headers['set-cookie']?.[0]).toMatch(/^__Host-copyset-session=.*; Secure$/);
  const statuses = async (headers = {}) => [
    (await browser.s3('PUT', '/models/proxied', { headers })).status,
    (await browser.post('/v1/status', {}, headers)).status,
    (await browser.post('/session/permissions', [{ action: 's3:CreateBucket' }], headers)).text.trim(),
  ];
  expect(await statuses()).toEqual([200, 200, '[true]']);
  expect(await statuses(from('192.0.2.5'))).toEqual([403, 403, '[false]']);
  await expectAudit({ who: key.accessKeyId, resource: '/models/proxied', result: 'ok', source: '192.0.2.4' });
});

test('the answers about permissions are those that the requests get', async () => {
  const key = await keyWith(...team, { Action: ['admin:ReadOnly', 'admin:addVolume'] });
  const browser = await HttpBrowser.signedIn(origin, key);
  await root.s3('PUT', '/shared');
  const Principal = { AWS: key.arn };
  const body = policy(
    { Principal, Action: 's3:PutObject', Resource: 'arn:aws:s3:::shared/*' },
    { Effect: 'Deny', Principal: '*', Action: 's3:PutObject', Resource: 'arn:aws:s3:::shared/frozen' },
  );
  expect((await root.s3('PUT', '/shared?policy', { body })).status).toBe(204);
  const list = (prefix: string) => () => browser.s3('GET', `/models?list-type=2&delimiter=%2F&prefix=${prefix}`);
  const put = (bucket: string, key: string) =>
    [{ action: 's3:PutObject', bucket, key }, () => browser.s3('PUT', `/${bucket}/${key}`)] as const;
  const call = (name: string, input = {}, more = {}) =>
    [{ action: `admin:${name}`, ...input }, () => browser.post(`/v1/${name}`, { ...input, ...more })] as const;
  const cases: (readonly [boolean, Permission, () => Promise<{ status: number }>])[] = [
    [true, { action: 's3:ListBucket', bucket: 'models', prefix: 'team/' }, list('team%2F')],
    [false, { action: 's3:ListBucket', bucket: 'models' }, list('')],
    [false, { action: 's3:ListAllMyBuckets' }, () => browser.s3('GET', '/')],
    [true, ...put('models', 'team/c')],
    [false, ...put('models', 'c')],
    [true, ...put('shared', 'c')],
    [false, ...put('shared', 'frozen')],
    [true, ...call('traffic')],
    [false, ...call('scrub')],
    [false, ...call('addVolume', {}, { path: '/dev/null/none' })],
    [true, ...call('objectLocations', { bucket: 'models', key: 'team/a' })],
    [false, ...call('objectLocations', { bucket: 'models', key: 'other/b' })],
    [false, ...call('verifyObject', { bucket: 'models', key: 'other/b' })],
    [false, ...call('explainLifecycle', { bucket: 'models' })],
  ];
  const asked = cases.map(([, permission]) => permission);
  expect(await browser.json('/session/permissions', asked)).toEqual(cases.map(([isAllowed]) => isAllowed));
  for (const [isAllowed, permission, send] of cases)
    expect((await send()).status, JSON.stringify(permission)).toBe(isAllowed ? 200 : 403);
  const ofRoot = [put('shared', 'frozen')[0], { action: 's3:Unknown' }, { action: 'admin:addVolume' }];
  expect(await root.json('/session/permissions', ofRoot)).toEqual([false, false, true]);
});

describe('an object', () => {
  test('is always a download, and controls no header that a browser acts on', async () => {
    const headers = { 'content-disposition': 'inline', 'content-encoding': 'gzip', 'cache-control': 'max-age=999' };
    const target = `/models/../${encodeURIComponent('"ü\r\n.html')}`;
    for (const type of ['text/html', 'image/svg+xml', 'text/javascript', 'text/plain, text/html', 'text/xml']) {
      const more = { 'content-type': type, 'x-amz-website-redirect-location': 'https://example.com' };
      await root.s3('PUT', target, { body: '<script>', headers: { ...headers, ...more } });
      const navigation = { 'sec-fetch-site': 'none', 'sec-fetch-dest': 'document', accept: 'text/html' };
      const query = '?response-content-type=text%2Fhtml&response-content-disposition=inline';
      for (const reply of [
        await root.s3('GET', target, { headers: navigation }),
        await root.s3('GET', target + query),
      ]) {
        expect(reply).toMatchObject({ status: 200, text: '<script>' });
        expect(reply.headers).toMatchObject({
          'content-type': 'application/octet-stream',
          'content-disposition': "attachment; filename*=UTF-8''%22%C3%BC%0D%0A.html",
          'content-security-policy': expect.stringMatching(/^sandbox;/),
          'x-content-type-options': 'nosniff',
          'cross-origin-resource-policy': 'same-origin',
          'cache-control': 'no-store',
          'x-copyset-stored-content-encoding': 'gzip',
        });
        expect(reply.headers).not.toHaveProperty('content-encoding');
      }
      expect((await root.s3('HEAD', target)).headers['content-type']).toBe(type);
    }
    for (const use of ['script', 'serviceworker', 'style', 'iframe', 'object'])
      expect((await root.s3('GET', target, { headers: { 'sec-fetch-dest': use } })).status).toBe(403);
  });

  test('is uploaded in parts and read in ranges', async () => {
    const [, id] = /<UploadId>(.*?)</.exec((await root.s3('POST', '/models/large?uploads')).text) ?? [];
    const target = `/models/large?uploadId=${id}`;
    let parts = '';
    for (const [at, body] of [Buffer.alloc(16 * 2 ** 20, 'a'), 'bcd'].entries()) {
      const { headers } = await root.s3('PUT', `${target}&partNumber=${at + 1}`, { body });
      parts += `<Part><PartNumber>${at + 1}</PartNumber><ETag>${headers.etag}</ETag></Part>`;
    }
    await root.s3('POST', target, { body: `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>` });
    const reply = await root.s3('GET', '/models/large', { headers: { range: 'bytes=-5' } });
    expect(reply).toMatchObject({ status: 206, text: 'aabcd' });
  });

  test('is not stored if its upload breaks off, and a target cannot smuggle anything', async () => {
    const { request, reply } = root.open(s3Path('/models/cut'), { method: 'PUT', headers: { 'content-length': '9' } });
    request.write('half', () => request.socket?.end());
    await reply.catch(() => undefined);
    expect((await root.s3('HEAD', '/models/cut')).status).toBe(404);
    for (const target of ['http://example.com/', '/models/a HTTP/1.1\r\n', '/?Action=GetSessionToken'])
      expect((await root.s3('GET', target)).status, target).toBe(400);
  });

  test('can be read while another user holds as many transfers as it can get', async () => {
    const greedy = await HttpBrowser.signedIn(origin, await keyWith(...team));
    const sending = { method: 'PUT', headers: { 'content-length': '9' } };
    const uploads = Array.from({ length: 129 }, () => greedy.open(s3Path('/models/team/slow'), sending));
    for (const { request } of uploads) request.flushHeaders();
    const refusal = await Promise.any(uploads.map(({ reply }) => reply));
    const read = await root.s3('GET', '/models/team/a');
    for (const { request } of uploads) request.destroy();
    expect([refusal.status, read.status]).toEqual([503, 200]);
  });

  test('is shared by a link that opens nothing else, and that ends with its key', async () => {
    const key = await keyWith(...team);
    const browser = await HttpBrowser.signedIn(origin, key);
    const shareOf = (name: string) => ({ bucket: 'models', key: name, seconds: 3 * 86_400 });
    expect((await browser.post('/session/share', shareOf('other/b'))).status).toBe(403);
    await root.s3('PUT', '/models/team/../x%20y', { body: 'dots' });
    const dotted = await browser.json<ShareLink>('/session/share', shareOf('team/../x y'));
    expect(await (await fetch(dotted.url)).text()).toBe('dots');
    const { url, expiresAtMs } = await browser.json<ShareLink>('/session/share', shareOf('team/a'));
    expect(expiresAtMs).toBeGreaterThan(Date.now() + 2 * 86_400_000);
    await browser.send('/session', { method: 'DELETE' });
    const response = await fetch(url);
    expect([await response.text(), response.headers.get('content-disposition')]).toEqual([
      'team/a',
      "attachment; filename*=UTF-8''a",
    ]);
    for (const other of [url.replace('team/a', 'team/c'), url.replace('/team/a', ''), `${url}&tagging`])
      expect((await fetch(other)).status).toBe(403);
    expect((await fetch(url, { method: 'PUT' })).status).toBe(403);
    await server.admin.removeKey({ accessKeyId: key.accessKeyId });
    expect((await fetch(url)).ok).toBe(false);
  });
});

test('the S3 port leads a browser to the console, and nobody else', async () => {
  const open = (path: string, headers = {}) =>
    new HttpBrowser(server.endpoint).send(path, { headers: { accept: 'text/html,*/*', ...headers } });
  expect(await open('/')).toMatchObject({ status: 307, headers: { location: `${origin}/` } });
  expect((await open('/', { host: 'node1:9000' })).text).toContain("open only to the server's own machine");
  for (const headers of [
    { accept: '*/*' },
    { 'user-agent': 'Java/17' },
    { authorization: 'x' },
    { host: 'new.s3.test' },
  ])
    expect((await open('/', headers)).text).toContain('<Error>');
  expect(await open('/models')).toMatchObject({ status: 403, headers: { 'x-content-type-options': 'nosniff' } });
});
