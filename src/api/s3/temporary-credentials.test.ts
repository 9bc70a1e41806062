import { hash } from 'node:crypto';
import { Readable } from 'node:stream';
import { GetObjectCommand, PutObjectCommand, S3Client } from '@aws-sdk/client-s3';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { errorCode, startTestS3Api, type TestS3Api, testAccountId, testKey } from '../../../test/support/s3-api.ts';
import { systemClock } from '../../base/clock.ts';
import { systemRandom as random } from '../../base/random.ts';
import type { HeaderPair } from '../../contracts/s3/sigv4/sign.ts';
import { SecretBox, storeCredentials } from '../../store/access/credentials.ts';
import {
  type Grant,
  issueTemporaryCredentials,
  type TemporaryCredentials,
} from '../../store/access/temporary-credentials.ts';
import { addAccessKey, changeAccessKey, removeAccessKey, roleId } from '../../store/catalog/access-keys.ts';

let s3: TestS3Api;
beforeAll(async () => {
  s3 = await startTestS3Api();
  await s3.put('/bucket/key', 'hello');
});
afterAll(() => s3[Symbol.asyncDispose]());

const allow = (Action: string) => ({ Effect: 'Allow', Action, Resource: '*' });
const policyOf = (...Statement: object[]) => JSON.stringify({ Version: '2012-10-17', Statement });
const box = new SecretBox({ dataKey: undefined, rootSecret: testKey.secretAccessKey });

function issue(source: Grant['source'], more: Partial<Grant> = {}) {
  const credentials = storeCredentials({
    root: testKey,
    accountId: testAccountId,
    dataKey: undefined,
    keys: s3.storage.services.keys,
  });
  return issueTemporaryCredentials(
    { credentials, clock: systemClock, random },
    { source, durationMs: 60_000, ...more },
  );
}

async function addRole(name: string, ...statements: object[]): Promise<string> {
  const id = roleId(name);
  const encryptedSecret = box.encrypt(id, `secret of ${name}`, random);
  const record = { accessKeyId: id, name: id, createdAtMs: 0, encryptedSecret, policy: policyOf(...statements) };
  await addAccessKey(s3.storage.context.kv, record);
  return name;
}

async function send(key: TemporaryCredentials, method = 'GET', target = '/bucket/key'): Promise<string> {
  const headers = [['x-amz-security-token', key.sessionToken]] as const;
  const { accessKeyId, secretAccessKey } = key;
  return errorCode(await s3.ask({ method, target, headers, key: { accessKeyId, secretAccessKey } })) ?? 'ok';
}

const readAndWrite = async (key: TemporaryCredentials) => [await send(key), await send(key, 'PUT', '/bucket/new')];

test('temporary credentials have the current permissions of their key, and end with it', async () => {
  const { kv } = s3.storage.context;
  const parent = await s3.createKey('parent', [allow('s3:*')]);
  const { accessKeyId } = await s3.createKey('reader', [allow('s3:GetObject')], parent);
  const session = await issue({ accessKeyId });
  expect(await readAndWrite(session)).toEqual(['ok', 'AccessDenied']);
  await changeAccessKey(kv, accessKeyId, { policy: policyOf(allow('s3:PutObject')) });
  expect(await readAndWrite(session)).toEqual(['AccessDenied', 'ok']);
  await changeAccessKey(kv, parent.accessKeyId, { isDisabled: true });
  expect(await send(session)).toBe('InvalidToken');
  await changeAccessKey(kv, parent.accessKeyId, { isDisabled: false });
  await changeAccessKey(kv, accessKeyId, { encryptedSecret: box.encrypt(accessKeyId, 'another', random) });
  expect(await send(session)).toBe('InvalidToken');
});

test('a session policy limits a role and what a bucket policy grants', async () => {
  const policy = policyOf(allow('s3:GetObject'));
  const full = { roles: [await addRole('full', allow('s3:*'))], holder: 'ann' };
  const writer = { roles: [await addRole('writer', allow('s3:PutObject'))], holder: 'ann' };
  expect(await readAndWrite(await issue(full, { policy }))).toEqual(['ok', 'AccessDenied']);
  expect(await readAndWrite(await issue(writer, { policy }))).toEqual(['AccessDenied', 'AccessDenied']);
  await s3.put('/open', '');
  await s3.put('/open?policy', policyOf({ ...allow('s3:PutObject'), Principal: '*', Resource: 'arn:aws:s3:::open/*' }));
  const nobody = { roles: [await addRole('nobody', allow('s3:GetObject'))], holder: 'ann' };
  expect(await send(await issue(nobody), 'PUT', '/open/a')).toBe('ok');
  expect(await send(await issue(nobody, { policy }), 'PUT', '/open/a')).toBe('AccessDenied');
});

test('the holder of a key cannot make the server evaluate a policy by forging a token', async () => {
  const key = await s3.createKey('forger', [allow('s3:GetObject')]);
  expect(await send(await issue(key))).toBe('ok');
  expect(await send(await issue(key, { policy: policyOf(allow('s3:*')) }))).toBe('InvalidToken');
});

