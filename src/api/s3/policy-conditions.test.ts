/** Policies judge what an operation does, however the request spells it and whichever key sends it. */
import { describe, expect, test } from 'vitest';
import { fillParts } from '../../../test/support/many-records.ts';
import {
  type Ask,
  elementTexts,
  startTestS3Api,
  type TestS3Api,
  testAccountId,
  testKey,
} from '../../../test/support/s3-api.ts';
import { type HeaderList, presignV2, sign, unsignedChunks } from '../../../test/support/s3-signer.ts';
import { systemClock } from '../../base/clock.ts';
import { amzDate } from '../../contracts/s3/sigv4/canonical.ts';

const everything = { Effect: 'Allow', Action: 's3:*', Resource: '*' };
const wholeBucket = ['arn:aws:s3:::bucket', 'arn:aws:s3:::bucket/*'];
const deny = (Condition: object, Action = 's3:*') => [everything, { ...everything, Effect: 'Deny', Action, Condition }];
const equals = (key: string, value: string) => ({ StringEquals: { [key]: value } });

const get = (target: string, ...headers: HeaderList): Ask => ({ method: 'GET', target, headers });
const put = (target: string, ...headers: HeaderList): Ask => ({ method: 'PUT', target, headers });
const post = (target: string, body = '', ...headers: HeaderList): Ask => ({ method: 'POST', target, body, headers });
const copy = (source: string, ...more: HeaderList) => put('/bucket/copy', ['x-amz-copy-source', source], ...more);
const deletion = (object: string) => post('/bucket?delete', `<Delete><Object>${object}</Object></Delete>`);

/** Starts with the objects `key` and `other`. */
async function startWithObjects(): Promise<TestS3Api> {
  const s3Api = await startTestS3Api();
  for (const key of ['key', 'other']) await s3Api.put(`/bucket/${key}`, key);
  return s3Api;
}

/** Sends the requests in order, with a new key that has these statements. Returns `ok` or the error code of each. */
async function outcomes(s3Api: TestS3Api, statements: readonly object[], requests: readonly Ask[]): Promise<string[]> {
  const key = await s3Api.createKey('ann', statements);
  const results: string[] = [];
  for (const request of requests) {
    const { status, text } = await s3Api.ask({ key, ...request });
    results.push(elementTexts(text, 'Code')[0] ?? (status < 300 ? 'ok' : String(status)));
  }
  return results;
}

async function expectDenied(s3Api: TestS3Api, statements: readonly object[], cases: { denied: Ask[]; allowed: Ask[] }) {
  expect(await outcomes(s3Api, statements, [...cases.denied, ...cases.allowed])).toEqual([
    ...cases.denied.map(() => 'AccessDenied'),
    ...cases.allowed.map(() => 'ok'),
  ]);
}

async function setPolicy(s3Api: TestS3Api, statement: object): Promise<void> {
  const Statement = { Effect: 'Deny', Principal: '*', Action: 's3:*', Resource: wholeBucket, ...statement };
  expect((await s3Api.put('/bucket?policy', JSON.stringify({ Version: '2012-10-17', Statement }))).status).toBe(204);
}

