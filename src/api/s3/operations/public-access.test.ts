import { expect, test } from 'vitest';
import { elementTexts, errorCode, startTestS3Api, type TestS3Api } from '../../../../test/support/s3-api.ts';

const publicPolicy = JSON.stringify({
  Version: '2012-10-17',
  Statement: { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::bucket/*' },
});

function block(...settings: readonly string[]): string {
  const elements = settings.map((name) => `<${name}>true</${name}>`).join('');
  return `<PublicAccessBlockConfiguration>${elements}</PublicAccessBlockConfiguration>`;
}

async function anonymousStatus(s3Api: TestS3Api): Promise<number> {
  const response = await fetch(`http://127.0.0.1:${s3Api.server.address.port}/bucket/key`);
  await response.arrayBuffer();
  return response.status;
}

test('BlockPublicPolicy refuses public policies', async () => {
  await using s3Api = await startTestS3Api();
  expect((await s3Api.put('/bucket?publicAccessBlock', block('BlockPublicPolicy'))).status).toBe(200);
  const { text } = await s3Api.get('/bucket?publicAccessBlock');
  expect(text).toContain('<BlockPublicPolicy>true</BlockPublicPolicy>');
  expect(text).toContain('<RestrictPublicBuckets>false</RestrictPublicBuckets>');
  expect(errorCode(await s3Api.put('/bucket?policy', publicPolicy))).toBe('AccessDenied');
  expect((await s3Api.delete('/bucket?publicAccessBlock')).status).toBe(204);
  expect(errorCode(await s3Api.get('/bucket?publicAccessBlock'))).toBe('NoSuchPublicAccessBlockConfiguration');
  expect((await s3Api.put('/bucket?policy', publicPolicy)).status).toBe(204);
});

test('RestrictPublicBuckets keeps a public policy for access keys and ends anonymous access', async () => {
  await using s3Api = await startTestS3Api();
  await s3Api.put('/bucket/key', 'hello');
  await s3Api.put('/bucket?policy', publicPolicy);
  expect(await anonymousStatus(s3Api)).toBe(200);
  await s3Api.put('/bucket?publicAccessBlock', block('RestrictPublicBuckets'));
  expect(await anonymousStatus(s3Api)).toBe(403);
  const key = await s3Api.createKey('ann', [{ Effect: 'Allow', Action: 's3:ListBucket', Resource: '*' }]);
  expect((await s3Api.ask({ method: 'GET', target: '/bucket/key', key })).status).toBe(200);
});

test('ownership controls can be set and deleted', async () => {
  await using s3Api = await startTestS3Api();
  const put = (value: string) =>
    s3Api.put(
      '/bucket?ownershipControls',
      `<OwnershipControls><Rule><ObjectOwnership>${value}</ObjectOwnership></Rule></OwnershipControls>`,
    );
  const ownership = async () => elementTexts((await s3Api.get('/bucket?ownershipControls')).text, 'ObjectOwnership');
  expect(await ownership()).toEqual(['BucketOwnerPreferred']);
  expect((await put('BucketOwnerEnforced')).status).toBe(200);
  expect(await ownership()).toEqual(['BucketOwnerEnforced']);
  expect((await s3Api.delete('/bucket?ownershipControls')).status).toBe(204);
  const deleted = await s3Api.get('/bucket?ownershipControls');
  expect([deleted.status, errorCode(deleted)]).toEqual([404, 'OwnershipControlsNotFoundError']);
  expect((await s3Api.put('/bucket/key', '', [['x-amz-acl', 'public-read']])).status).toBe(200);
  expect((await put('ObjectWriter')).status).toBe(200);
  expect(await ownership()).toEqual(['ObjectWriter']);
  expect(errorCode(await put('Nobody'))).toBe('InvalidArgument');
  await s3Api.delete('/bucket?publicAccessBlock');
  await s3Api.put('/bucket?acl', '', [['x-amz-acl', 'public-read']]);
  expect(errorCode(await put('BucketOwnerEnforced'))).toBe('InvalidBucketAclWithObjectOwnership');
});

test('a new bucket ignores public ACLs until its owner allows them, and the uploads succeed', async () => {
  await using s3Api = await startTestS3Api();
  const headers = [['x-amz-acl', 'public-read']] as const;
  const key = await s3Api.createKey('app', [{ Effect: 'Allow', Action: 's3:PutObject', Resource: '*' }]);
  const upload = async () =>
    (await s3Api.ask({ method: 'PUT', target: '/new/by-app', body: 'x', headers, key })).status;
  const url = `http://127.0.0.1:${s3Api.server.address.port}/new`;
  const statuses = () =>
    Promise.all(['', '/by-owner', '/by-app'].map(async (path) => (await fetch(url + path, { method: 'HEAD' })).status));
  expect((await s3Api.put('/new', '', headers)).status).toBe(200);
  expect([(await s3Api.put('/new/by-owner', 'x', headers)).status, await upload()]).toEqual([200, 200]);
  expect(await statuses()).toEqual([403, 403, 403]);
  await s3Api.delete('/new?publicAccessBlock');
  expect(await statuses()).toEqual([403, 403, 403]);
  await s3Api.put('/new?acl', '', headers);
  expect([(await s3Api.put('/new/by-owner', 'x', headers)).status, await upload()]).toEqual([200, 403]);
  expect(await statuses()).toEqual([200, 200, 403]);
});

test('tightening a new bucket publishes nothing, and only IgnorePublicAcls=false lets uploads publish', async () => {
  await using s3Api = await startTestS3Api();
  const upload = () => s3Api.put('/bucket/key', 'x', [['x-amz-acl', 'public-read']]);
  await s3Api.put('/bucket?publicAccessBlock', block('BlockPublicPolicy'));
  await upload();
  expect(await anonymousStatus(s3Api)).toBe(403);
  // Terraform sends every setting that its user has left out as false.
  await s3Api.put('/bucket?publicAccessBlock', block('IgnorePublicAcls').replace('true', 'false'));
  expect(await anonymousStatus(s3Api)).toBe(403);
  await upload();
  expect(await anonymousStatus(s3Api)).toBe(200);
});

test('no public ACL that a bucket has ignored takes effect later', async () => {
  await using s3Api = await startTestS3Api();
  const headers = [['x-amz-acl', 'public-read']] as const;
  await s3Api.put('/bucket/key', 'x');
  // rclone creates the bucket before each upload.
  for (const target of ['/new', '/new', '/bucket?acl', '/bucket/key?acl'])
    expect((await s3Api.put(target, '', headers)).status).toBe(200);
  const ofTerraform = block('IgnorePublicAcls', 'BlockPublicAcls', 'BlockPublicPolicy').replace('true', 'false');
  for (const name of ['new', 'bucket'])
    expect((await s3Api.put(`/${name}?publicAccessBlock`, ofTerraform)).status).toBe(200);
  const statusOf = async (path: string) =>
    (await fetch(`http://127.0.0.1:${s3Api.server.address.port}${path}`, { method: 'HEAD' })).status;
  expect(await Promise.all(['/new', '/bucket', '/bucket/key'].map(statusOf))).toEqual([403, 403, 403]);
});
