import { describe, expect, test } from 'vitest';
import { elementTexts, errorCode, startTestS3Api, type TestS3Api } from '../../../../test/support/s3-api.ts';

type Header = readonly [string, string];
const acl = (value: string): Header => ['x-amz-acl', value];

async function startWithAcls(): Promise<TestS3Api> {
  const s3Api = await startTestS3Api();
  await s3Api.delete('/bucket?publicAccessBlock');
  return s3Api;
}

/** The status of a request without a signature. */
async function anonymous(s3Api: TestS3Api, method: string, target: string, headers: readonly Header[] = []) {
  const url = `http://127.0.0.1:${s3Api.server.address.port}${target}`;
  const body = method === 'PUT' ? 'from somebody' : null;
  const response = await fetch(url, { method, body, headers: headers.map(([name, value]) => [name, value]) });
  await response.arrayBuffer();
  return response.status;
}

describe('the ACL of an object', () => {
  const readers = {
    private: [403, 403],
    'public-read': [200, 200],
    'public-read-write': [200, 200],
    'authenticated-read': [403, 200],
    'bucket-owner-read': [403, 403],
    'bucket-owner-full-control': [403, 403],
  };

  test('decides whether everybody or all access keys can read it', async () => {
    await using s3Api = await startWithAcls();
    const key = await s3Api.createKey('ann', [{ Effect: 'Allow', Action: 's3:ListAllMyBuckets', Resource: '*' }]);
    for (const [name, statuses] of Object.entries(readers)) {
      expect((await s3Api.put(`/bucket/${name}`, 'x', [acl(name)])).status).toBe(200);
      const byKey = await s3Api.ask({ method: 'GET', target: `/bucket/${name}`, key });
      expect([name, await anonymous(s3Api, 'GET', `/bucket/${name}`), byKey.status]).toEqual([name, ...statuses]);
      expect(await anonymous(s3Api, 'HEAD', `/bucket/${name}`)).toBe(statuses[0]);
      expect(await anonymous(s3Api, 'PUT', `/bucket/${name}`)).toBe(403);
      expect(await anonymous(s3Api, 'DELETE', `/bucket/${name}`)).toBe(403);
    }
  });

  test('reveals nothing about other objects', async () => {
    await using s3Api = await startWithAcls();
    await s3Api.put('/bucket/closed', 'secret');
    expect(await anonymous(s3Api, 'GET', '/bucket/none')).toBe(403);
    expect(await anonymous(s3Api, 'GET', '/bucket/closed', [['range', 'bytes=100-']])).toBe(403);
    expect(await anonymous(s3Api, 'GET', '/bucket/closed', [['if-match', '"a"']])).toBe(403);
    expect(await anonymous(s3Api, 'GET', '/bucket/closed?versionId=null')).toBe(403);
    expect(await anonymous(s3Api, 'GET', '/bucket/closed?tagging')).toBe(403);
    expect(await anonymous(s3Api, 'GET', '/bucket/closed?acl')).toBe(403);
  });

  test('does not override a Deny, belongs to one version, and is not copied', async () => {
    await using s3Api = await startWithAcls();
    const deny = { Effect: 'Deny', Action: 's3:GetObject', Resource: 'arn:aws:s3:::bucket/*' };
    const denied = await s3Api.createKey('ann', [deny]);
    const allowed = await s3Api.createKey('bob', [{ Effect: 'Allow', Action: 's3:PutObject', Resource: '*' }]);
    await s3Api.put('/bucket/open', 'x', [acl('public-read')]);
    expect((await s3Api.ask({ method: 'GET', target: '/bucket/open', key: denied })).status).toBe(403);
    const from: Header = ['x-amz-copy-source', '/bucket/open'];
    const copied = await s3Api.ask({ method: 'PUT', target: '/bucket/copy', headers: [from], key: allowed });
    expect([copied.status, await anonymous(s3Api, 'GET', '/bucket/copy')]).toEqual([200, 403]);
    const closed: Header = ['x-amz-copy-source', '/bucket/copy'];
    const refused = await s3Api.ask({ method: 'PUT', target: '/bucket/other', headers: [closed], key: allowed });
    expect(errorCode(refused)).toBe('AccessDenied');
    await s3Api.put('/bucket/open', 'y');
    expect(await anonymous(s3Api, 'GET', '/bucket/open')).toBe(403);
  });

  test('is kept by multipart uploads', async () => {
    await using s3Api = await startWithAcls();
    const [id] = elementTexts((await s3Api.post('/bucket/big?uploads', '', [acl('public-read')])).text, 'UploadId');
    const part = await s3Api.put(`/bucket/big?partNumber=1&uploadId=${id}`, 'x');
    const parts = `<Part><PartNumber>1</PartNumber><ETag>${part.headers.get('etag')}</ETag></Part>`;
    const document = `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`;
    expect((await s3Api.post(`/bucket/big?uploadId=${id}`, document)).status).toBe(200);
    expect(await anonymous(s3Api, 'GET', '/bucket/big')).toBe(200);
  });

  test('needs s3:PutObjectAcl if it grants something to others', async () => {
    await using s3Api = await startWithAcls();
    const key = await s3Api.createKey('ann', [{ Effect: 'Allow', Action: 's3:PutObject', Resource: '*' }]);
    const put = (value: string) => s3Api.ask({ method: 'PUT', target: '/bucket/a', headers: [acl(value)], key });
    expect([(await put('private')).status, (await put('public-read')).status]).toEqual([200, 403]);
  });
});