describe('a Deny holds for every spelling', () => {
  test('of a canned ACL', async () => {
    await using s3Api = await startWithObjects();
    const requests = (acl: string) => {
      const header = ['x-amz-acl', acl] as const;
      const targets = ['/bucket/new', '/bucket/key?acl', '/bucket?acl', '/fresh'];
      return [
        ...targets.map((target) => put(target, header)),
        copy('bucket/key', header),
        post('/bucket/a?uploads', '', header),
      ];
    };
    const statements = deny(equals('s3:x-amz-acl', 'public-read'));
    await expectDenied(s3Api, statements, { denied: requests('Public-Read'), allowed: requests('Private') });
  });

  test('of an ACL that is sent as a document', async () => {
    await using s3Api = await startWithObjects();
    await s3Api.delete('/bucket?publicAccessBlock');
    await s3Api.put('/bucket/other?acl', '', [['x-amz-acl', 'public-read']]);
    const requests = async (source: string) => {
      const { text: body } = await s3Api.get(`/bucket/${source}?acl`);
      return ['/bucket/key?acl', '/bucket/key?acl&versionId=null', '/bucket?acl'].map((target) => ({
        ...put(target),
        body,
      }));
    };
    const cases = { denied: await requests('other'), allowed: await requests('key') };
    await expectDenied(s3Api, deny(equals('s3:x-amz-acl', 'public-read')), cases);
  });

  test.each(['bucket/key', '/bucket/key'])('of the source of a copy, which the policy writes as %s', async (source) => {
    await using s3Api = await startWithObjects();
    const [id] = elementTexts((await s3Api.post('/bucket/copy?uploads')).text, 'UploadId');
    const spellings = ['bucket/key', '/bucket/key', 'bucket%2Fkey', 'bucket/%6Bey', 'bucket/key?versionId=null'];
    const part = put(`/bucket/copy?partNumber=1&uploadId=${id}`, ['x-amz-copy-source', 'bucket/%6Bey']);
    const cases = { denied: [...spellings.map((each) => copy(each)), part], allowed: [copy('bucket/other')] };
    await expectDenied(s3Api, deny(equals('s3:x-amz-copy-source', source)), cases);
  });

  test.each([
    ['x-amz-metadata-directive', 'REPLACE', 'COPY'],
    ['x-amz-storage-class', 'GLACIER', 'STANDARD'],
  ])('of %s', async (name, value, other) => {
    await using s3Api = await startWithObjects();
    const denied = [copy('bucket/key', [name, value.toLowerCase()])];
    await expectDenied(s3Api, deny(equals(`s3:${name}`, value)), {
      denied,
      allowed: [copy('bucket/key', [name, other])],
    });
  });

  test('of max-keys', async () => {
    await using s3Api = await startWithObjects();
    const listings = (count: string) =>
      ['max-keys=N', 'list-type=2&max-keys=N', 'max-keys=N&versions'].map((query) =>
        get(`/bucket?${query.replace('N', count)}`),
      );
    const statements = deny({ NumericGreaterThan: { 's3:max-keys': 10 } });
    await expectDenied(s3Api, statements, { denied: [...listings(''), ...listings('5000')], allowed: listings('010') });
  });

  test('of a version id: in the query, in the body of DeleteObjects and in the source of a copy', async () => {
    await using s3Api = await startWithObjects();
    const denied = [
      get('/bucket/key?versionId=null'),
      copy('bucket/key?versionId=null'),
      deletion('<Key>key</Key><VersionId>null</VersionId>'),
    ];
    const allowed = [copy('bucket/key'), deletion('<Key>other</Key>')];
    await expectDenied(s3Api, deny(equals('s3:VersionId', 'null')), { denied, allowed });
    expect(await s3Api.keys()).toEqual(['copy', 'key']);
  });

  test('of the version whose tags are copied', async () => {
    await using s3Api = await startWithObjects();
    await s3Api.put('/bucket/key', 'a', [['x-amz-tagging', 'a=b']]);
    const statements = deny(equals('s3:VersionId', 'null'), 's3:GetObjectVersionTagging');
    await expectDenied(s3Api, statements, {
      denied: [copy('bucket/key?versionId=null')],
      allowed: [copy('bucket/key')],
    });
  });

  test('of an unsigned body', async () => {
    await using s3Api = await startWithObjects();
    const chunked = {
      ...put('/bucket/new', ['x-amz-decoded-content-length', '0'], ['x-amz-trailer', 'x-amz-checksum-crc32']),
      body: unsignedChunks([], ['x-amz-checksum-crc32', 'AAAAAA==']),
      payload: 'STREAMING-UNSIGNED-PAYLOAD-TRAILER',
    };
    const cases = {
      denied: [{ ...put('/bucket/new'), payload: 'UNSIGNED-PAYLOAD' }, chunked],
      allowed: [put('/bucket/new')],
    };
    await expectDenied(s3Api, deny(equals('s3:x-amz-content-sha256', 'UNSIGNED-PAYLOAD')), cases);
  });

  test('of a header that is not ASCII', async () => {
    await using s3Api = await startWithObjects();
    const denied = [get('/bucket/key', ['user-agent', Buffer.from('Bär').toString('latin1')])];
    await expectDenied(s3Api, deny(equals('aws:UserAgent', 'Bär')), { denied, allowed: [get('/bucket/key')] });
  });
});