test('a session policy cannot keep the server busy, but may be checked for a thousand objects', async () => {
  const source = { roles: [await addRole('busy', allow('s3:*'))], holder: 'eve' };
  const deleteMany = async (statement: object, count: number, more: HeaderPair[] = []) => {
    const policy = policyOf({ ...allow('s3:DeleteObject'), ...statement });
    const { sessionToken, accessKeyId, secretAccessKey } = await issue(source, { policy });
    const objects = Array.from({ length: count }, (_, at) => `<Object><Key>${'k'.repeat(200)}${at}</Key></Object>`);
    const body = `<Delete>${objects.join('')}</Delete>`;
    const md5: HeaderPair = ['content-md5', hash('md5', body, 'base64')];
    const headers: HeaderPair[] = [['x-amz-security-token', sessionToken], md5, ...more];
    const key = { accessKeyId, secretAccessKey };
    return (await s3.ask({ method: 'POST', target: '/bucket?delete', headers, body, key })).text;
  };
  const Resource = Array.from({ length: 10 }, (_, at) => `arn:aws:s3:::bucket/${at}*`);
  expect(await deleteMany({ Resource }, 1000)).not.toContain('takes too long');
  const Condition = { StringLike: { 'aws:UserAgent': Array(100).fill(`*\${aws:Referer}`) } };
  const headers: HeaderPair[] = [
    ['user-agent', 'a'.repeat(4000)],
    ['referer', `${'a'.repeat(2000)}b`],
  ];
  expect(await deleteMany({ Condition }, 2, headers)).toContain('takes too long to evaluate');
});

test('several roles give their union, and a bucket policy can name a role or its account', async () => {
  const roles = [await addRole('read', allow('s3:GetObject')), await addRole('write', allow('s3:PutObject'))];
  const session = await issue({ roles, holder: 'ann@example.com' });
  expect(await readAndWrite(session)).toEqual(['ok', 'ok']);
  expect(await send(session, 'DELETE', '/bucket/audited')).toBe('AccessDenied');
  const record = () => s3.records.find(({ path }) => path === '/bucket/audited');
  await expect.poll(() => record()?.accessKeyId).toBe('role:read,write/ann@example.com');
  await s3.put('/named', '');
  for (const name of ['role/write', 'root']) {
    const deny = { Effect: 'Deny', Action: 's3:*', Resource: 'arn:aws:s3:::named/*' };
    const Principal = { AWS: `arn:aws:iam::${testAccountId}:${name}` };
    expect((await s3.put('/named?policy', policyOf({ ...deny, Principal }))).status).toBe(204);
    expect(await send(session, 'PUT', '/named/a')).toBe('AccessDenied');
  }
  await removeAccessKey(s3.storage.context.kv, roleId('write'));
  expect(await send(session)).toBe('InvalidToken');
});

test('expired, altered and borrowed tokens are refused, and credentials cannot renew themselves', async () => {
  const weak = await s3.createKey('weak', [allow('s3:ListBucket')]);
  const [session, other] = [await issue(weak), await issue(testKey)];
  expect(await send(await issue(testKey, { durationMs: 0 }))).toBe('ExpiredToken');
  expect(await send({ ...session, sessionToken: other.sessionToken })).toBe('InvalidToken');
  expect(await send({ ...other, secretAccessKey: session.secretAccessKey })).toBe('SignatureDoesNotMatch');
  const role = roleId(await addRole('all', allow('s3:*')));
  for (const ids of [
    testKey.accessKeyId,
    `${role},${weak.accessKeyId}`,
    `${testKey.accessKeyId},${weak.accessKeyId}`,
  ]) {
    const sessionToken = session.sessionToken.replace(/^[^.]+/, Buffer.from(ids).toString('base64url'));
    expect(await send({ ...session, sessionToken })).toBe('InvalidToken');
  }
  for (const key of [session, { accessKeyId: role, secretAccessKey: 'secret of all' }]) {
    const { accessKeyId, secretAccessKey } = key;
    const response = await s3.ask({ method: 'GET', target: '/bucket', key: { accessKeyId, secretAccessKey } });
    expect(errorCode(response)).toBe('InvalidAccessKeyId');
    await expect(issue({ accessKeyId })).rejects.toMatchObject({ code: 'access.denied' });
  }
});

test('the token for the most roles with the longest names fits into a cookie', async () => {
  const roles = [];
  for (let at = 0; at < 32; at++) roles.push(await addRole(String(at).padEnd(64, 'x'), allow('s3:GetObject')));
  const session = await issue({ roles, holder: 'h'.repeat(128) });
  expect(JSON.stringify(session).length).toBeLessThan(3800);
  expect(await send(session)).toBe('ok');
});

test('the AWS SDK presigns and streams with temporary credentials', async () => {
  const endpoint = `http://127.0.0.1:${s3.server.address.port}`;
  const client = new S3Client({
    endpoint,
    region: 'us-east-1',
    forcePathStyle: true,
    credentials: await issue(testKey),
  });
  const object = { Bucket: 'bucket', Key: 'streamed' };
  await client.send(new PutObjectCommand({ ...object, Body: Readable.from([Buffer.from('abc')]), ContentLength: 3 }));
  const url = await getSignedUrl(client, new GetObjectCommand(object));
  expect(await (await fetch(url)).text()).toBe('abc');
  client.destroy();
});