describe('the ACL of a bucket', () => {
  test('lets everybody list it, and create objects but not replace them', async () => {
    await using s3Api = await startWithAcls();
    await s3Api.put('/bucket/mine', 'x');
    expect(await anonymous(s3Api, 'GET', '/bucket')).toBe(403);
    await s3Api.put('/bucket?acl', '', [acl('public-read')]);
    expect(await anonymous(s3Api, 'GET', '/bucket')).toBe(200);
    expect(await anonymous(s3Api, 'PUT', '/bucket/new')).toBe(403);
    await s3Api.put('/bucket?acl', '', [acl('public-read-write')]);
    expect(await anonymous(s3Api, 'PUT', '/bucket/new')).toBe(200);
    expect(await anonymous(s3Api, 'PUT', '/bucket/mine')).toBe(403);
    expect(await anonymous(s3Api, 'DELETE', '/bucket/mine')).toBe(403);
    expect(await anonymous(s3Api, 'GET', '/bucket/mine')).toBe(403);
    expect((await s3Api.get('/bucket/mine')).text).toBe('x');
  });

  test('reveals which keys are missing to those who may list them', async () => {
    await using s3Api = await startWithAcls();
    await s3Api.put('/bucket/mine', 'x');
    await s3Api.put('/bucket?acl', '', [acl('public-read')]);
    expect(await anonymous(s3Api, 'GET', '/bucket/none')).toBe(404);
    expect(await anonymous(s3Api, 'GET', '/bucket/mine')).toBe(403);
    expect(await anonymous(s3Api, 'GET', '/bucket/mine?versionId=null')).toBe(403);
    expect(await anonymous(s3Api, 'GET', '/bucket/none?versionId=null')).toBe(403);
  });

  test('does not let others change the multipart uploads of the owner', async () => {
    await using s3Api = await startWithAcls();
    await s3Api.put('/bucket?acl', '', [acl('public-read-write')]);
    const [id] = elementTexts((await s3Api.post('/bucket/big?uploads')).text, 'UploadId');
    const part = `/bucket/big?partNumber=1&uploadId=${id}`;
    expect((await s3Api.put(part, 'x')).status).toBe(200);
    expect(await anonymous(s3Api, 'PUT', part)).toBe(403);
    const key = await s3Api.createKey('ann', [{ Effect: 'Allow', Action: 's3:ListAllMyBuckets', Resource: '*' }]);
    const parts = '<Part><PartNumber>1</PartNumber><ETag>a</ETag></Part>';
    const body = `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`;
    const completed = await s3Api.ask({ method: 'POST', target: `/bucket/big?uploadId=${id}`, body, key });
    expect(errorCode(completed)).toBe('AccessDenied');
  });

  test('and those of its objects have no effect if BucketOwnerEnforced is set', async () => {
    await using s3Api = await startWithAcls();
    await s3Api.put('/bucket/open', 'x', [acl('public-read')]);
    const rule = '<Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule>';
    await s3Api.put('/bucket?ownershipControls', `<OwnershipControls>${rule}</OwnershipControls>`);
    expect(await anonymous(s3Api, 'GET', '/bucket/open')).toBe(403);
    expect(elementTexts((await s3Api.get('/bucket/open?acl')).text, 'Permission')).toEqual(['FULL_CONTROL']);
  });

  test('is accepted when the bucket is created, but not stored if it is public', async () => {
    await using s3Api = await startWithAcls();
    const enforced: Header = ['x-amz-object-ownership', 'BucketOwnerEnforced'];
    expect((await s3Api.put('/open', '', [acl('public-read')])).status).toBe(200);
    await s3Api.delete('/open?publicAccessBlock');
    expect(await anonymous(s3Api, 'GET', '/open')).toBe(403);
    const both = await s3Api.put('/other', '', [acl('public-read'), enforced]);
    expect(errorCode(both)).toBe('InvalidBucketAclWithObjectOwnership');
    await s3Api.put('/other', '', [enforced]);
    expect(errorCode(await s3Api.put('/other/a', 'x', [acl('public-read')]))).toBe('AccessControlListNotSupported');
  });
});

