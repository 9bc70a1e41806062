/** Tries to get more out of the admin API than a key allows. */
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { parseKeyPolicy, parsePolicy } from '../../../src/contracts/policy/policy.ts';
import { startServer } from '../../../src/server/library/index.ts';
import { freePort } from '../../../tools/engines/child.ts';
import { renewedCertificate, testCertificate } from '../../support/test-certificate.ts';
import { policy, type RemoteStore, send, sign, startRemoteStore } from './remote-store.ts';

let store: RemoteStore;

beforeAll(async () => {
  store = await startRemoteStore();
  for (const bucket of ['team-a', 'team-b']) await store.server.admin.createBucket({ bucket });
});
afterAll(() => store[Symbol.asyncDispose]());

const denied = { code: 'access.denied' };
const everything = policy({ Action: ['admin:*', 's3:*'] });
const adminWith = async (...statements: readonly object[]) => store.connect(await store.keyWith(...statements));

describe('policies', () => {
  test('limit a key to buckets and objects', async () => {
    const admin = await adminWith({
      Action: ['admin:*', 's3:GetObject'],
      Resource: ['arn:aws:s3:::team-a', 'arn:aws:s3:::team-b/open/*'],
    });
    const locate = (bucket: string, key: string) => Array.fromAsync(admin.objectLocations({ bucket, key }));
    await expect(admin.setQuota({ bucket: 'team-a', bytes: 5 })).resolves.toMatchObject({ quotaBytes: 5 });
    await expect(admin.setQuota({ bucket: 'team-b', bytes: 5 })).rejects.toMatchObject(denied);
    await expect(locate('team-b', 'open/x')).rejects.toMatchObject({ code: 'not_found' });
    await expect(locate('team-b', 'closed/x')).rejects.toMatchObject(denied);
    await expect(locate('team-b/open', 'x')).rejects.toMatchObject({ details: { field: 'bucket' } });
    await expect(admin.status()).rejects.toMatchObject(denied);
    await expect(Array.fromAsync(admin.listConflicts())).rejects.toMatchObject(denied);
  });

  test.each([
    ['10.0.0.0/8', { Action: '*' }, false],
    ['10.0.0.0/8', { NotAction: 's3:GetObject' }, false],
    ['127.0.0.0/8', { Action: '*' }, true],
  ])('deny calls from outside %s with %j', async (range, action, isAllowed) => {
    const Condition = { NotIpAddress: { 'aws:SourceIp': range } };
    const admin = await adminWith({ Action: 'admin:*' }, { Effect: 'Deny', ...action, Condition });
    const creating = admin.createKey({ name: 'bob', policy: everything });
    if (isAllowed) await expect(creating).resolves.not.toHaveProperty('parent');
    else await expect(creating).rejects.toMatchObject(denied);
  });

  test('cannot misspell an action, or name one for a bucket', () => {
    expect(() => parseKeyPolicy(policy({ Action: 'admin:drainVolum' }))).toThrow('matches no operation');
    expect(() => parseKeyPolicy(policy({ Action: 'admin:ofALaterVersion' }), { isStored: true })).not.toThrow();
    const open = policy({ Principal: '*', Action: 'admin:*', Resource: 'arn:aws:s3:::team-a' });
    expect(() => parsePolicy(open, 'team-a')).toThrow('belongs in the policy of an access key');
  });
});