describe('s3:signatureAge', () => {
  async function statusOf(s3Api: TestS3Api, target: string, headers: HeaderList): Promise<number> {
    const connection = await s3Api.connect();
    connection.sendHead('GET', target, headers);
    const { status } = await connection.receive('GET');
    connection.end();
    return status;
  }

  test('is that of the verified signature, also if its time is in the Date header', async () => {
    await using s3Api = await startWithObjects();
    const key = await s3Api.createKey('ann', deny({ NumericGreaterThan: { 's3:signatureAge': 300_000 } }));
    const signedBefore = (ms: number) => {
      const atMs = systemClock.wallMs() - ms;
      const headers = [
        ['host', 'test'],
        ['date', new Date(atMs).toUTCString()],
      ] as const;
      const request = { ...get('/bucket/key'), headers, payload: 'UNSIGNED-PAYLOAD', amzDate: amzDate(atMs) };
      return statusOf(s3Api, request.target, sign(key, request).headers);
    };
    expect([await signedBefore(0), await signedBefore(600_000)]).toEqual([200, 403]);
  });

  test('is 0 for Signature Version 2, and cannot be claimed by an anonymous request', async () => {
    await using s3Api = await startWithObjects();
    await setPolicy(s3Api, { Effect: 'Allow', Condition: { NumericLessThan: { 's3:signatureAge': 300_000 } } });
    const key = await s3Api.createKey('ann', [{ ...everything, Action: 's3:ListAllMyBuckets' }]);
    const nowMs = systemClock.wallMs();
    const url = presignV2(key, { method: 'GET', path: '/bucket/key', expires: Math.floor(nowMs / 1000) + 600 });
    expect(await statusOf(s3Api, url, [['host', 'test']])).toBe(200);
    expect(
      await statusOf(s3Api, '/bucket/key', [
        ['host', 'test'],
        ['x-amz-date', amzDate(nowMs)],
      ]),
    ).toBe(403);
  });
});

describe('input that an operation ignores satisfies no condition', () => {
  const remove = (...headers: HeaderList): Ask => ({ method: 'DELETE', target: '/bucket/key', headers });
  const ownerAcl = ['x-amz-acl', 'bucket-owner-full-control'] as const;
  const cold = ['x-amz-storage-class', 'GLACIER'] as const;
  const replace = ['x-amz-metadata-directive', 'REPLACE'] as const;
  const source = ['x-amz-copy-source', 'bucket/other'] as const;

  test.each([
    [
      's3:prefix',
      'home',
      [get('/bucket/key?prefix=home'), get('/bucket?acl&prefix=home')],
      [get('/bucket?prefix=home')],
    ],
    ['s3:delimiter', '-', [get('/bucket/key?delimiter=-')], [get('/bucket?delimiter=-')]],
    [
      's3:max-keys',
      '1',
      [get('/bucket/key?max-keys=1'), get('/bucket?max-keys=1&uploads')],
      [get('/bucket?max-keys=1')],
    ],
    ['s3:VersionId', 'null', [get('/bucket?versionId=null')], [get('/bucket/key?versionId=null')]],
    ['s3:x-amz-acl', ownerAcl[1], [remove(ownerAcl), copy('bucket/key', ownerAcl)], [put('/bucket/new', ownerAcl)]],
    ['s3:x-amz-storage-class', cold[1], [get('/bucket/key', cold)], [put('/bucket/new', cold)]],
    ['s3:x-amz-metadata-directive', replace[1], [put('/bucket/new', replace)], []],
    ['s3:x-amz-copy-source', source[1], [get('/bucket/key', source), post('/bucket/a?uploads', '', source)], []],
  ])('%s', async (key, value, denied, allowed) => {
    await using s3Api = await startWithObjects();
    await expectDenied(s3Api, [{ ...everything, Condition: equals(key, value) }], { denied, allowed });
  });
});

