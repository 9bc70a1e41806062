import { describe, expect, test } from 'vitest';
import { bodyWithOneEntry } from '../../../test/support/batches.ts';
import { errorCode, startTestS3Api, type TestS3Api } from '../../../test/support/s3-api.ts';
import type { AccessKey } from '../../store/access/credentials.ts';
import { changeAccessKey, removeAccessKey } from '../../store/catalog/access-keys.ts';
import type { AnyOperation } from './operation.ts';
import { operations } from './operations/operations.ts';
import { HeaderFields } from './request.ts';

const everything = { Effect: 'Allow', Action: 's3:*', Resource: '*' };

/** A request that selects the operation and is valid enough to be authorized. */
function requestFor({ name, level, method, when = {}, additionalPermissions }: AnyOperation) {
  const query = Object.entries(when.query ?? {}).map(([key, value]) =>
    value === true ? `${key}=1` : `${key}=${value}`,
  );
  const isCopy = name === 'CopyObject' || name === 'UploadPartCopy';
  const headers: [string, string][] = [
    ...(isCopy ? ([['x-amz-copy-source', 'bucket/key']] as const) : []),
    ...(when.headerValue === undefined ? [] : [[when.header, when.headerValue]]),
    ...(additionalPermissions === undefined || level !== 'object' || isCopy || method === 'GET'
      ? []
      : ([['x-amz-tagging', 'a=b']] as const)),
  ] as [string, string][];
  const target = { service: '/', bucket: '/bucket', object: '/bucket/key' }[level];
  return { method, target: query.length === 0 ? target : `${target}?${query.sort().join('&')}`, headers };
}

function actionsOf(operation: AnyOperation): readonly string[] {
  const { headers } = requestFor(operation);
  const more = operation.additionalPermissions?.(new HeaderFields(headers.flat()), new Map(), {}) ?? [];
  const ofSource = operation.batchOf?.name === 'CopyObject' ? ['s3:GetObject'] : [];
  return [operation.action, ...more.map(({ action }) => action), ...ofSource];
}

async function isDenied(s3Api: TestS3Api, key: AccessKey, operation: AnyOperation): Promise<boolean> {
  const body = bodyWithOneEntry(operation, 'key', '/bucket/key');
  const { status, text } = await s3Api.ask({ ...requestFor(operation), body, key });
  return status === 403 || text.includes('AccessDenied');
}

describe('every operation', () => {
  test.each(operations.map((operation) => [operation.name, operation] as const))(
    '%s needs each of its permissions, and no other',
    async (_, operation) => {
      await using s3Api = await startTestS3Api();
      await s3Api.put('/bucket/key', 'hello');
      const actions = actionsOf(operation);
      const onlyThese = await s3Api.createKey('only', [{ Effect: 'Allow', Action: actions, Resource: '*' }]);
      const elsewhere = await s3Api.createKey('elsewhere', [{ ...everything, Resource: 'arn:aws:s3:::other/*' }]);
      for (const action of actions) {
        const versionAction = operation.versionAction === undefined ? [] : [operation.versionAction];
        const denied = { Effect: 'Deny', Action: [action, ...versionAction], Resource: '*' };
        const without = await s3Api.createKey('without', [everything, denied]);
        expect([action, await isDenied(s3Api, without, operation)]).toEqual([action, true]);
      }
      expect(await isDenied(s3Api, elsewhere, operation)).toBe(true);
      expect(await isDenied(s3Api, onlyThese, operation)).toBe(false);
    },
  );
});