describe.each(['/bucket', '/bucket/key'])('GET and PUT %s?acl', (target) => {
  test('exchange documents with the grants of canned ACLs, as s3cmd setacl does', async () => {
    await using s3Api = await startWithAcls();
    await s3Api.put('/bucket/key', 'x');
    for (const name of ['private', 'public-read', 'authenticated-read', 'public-read-write']) {
      expect((await s3Api.put(`${target}?acl`, '', [acl(name)])).status).toBe(200);
      const { text } = await s3Api.get(`${target}?acl`);
      const permissions = { private: [], 'public-read-write': ['READ', 'WRITE'] }[name] ?? ['READ'];
      expect(elementTexts(text, 'Permission')).toEqual(['FULL_CONTROL', ...permissions]);
      await s3Api.put(`${target}?acl`, '', [acl('private')]);
      expect((await s3Api.put(`${target}?acl`, text)).status).toBe(200);
      expect((await s3Api.get(`${target}?acl`)).text).toBe(text);
    }
  });

  test('refuse other grants', async () => {
    await using s3Api = await startWithAcls();
    await s3Api.put('/bucket/key', 'x');
    const { text } = await s3Api.get(`${target}?acl`);
    const put = (document: string, ...headers: Header[]) => s3Api.put(`${target}?acl`, document, headers);
    expect(errorCode(await put('', acl('public')))).toBe('InvalidArgument');
    expect(errorCode(await put('', acl('log-delivery-write')))).toBe('NotImplemented');
    expect(errorCode(await put('', ['x-amz-grant-read', 'id=somebody']))).toBe('NotImplemented');
    expect(errorCode(await put(''))).toBe('InvalidRequest');
    expect(errorCode(await put(text, acl('private')))).toBe('InvalidRequest');
    expect(errorCode(await put(text.replaceAll('copyset-root', 'somebody')))).toBe('NotImplemented');
    expect(errorCode(await put(text.replace('FULL_CONTROL', 'READ')))).toBe('NotImplemented');
    expect(errorCode(await put('<AccessControlPolicy/>'))).toBe('NotImplemented');
    expect(errorCode(await put('<oops'))).toBe('MalformedXML');
    expect(errorCode(await s3Api.get('/nowhere?acl'))).toBe('NoSuchBucket');
    expect(errorCode(await s3Api.put('/bucket/none?acl', '', [acl('private')]))).toBe('NoSuchKey');
  });
});

describe('the settings of the bucket', () => {
  const block = (name: string) =>
    `<PublicAccessBlockConfiguration><${name}>true</${name}></PublicAccessBlockConfiguration>`;

  test('BlockPublicAcls refuses public ACLs; IgnorePublicAcls makes existing ones ineffective', async () => {
    await using s3Api = await startWithAcls();
    await s3Api.put('/bucket/open', 'x', [acl('public-read')]);
    await s3Api.put('/bucket?publicAccessBlock', block('BlockPublicAcls'));
    expect(errorCode(await s3Api.put('/bucket/a', 'x', [acl('public-read')]))).toBe('AccessDenied');
    expect(errorCode(await s3Api.put('/bucket/open?acl', '', [acl('authenticated-read')]))).toBe('AccessDenied');
    expect(errorCode(await s3Api.put('/bucket?acl', '', [acl('public-read')]))).toBe('AccessDenied');
    expect((await s3Api.put('/bucket/a', 'x', [acl('private')])).status).toBe(200);
    expect(await anonymous(s3Api, 'GET', '/bucket/open')).toBe(200);
    await s3Api.put('/bucket?publicAccessBlock', block('IgnorePublicAcls'));
    expect(await anonymous(s3Api, 'GET', '/bucket/open')).toBe(403);
  });

  test('BucketOwnerEnforced disables ACLs', async () => {
    await using s3Api = await startWithAcls();
    await s3Api.put('/bucket/open', 'x', [acl('public-read')]);
    const rule = '<Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule>';
    await s3Api.put('/bucket?ownershipControls', `<OwnershipControls>${rule}</OwnershipControls>`);
    expect(await anonymous(s3Api, 'GET', '/bucket/open')).toBe(403);
    const requests = ['/bucket/a', '/bucket/open?acl', '/bucket?acl'];
    for (const target of requests) {
      expect(errorCode(await s3Api.put(target, '', [acl('public-read')]))).toBe('AccessControlListNotSupported');
      expect((await s3Api.put(target, '', [acl('bucket-owner-full-control')])).status).toBe(200);
    }
    expect((await s3Api.put('/bucket/a', 'x')).status).toBe(200);
  });
});