test('parts and completions are judged by the ACL of their upload', async () => {
  await using s3Api = await startWithObjects();
  const required = ['x-amz-acl', 'bucket-owner-full-control'] as const;
  const upload = async (acl: string, ...headers: HeaderList) => {
    const [id] = elementTexts((await s3Api.post('/bucket/big?uploads', '', [['x-amz-acl', acl]])).text, 'UploadId');
    const part = `/bucket/big?partNumber=1&uploadId=${id}`;
    const etag = (await s3Api.put(part, '')).headers.get('etag');
    const named = `<Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part>`;
    const parts = `<CompleteMultipartUpload>${named}</CompleteMultipartUpload>`;
    return [
      put(part, ...headers),
      put(`/bucket/big?partNumber=2&uploadId=${id}`, ['x-amz-copy-source', 'bucket/key'], ...headers),
      post(`/bucket/big?uploadId=${id}`, parts, ...headers),
    ];
  };
  const statements = deny({ StringNotEquals: { 's3:x-amz-acl': required[1] } }, 's3:PutObject');
  await expectDenied(s3Api, statements, {
    denied: await upload('public-read', required),
    allowed: await upload(required[1]),
  });
});

describe('an operation needs a permission for everything that it does', () => {
  const without = (Action: string) => deny({}, Action);

  test('comparing an ETag needs s3:GetObject', async () => {
    await using s3Api = await startWithObjects();
    const etag = (await s3Api.head('/bucket/key')).headers.get('etag') ?? '';
    const requests = (...condition: HeaderList): Ask[] => [
      put('/bucket/key', ...condition),
      { method: 'DELETE', target: '/bucket/key', headers: condition },
    ];
    const denied = [
      ...requests(['if-match', etag]),
      put('/bucket/key', ['if-none-match', etag]),
      put('/bucket/key', ['x-amz-copy-source', 'bucket/other'], ['if-match', etag]),
      post('/bucket/key?uploadId=0000000000000000', '', ['if-match', etag]),
      deletion(`<Key>key</Key><ETag>${etag}</ETag>`),
    ];
    const writer = [
      { ...everything, Action: ['s3:PutObject', 's3:DeleteObject'] },
      { ...everything, Action: 's3:GetObject', Resource: 'arn:aws:s3:::bucket/other' },
    ];
    const allowed = [...requests(['if-match', '*']), put('/bucket/key', ['if-none-match', '*'])];
    await expectDenied(s3Api, writer, { denied, allowed });
  });

  test('creating a bucket with tags needs s3:TagResource', async () => {
    await using s3Api = await startTestS3Api();
    const body =
      '<CreateBucketConfiguration><Tags><Tag><Key>a</Key><Value>b</Value></Tag></Tags></CreateBucketConfiguration>';
    await expectDenied(s3Api, without('s3:TagResource'), {
      denied: [{ ...put('/fresh'), body }],
      allowed: [put('/fresh')],
    });
  });

  test('learning the number of tags needs s3:GetObjectTagging', async () => {
    await using s3Api = await startTestS3Api();
    await s3Api.put('/bucket/key', 'a', [['x-amz-tagging', 'a=b']]);
    const countFor = async (statements: readonly object[]) => {
      const { headers } = await s3Api.ask({ ...get('/bucket/key'), key: await s3Api.createKey('ann', statements) });
      return headers.get('x-amz-tagging-count');
    };
    expect([await countFor([everything]), await countFor(without('s3:GetObjectTagging'))]).toEqual(['1', undefined]);
  });
});