describe('an access key', () => {
  const reader = [{ Effect: 'Allow', Action: ['s3:GetObject', 's3:ListBucket'], Resource: '*' }];

  test('stops working when it is disabled or removed, also for the keys that were created under it', async () => {
    await using s3Api = await startTestS3Api();
    const { kv } = s3Api.storage.context;
    await s3Api.put('/bucket/key', 'hello');
    const parent = await s3Api.createKey('parent', reader);
    const child = await s3Api.createKey('child', [everything], parent);
    const codes = async () => {
      const get = { method: 'GET', target: '/bucket/key' };
      return [errorCode(await s3Api.ask({ ...get, key: parent })), errorCode(await s3Api.ask({ ...get, key: child }))];
    };
    expect(await codes()).toEqual([undefined, undefined]);
    await changeAccessKey(kv, parent.accessKeyId, { isDisabled: true });
    expect(await codes()).toEqual(['InvalidAccessKeyId', 'InvalidAccessKeyId']);
    await changeAccessKey(kv, parent.accessKeyId, { isDisabled: false });
    expect(await codes()).toEqual([undefined, undefined]);
    expect(await removeAccessKey(kv, parent.accessKeyId)).toHaveLength(2);
    expect(await codes()).toEqual(['InvalidAccessKeyId', 'InvalidAccessKeyId']);
  });

  test('is allowed only what its parent is allowed, too', async () => {
    await using s3Api = await startTestS3Api();
    const parent = await s3Api.createKey('parent', reader);
    const child = await s3Api.createKey('child', [everything], parent);
    expect(errorCode(await s3Api.ask({ method: 'PUT', target: '/bucket/key', body: 'a', key: child }))).toBe(
      'AccessDenied',
    );
    expect((await s3Api.ask({ method: 'GET', target: '/bucket', key: child })).status).toBe(200);
  });

  test('is allowed what its parent is allowed under the name of the parent', async () => {
    await using s3Api = await startTestS3Api();
    const home = { Effect: 'Allow', Action: 's3:PutObject', Resource: `arn:aws:s3:::bucket/\${aws:username}/*` };
    const ann = await s3Api.createKey('ann', [home]);
    const bob = await s3Api.createKey('bob', [everything], ann);
    const put = (target: string) => s3Api.ask({ method: 'PUT', target, body: 'a', key: bob });
    expect((await put('/bucket/ann/key')).status).toBe(200);
    expect((await put('/bucket/bob/key')).status).toBe(403);
  });

  test('learns that a key is missing only under a prefix that it may list', async () => {
    await using s3Api = await startTestS3Api();
    await s3Api.put('/other', '');
    const Condition = { StringLike: { 's3:prefix': 'home/*' } };
    const key = await s3Api.createKey('ann', [
      { Effect: 'Allow', Action: ['s3:GetObject*', 's3:PutObject'], Resource: '*' },
      { Effect: 'Allow', Action: 's3:ListBucket', Resource: 'arn:aws:s3:::bucket', Condition },
    ]);
    const statuses = async (path: string) => {
      const requests = [
        { method: 'GET', target: path },
        { method: 'HEAD', target: path },
        { method: 'GET', target: `${path}?tagging` },
        { method: 'GET', target: `${path}?prefix=home%2F` },
        { method: 'PUT', target: '/other/copy', headers: [['x-amz-copy-source', path]] as const },
      ];
      return await Promise.all(requests.map(async (request) => (await s3Api.ask({ ...request, key })).status));
    };
    expect(await statuses('/bucket/home/none')).toEqual([404, 404, 404, 404, 404]);
    expect(await statuses('/bucket/away/none')).toEqual([403, 403, 403, 403, 403]);
  });

  test('copies tags only if it may read and write them', async () => {
    await using s3Api = await startTestS3Api();
    await s3Api.put('/bucket/plain', 'a');
    await s3Api.put('/bucket/tagged', 'a', [['x-amz-tagging', 'a=b']]);
    const copy = async (key: AccessKey, source: string, headers: readonly (readonly [string, string])[] = []) => {
      const from = ['x-amz-copy-source', `/bucket/${source}`] as const;
      return (await s3Api.ask({ method: 'PUT', target: '/bucket/copy', headers: [from, ...headers], key })).status;
    };
    const allow = (...Action: readonly string[]) => ({ Effect: 'Allow', Action, Resource: '*' });
    const copier = await s3Api.createKey('copier', [allow('s3:GetObject', 's3:PutObject')]);
    expect(await copy(copier, 'plain')).toBe(200);
    expect(await copy(copier, 'tagged')).toBe(403);
    expect(await copy(copier, 'tagged', [['x-amz-tagging-directive', 'REPLACE']])).toBe(200);
    const reader = await s3Api.createKey('reader', [allow('s3:GetObject*', 's3:PutObject')]);
    expect(await copy(reader, 'tagged')).toBe(403);
    const tagger = await s3Api.createKey('tagger', [allow('s3:GetObject*', 's3:PutObject*')]);
    expect(await copy(tagger, 'tagged')).toBe(200);
  });

  test('gets permissions from bucket policies that name it, and loses what they deny', async () => {
    await using s3Api = await startTestS3Api();
    const ann = await s3Api.createKey('ann', reader);
    const bob = await s3Api.createKey('bob', reader);
    const principal = { Principal: { AWS: 'arn:aws:iam::123456789012:user/ann' } };
    const policy = {
      Version: '2012-10-17',
      Statement: [
        { Effect: 'Allow', ...principal, Action: 's3:PutObject', Resource: `arn:aws:s3:::bucket/\${aws:username}/*` },
        { Effect: 'Deny', ...principal, Action: 's3:ListBucket', Resource: 'arn:aws:s3:::bucket' },
      ],
    };
    expect((await s3Api.put('/bucket?policy', JSON.stringify(policy))).status).toBe(204);
    const put = (key: AccessKey, target: string) => s3Api.ask({ method: 'PUT', target, body: 'a', key });
    expect((await put(ann, '/bucket/ann/key')).status).toBe(200);
    expect((await put(ann, '/bucket/bob/key')).status).toBe(403);
    expect((await put(bob, '/bucket/bob/key')).status).toBe(403);
    expect((await s3Api.ask({ method: 'GET', target: '/bucket', key: ann })).status).toBe(403);
    expect((await s3Api.ask({ method: 'GET', target: '/bucket', key: bob })).status).toBe(200);
  });

  test('sees conditions on the address, the transport and the query', async () => {
    await using s3Api = await startTestS3Api();
    const allowIf = async (Condition: object, target = '/bucket') => {
      const key = await s3Api.createKey('a', [{ Effect: 'Allow', Action: 's3:*', Resource: '*', Condition }]);
      return (await s3Api.ask({ method: 'GET', target, key })).status === 200;
    };
    expect(await allowIf({ IpAddress: { 'aws:SourceIp': '127.0.0.0/8' } })).toBe(true);
    expect(await allowIf({ NotIpAddress: { 'aws:SourceIp': '127.0.0.0/8' } })).toBe(false);
    expect(await allowIf({ Bool: { 'aws:SecureTransport': 'true' } })).toBe(false);
    expect(await allowIf({ StringLike: { 's3:prefix': 'a/*' } }, '/bucket?prefix=a%2Fb')).toBe(true);
    expect(await allowIf({ StringLike: { 's3:prefix': 'a/*' } }, '/bucket?prefix=b')).toBe(false);
  });
});