describe('a restricted key', () => {
  test.each([
    ['a denied action', [{ Action: 'admin:*' }, { Effect: 'Deny', Action: 'admin:removeBucket' }]],
    ['denied data', [{ Action: 'admin:*' }, { Effect: 'Deny', Action: 's3:*', Resource: 'arn:aws:s3:::team-b/*' }]],
    ['an excepted bucket', [{ Action: 'admin:*', NotResource: 'arn:aws:s3:::team-b' }]],
  ])('with %s is no full administrator, and neither is its child', async (_, statements) => {
    const key = await store.keyWith(...statements);
    const child = await store.connect(key).createKey({ name: 'bob', policy: everything });
    expect(child.parent).toBe(key.accessKeyId);
    for (const admin of [store.connect(key), store.connect(child)]) {
      await expect(admin.inviteSite({ name: 'evil', as: 'a' })).rejects.toMatchObject(denied);
      const chosen = { name: 'bob', policy: everything, accessKeyId: 'chosen', secretAccessKey: 'chosen-secret' };
      await expect(admin.createKey(chosen)).rejects.toMatchObject(denied);
      await expect(admin.addVolume({ path: store.folder })).rejects.toMatchObject(denied);
      await expect(admin.listBackups({ url: store.folder })).rejects.toMatchObject(denied);
    }
  });

  test('manages only the keys under itself', async () => {
    const key = await store.keyWith({ Action: 'admin:*Key' });
    const other = await store.keyWith({ Action: 'admin:*' });
    const admin = store.connect(key);
    const child = await admin.createKey({ name: 'bob', policy: everything });
    const grandchild = await admin.createKey({ name: 'eve', policy: everything, parent: child.accessKeyId });
    await expect(store.connect(grandchild).status()).rejects.toMatchObject(denied);
    const underOther = admin.createKey({ name: 'eve', policy: everything, parent: other.accessKeyId });
    await expect(underOther).rejects.toMatchObject(denied);
    for (const { accessKeyId } of [key, other, store.server.credentials]) {
      await expect(admin.setKey({ accessKeyId, policy: everything })).rejects.toMatchObject(denied);
      await expect(admin.removeKey({ accessKeyId })).rejects.toMatchObject(denied);
    }
    await admin.setKey({ accessKeyId: child.accessKeyId, enabled: false });
    await expect(store.connect(grandchild).createKey({ name: 'x', policy: everything })).rejects.toMatchObject(denied);
    await expect(admin.removeKey({ accessKeyId: grandchild.accessKeyId })).resolves.toHaveLength(1);
  });
});

describe('a signature', () => {
  const quota = (bytes: number) => JSON.stringify({ bucket: 'team-b', bytes });
  const signed = (options?: object) => sign(`${store.url}/v1/setQuota`, quota(1), store.server.credentials, options);

  test('covers the body and the operation, and makes a change only once', async () => {
    const request = await signed();
    expect(await send({ ...request, body: quota(2) })).toMatchObject({ error: { code: 'request.digest_mismatch' } });
    expect(await send({ ...request, url: `${store.url}/v1/removeBucket` })).toMatchObject({ status: 403 });
    expect(await send(request)).toMatchObject({ status: 200 });
    expect(await send(request)).toMatchObject({ status: 403, error: { message: 'This signature was used before' } });
  });

  test.each([
    ['old', { datetime: '20200101T000000Z' }],
    ['without the body', { headers: { 'x-amz-content-sha256': 'UNSIGNED-PAYLOAD' } }],
    ['in the query', { signQuery: true, headers: {} }],
  ])('is refused if it is %s', async (_, options) => {
    expect(await send(await signed(options))).toMatchObject({ status: 403 });
  });

  test('differs between equal calls of the client', async () => {
    const admin = store.connect(store.server.credentials);
    await Promise.all([1, 2, 3].map(() => admin.createKey({ name: 'bob', policy: everything })));
  });
});

test('the audit log names the key and the address, but no secret', async () => {
  const key = await store.keyWith({ Action: 'admin:*' });
  const created = await store.connect(key).createKey({ name: 'bob', policy: everything });
  const malformed = '{"secretAccessKey": top-secret}';
  expect(await send(await sign(`${store.url}/v1/replaceRootKey`, malformed, key))).toMatchObject({ status: 400 });
  const caller = { who: key.accessKeyId, source: '127.0.0.1' };
  await expect
    .poll(() => store.audit.slice(-2))
    .toMatchObject([
      { ...caller, action: 'admin:createKey', created: created.accessKeyId, result: 'ok' },
      { ...caller, action: 'admin:replaceRootKey', result: 'refused' },
    ]);
  for (const secret of [created.secretAccessKey, 'top-secret'])
    expect(JSON.stringify(store.audit)).not.toContain(secret);
});

test('a policy that resembles a URL with a password is audited in full', async () => {
  const on = (key: string) => ({ Effect: 'Allow', Action: 's3:GetObject', Resource: `arn:aws:s3:::team-a/${key}` });
  const policy = JSON.stringify({ Statement: [on('x://'), { Effect: 'Allow', Action: '*', Resource: '*' }, on('@y')] });
  await store.connect(store.server.credentials).createKey({ name: 'disguised', policy });
  await expect.poll(() => store.audit.at(-1)).toMatchObject({ input: { policy } });
});