describe('the root key', () => {
  const asRoot = (...requests: readonly Ask[]) => requests.map((request) => ({ ...request, key: testKey }));
  const root = `arn:aws:iam::${testAccountId}:root`;

  test('obeys a Deny of the bucket policy, but can always read, replace and delete that policy', async () => {
    await using s3Api = await startWithObjects();
    await s3Api.put('/open', '');
    await setPolicy(s3Api, {});
    await setPolicy(s3Api, {});
    const denied = asRoot(
      get('/bucket/key'),
      put('/bucket/key'),
      get('/bucket?policyStatus'),
      deletion('<Key>key</Key>'),
      put('/open/copy', ['x-amz-copy-source', 'bucket/key']),
    );
    const allowed = asRoot(get('/bucket?policy'), { method: 'DELETE', target: '/bucket?policy' }, get('/bucket/key'));
    await expectDenied(s3Api, [everything], { denied: [...denied, get('/bucket?policy')], allowed });
  });

  test('can delete a policy that cannot be parsed, which refuses everything else', async () => {
    await using s3Api = await startWithObjects();
    await s3Api.storage.store.changeBucket('bucket', { policy: '{}' });
    const allowed = asRoot({ method: 'DELETE', target: '/bucket?policy' }, get('/bucket/key'));
    await expectDenied(s3Api, [everything], { denied: asRoot(get('/bucket/key')), allowed });
  });

  test.each([
    ['its ARN', { Condition: { ArnNotEquals: { 'aws:PrincipalArn': root } } }],
    ['its user id', { Condition: { StringNotEquals: { 'aws:userid': testAccountId } } }],
    ['naming another key', { Principal: { AWS: `arn:aws:iam::${testAccountId}:user/ann` } }],
  ])('can be exempted from a Deny by %s', async (_, statement) => {
    await using s3Api = await startWithObjects();
    await setPolicy(s3Api, statement);
    await expectDenied(s3Api, [everything], { denied: [get('/bucket/key')], allowed: asRoot(get('/bucket/key')) });
  });

  test.each([root, testAccountId])('and all other keys are denied as %s, which allows them nothing', async (AWS) => {
    await using s3Api = await startWithObjects();
    await setPolicy(s3Api, { Principal: { AWS } });
    await expectDenied(s3Api, [everything], {
      denied: [get('/bucket/key'), ...asRoot(get('/bucket/key'))],
      allowed: [],
    });
    await setPolicy(s3Api, { Principal: { AWS }, Effect: 'Allow' });
    const writer = [{ ...everything, Action: 's3:PutObject' }];
    await expectDenied(s3Api, writer, { denied: [get('/bucket/key')], allowed: asRoot(get('/bucket/key')) });
  });
});

test('a policy can demand that no object is replaced, and still allow uploads in parts', async () => {
  await using s3Api = await startWithObjects();
  const { uploadId, target, document } = await fillParts(s3Api, { count: 1, path: '/bucket/parts' });
  const isNew = ['if-none-match', '*'] as const;
  const Condition = { Null: { 's3:if-none-match': true }, Bool: { 's3:ObjectCreationOperation': true } };
  await expectDenied(s3Api, deny(Condition, 's3:PutObject'), {
    denied: [
      put('/bucket/key'),
      put('/bucket/key', ['if-none-match', '"other"']),
      copy('bucket/key'),
      post(target, document),
    ],
    allowed: [
      put('/bucket/new', isNew),
      copy('bucket/key', isNew),
      post('/bucket/more?uploads'),
      put(`/bucket/parts?partNumber=2&uploadId=${uploadId}`),
      post('/bucket/job?copyset-lock'),
      post(target, document, isNew),
    ],
  });
});

test('a policy can demand that deletes name an ETag', async () => {
  await using s3Api = await startWithObjects();
  const etagOf = async (key: string) => (await s3Api.head(`/bucket/${key}`)).headers.get('etag') ?? '';
  const remove = { method: 'DELETE', target: '/bucket/key' };
  await expectDenied(s3Api, deny({ Null: { 's3:if-match': true } }, 's3:DeleteObject'), {
    denied: [remove, deletion('<Key>other</Key>')],
    allowed: [
      { ...remove, headers: [['if-match', await etagOf('key')]] },
      deletion(`<Key>other</Key><ETag>${await etagOf('other')}</ETag>`),
    ],
  });
});

test.each(['aws:ResourceAccount', 's3:ResourceAccount'])('%s is the account of the store', async (name) => {
  await using s3Api = await startWithObjects();
  await expectDenied(s3Api, deny(equals(name, testAccountId)), { denied: [get('/bucket/key')], allowed: [] });
});
