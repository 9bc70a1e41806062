import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import {
  elementTexts,
  errorCode,
  startTestS3Api,
  type TestS3Api,
  testAccountId,
} from '../../../../test/support/s3-api.ts';
import { systemRandom } from '../../../base/random.ts';
import { type BucketId, newId } from '../../../contracts/storage/ids.ts';
import { addBucket, findBucket } from '../../../store/catalog/buckets.ts';

let s3Api: TestS3Api;

beforeAll(async () => {
  s3Api = await startTestS3Api();
});

afterAll(async () => {
  await s3Api.server.abort();
});

describe('buckets', () => {
  test('can be created, created again, listed and deleted', async () => {
    expect(await s3Api.put('/made', '')).toMatchObject({ status: 200 });
    expect(await s3Api.put('/made', '')).toMatchObject({ status: 200 });
    expect(await s3Api.ask({ method: 'HEAD', target: '/made' })).toMatchObject({ status: 200, text: '' });
    const listed = await s3Api.get('/');
    expect(elementTexts(listed.text, 'Name')).toEqual(['bucket', 'made']);
    expect(listed.headers.get('content-type')).toBe('application/xml');
    expect((await s3Api.get('/made?location')).text).toContain('<LocationConstraint xmlns');
    expect(await s3Api.ask({ method: 'DELETE', target: '/made' })).toMatchObject({ status: 204 });
    expect(errorCode(await s3Api.get('/made?location'))).toBe('NoSuchBucket');
    expect(await s3Api.ask({ method: 'HEAD', target: '/made' })).toMatchObject({ status: 404, text: '' });
  });

  test('cannot have a name that a rejoin needs, unless they have it already', async () => {
    expect(errorCode(await s3Api.put('/runs.unreplicated', ''))).toBe('InvalidBucketName');
    const { kv } = s3Api.storage;
    const { record } = await findBucket(kv, 'bucket');
    await addBucket(kv, { ...record, id: newId<BucketId>(systemRandom), name: 'old.unreplicated' });
    expect(await s3Api.put('/old.unreplicated', '')).toMatchObject({ status: 200 });
    expect(await s3Api.delete('/old.unreplicated')).toMatchObject({ status: 204 });
  });

  const configuration = (content: string) => `<CreateBucketConfiguration>${content}</CreateBucketConfiguration>`;

  test('cannot be created again with other settings, which would be ignored', async () => {
    await using own = await startTestS3Api();
    const create = async (headers: readonly (readonly [string, string])[], body = '') =>
      (await own.put('/bucket', body, headers)).status;
    const [closed, open] = [[['x-amz-acl', 'private']], [['x-amz-acl', 'public-read']]] as const;
    const tags = configuration('<Tags><Tag><Key>a</Key><Value>b</Value></Tag></Tags>');
    await own.delete('/bucket?publicAccessBlock');
    expect([await create(closed), await create(open)]).toEqual([200, 409]);
    expect([await create([], tags), await create([['x-amz-object-ownership', 'BucketOwnerEnforced']])]).toEqual([
      409, 409,
    ]);
    await own.put('/bucket?acl', '', open);
    expect([await create(closed), await create([]), await create(open)]).toEqual([409, 409, 200]);
    await own.put('/bucket?acl', '', closed);
    const Statement = { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::bucket/*' };
    await own.put('/bucket?policy', JSON.stringify({ Statement }));
    expect([await create(closed), await create([])]).toEqual([409, 200]);
  });

  test('can be created in any region; other unknown settings are refused', async () => {
    const region = '<LocationConstraint>eu-west-1</LocationConstraint>';
    expect(await s3Api.put('/region', configuration(region))).toMatchObject({ status: 200 });
    expect(errorCode(await s3Api.put('/region2', configuration('<Bucket/>')))).toBe('NotImplemented');
    expect(errorCode(await s3Api.put('/region2', '<oops'))).toBe('MalformedXML');
    expect(errorCode(await s3Api.get('/region2?location'))).toBe('NoSuchBucket');
    await s3Api.delete('/region');
  });

  test('can be created with tags', async () => {
    const tag = (key: string) => `<Tag><Key>${key}</Key><Value>data</Value></Tag>`;
    expect(await s3Api.put('/tagged', configuration(`<Tags>${tag('team')}</Tags>`))).toMatchObject({ status: 200 });
    expect((await s3Api.get('/tagged?tagging')).text).toContain(`<TagSet>${tag('team')}</TagSet>`);
    expect(errorCode(await s3Api.put('/tagged2', configuration(`<Tags>${tag('aws:x')}</Tags>`)))).toBe('InvalidTag');
    expect(errorCode(await s3Api.get('/tagged2?tagging'))).toBe('NoSuchBucket');
    await s3Api.delete('/tagged');
  });

  test('can be listed by prefix and in pages', async () => {
    const names = ['page-1', 'page-1-1', 'page-1.1', 'page-11', 'page-2'];
    for (const name of names) await s3Api.put(`/${name}`, '');
    const listed: string[][] = [];
    for (let token: string | undefined = ''; token !== undefined;) {
      const { text } = await s3Api.get(`/?continuation-token=${token}&max-buckets=2&prefix=page-`);
      expect(elementTexts(text, 'Prefix')).toEqual(['page-']);
      listed.push(elementTexts(text, 'Name'));
      [token] = elementTexts(text, 'ContinuationToken');
    }
    expect(listed.map(({ length }) => length)).toEqual([2, 2, 1]);
    expect(listed.flat()).toEqual(names);
    expect(elementTexts((await s3Api.get('/?bucket-region=eu-west-9')).text, 'Name')).toEqual([]);
    expect(errorCode(await s3Api.get('/?max-buckets=0'))).toBe('InvalidArgument');
    for (const name of names) await s3Api.delete(`/${name}`);
  });

  test('can be required to belong to an account', async () => {
    const owner = (id: string) => [['x-amz-expected-bucket-owner', id]] as const;
    expect((await s3Api.put('/bucket/owned', 'x', owner(testAccountId))).status).toBe(200);
    expect((await s3Api.get('/bucket/owned', owner(testAccountId))).text).toBe('x');
    const refused = [
      await s3Api.get('/bucket/owned', owner('210987654321')),
      await s3Api.put('/bucket/owned', 'y', owner('210987654321')),
      await s3Api.delete('/bucket/owned', owner('')),
      await s3Api.put('/bucket/copy', '', [
        ['x-amz-copy-source', 'bucket/owned'],
        ['x-amz-source-expected-bucket-owner', '210987654321'],
      ]),
    ];
    expect(refused.map((reply) => [reply.status, errorCode(reply)])).toEqual(refused.map(() => [403, 'AccessDenied']));
    expect((await s3Api.get('/bucket/owned')).text).toBe('x');
    await s3Api.delete('/bucket/owned');
  });

  test('can be deleted only when empty', async () => {
    await s3Api.put('/full', '');
    await s3Api.put('/full/key', 'x');
    expect(errorCode(await s3Api.ask({ method: 'DELETE', target: '/full' }))).toBe('BucketNotEmpty');
    await s3Api.ask({ method: 'DELETE', target: '/full/key' });
    expect(await s3Api.ask({ method: 'DELETE', target: '/full' })).toMatchObject({ status: 204 });
  });
});

describe('DeleteObjects', () => {
  test('reports a result for each key', async () => {
    await s3Api.put('/bucket/one', '1');
    const body = `<Delete>
      <Object><Key>one</Key></Object>
      <Object><Key>never</Key></Object>
      <Object><Key>two</Key><Size>1</Size></Object>
      <Object><Key></Key></Object>
    </Delete>`;
    const { status, text } = await s3Api.ask({ method: 'POST', target: '/bucket?delete', body });
    expect(status).toBe(200);
    expect(text).toContain('<Deleted><Key>one</Key></Deleted><Deleted><Key>never</Key></Deleted>');
    expect(elementTexts(text, 'Code')).toEqual(['NotImplemented', 'InvalidArgument']);
    expect(errorCode(await s3Api.get('/bucket/one'))).toBe('NoSuchKey');
  });

  test.each([
    ['no keys', '<Delete></Delete>', 'MalformedXML'],
    ['too many keys', `<Delete>${'<Object><Key>k</Key></Object>'.repeat(1001)}</Delete>`, 'MalformedXML'],
    ['a DOCTYPE', '<!DOCTYPE Delete><Delete><Object><Key>k</Key></Object></Delete>', 'MalformedXML'],
    ['another document', '<CompleteMultipartUpload/>', 'MalformedXML'],
    ['an unknown element', '<Delete><All/></Delete>', 'NotImplemented'],
    ['a document over 4 MiB', `<Delete>${' '.repeat(4 * 2 ** 20)}</Delete>`, 'MaxMessageLengthExceeded'],
  ])('refuses %s', async (_, body, code) => {
    expect(errorCode(await s3Api.ask({ method: 'POST', target: '/bucket?delete', body }))).toBe(code);
  });
});