test.each([
  ['addVolume', { path: 'relative' }, 'path must be an absolute path'],
  ['replaceRootKey', { secretAccessKey: '' }, 'secretAccessKey must'],
  ['verifyObject', { bucket: 'team-a', key: '' }, 'the key is empty'],
])('%s answers %j with status 400', async (name, input, message) => {
  const request = await sign(`${store.url}/v1/${name}`, JSON.stringify(input), store.server.credentials);
  expect(await send(request)).toMatchObject({ status: 400, text: expect.stringContaining(message) });
});

describe('limits', () => {
  test('a large body is refused', async () => {
    const request = await sign(`${store.url}/v1/status`, ' '.repeat(70_000), store.server.credentials);
    expect(await send({ ...request, headers: { ...request.headers, connection: 'close' } })).toMatchObject({
      status: 413,
    });
  });

  test('neither silent connections nor the stalled calls of one key keep out another', async () => {
    const key = await store.keyWith({ Action: ['admin:ReadOnly', 'admin:createKey'] });
    const child = await store.connect(key).createKey({ name: 'bob', policy: everything });
    const { url, headers } = await sign(`${store.url}/v1/status`, '{}', key);
    let ended = 0;
    const stalled = { url, body: '{', headers: { ...headers, 'content-length': '2' } };
    for (let count = 0; count < 130; count++)
      void send(stalled).then(({ status }) => status === 503 && ended++, String);
    await expect.poll(() => ended).toBe(2);
    const silent = Array.from({ length: 300 }, () => connect(store.port, '127.0.0.1').on('error', String).resume());
    onTestFinished(() => void silent.map((socket) => socket.destroy()));
    await Promise.all(silent.map((socket) => once(socket, 'connect')));
    await expect(store.connect(store.server.credentials).status()).resolves.toMatchObject({ state: 'serving' });
    // The stalled calls were not closed to make room.
    await expect(store.connect(key).status()).rejects.toMatchObject({ code: 'busy' });
    // A key cannot get more calls by creating keys.
    await expect(store.connect(child).status()).rejects.toMatchObject({ code: 'busy' });
  });
});

describe('TLS', () => {
  test('is required from other machines, which a trusted proxy can report', async () => {
    const url = `http://127.0.0.1:${await freePort()}`;
    await using server = await startServer({ adminListen: new URL(url).host, trustedProxies: ['127.0.0.1'] });
    const statusVia = async (forwarded: Record<string, string>) => {
      const { headers } = await sign(`${url}/v1/status`, '', server.credentials);
      return (await fetch(`${url}/v1/status`, { method: 'POST', headers: { ...headers, ...forwarded } })).status;
    };
    expect(await statusVia({})).toBe(200);
    expect(await statusVia({ 'x-forwarded-for': '192.0.2.1', 'x-forwarded-proto': 'http' })).toBe(403);
    expect(await statusVia({ 'x-forwarded-for': '192.0.2.1', 'x-forwarded-proto': 'https' })).toBe(200);
    expect(() => connectAdmin({ url: 'http://192.0.2.1:9003', credentials: server.credentials })).toThrow('https://');
  });

  test('is required through a proxy on this machine that is not trusted', async () => {
    const url = `http://127.0.0.1:${await freePort()}`;
    await using server = await startServer({ adminListen: new URL(url).host });
    const { headers: signed } = await sign(`${url}/v1/status`, '', server.credentials);
    const headers = { ...signed, 'x-forwarded-for': '192.0.2.1' };
    expect((await fetch(`${url}/v1/status`, { method: 'POST', headers })).status).toBe(403);
  });

  test('can require a client certificate', async () => {
    await using strict = await startRemoteStore({
      tlsCert: store.files.adminTlsCert,
      tlsKey: store.files.adminTlsKey,
      tlsClientCa: store.files.adminTlsCert,
    });
    const { credentials } = strict.server;
    await expect(strict.connect(credentials).status()).rejects.toThrow('it needs a client certificate');
    await connectAdmin({
      url: strict.url,
      credentials,
      tls: { ca: testCertificate.cert, ...testCertificate },
    }).status();
  });

  test('is verified by the client, and uses a renewed certificate', async () => {
    const admin = connectAdmin({ ...store.server, url: store.url, tls: { ca: renewedCertificate.cert } });
    await expect(admin.status()).rejects.toThrow('self-signed certificate');
    await writeFile(store.files.adminTlsCert, renewedCertificate.cert);
    await writeFile(store.files.adminTlsKey, renewedCertificate.key);
    await vi.waitFor(() => admin.status(), { timeout: 30_000, interval: 250 });
  });
});
