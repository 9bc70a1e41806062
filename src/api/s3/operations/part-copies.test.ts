import { afterAll, beforeAll, expect, test } from 'vitest';
import { elementTexts, errorCode, startTestS3Api, type TestS3Api } from '../../../../test/support/s3-api.ts';
import { seededRandom } from '../../../base/random.ts';

let s3Api: TestS3Api;
const bytes = seededRandom(7).bytes(6 * 2 ** 20);

beforeAll(async () => {
  s3Api = await startTestS3Api();
  await s3Api.put('/bucket/source', bytes);
});

afterAll(async () => {
  await s3Api.server.abort();
});

async function start(key: string): Promise<string> {
  return elementTexts((await s3Api.post(`/bucket/${key}?uploads`)).text, 'UploadId')[0] as string;
}

function copyPart(target: string, ...headers: (readonly [string, string])[]) {
  return s3Api.put(target, '', [['x-amz-copy-source', 'bucket/source'], ...headers]);
}

test('a range or a whole object can be copied to a part', async () => {
  const id = await start('joined');
  const etags = [];
  const range = ['x-amz-copy-source-range', `bytes=1-${5 * 2 ** 20}`] as const;
  for (const [at, headers] of [[range], []].entries()) {
    const { status, text } = await copyPart(`/bucket/joined?partNumber=${at + 1}&uploadId=${id}`, ...headers);
    expect([status, text]).toEqual([200, expect.stringContaining('<CopyPartResult')]);
    etags.push(elementTexts(text, 'ETag')[0]);
  }
  const parts = etags.map((etag, at) => `<Part><PartNumber>${at + 1}</PartNumber><ETag>${etag}</ETag></Part>`);
  const document = `<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`;
  expect((await s3Api.post(`/bucket/joined?uploadId=${id}`, document)).status).toBe(200);
  const expected = Buffer.concat([bytes.subarray(1, 5 * 2 ** 20 + 1), bytes]);
  expect((await s3Api.get('/bucket/joined')).body.equals(expected)).toBe(true);
});

test.each([
  ['bytes=0-', 'InvalidArgument'],
  ['bytes=-5', 'InvalidArgument'],
  ['bytes=5-2', 'InvalidArgument'],
  ['0-5', 'InvalidArgument'],
  ['bytes=0-1,3-4', 'InvalidArgument'],
  [`bytes=0-${bytes.byteLength}`, 'InvalidArgument'],
])('the range %s is refused', async (range, code) => {
  const id = await start('refused');
  const target = `/bucket/refused?partNumber=1&uploadId=${id}`;
  expect(errorCode(await copyPart(target, ['x-amz-copy-source-range', range]))).toBe(code);
  expect(elementTexts((await s3Api.get(`/bucket/refused?uploadId=${id}`)).text, 'PartNumber')).toEqual([]);
});

test('a failed condition, a missing source and a missing upload are reported', async () => {
  const id = await start('failed');
  const target = `/bucket/failed?partNumber=1&uploadId=${id}`;
  const other = ['x-amz-copy-source-if-match', '"other"'] as const;
  expect(errorCode(await copyPart(target, other))).toBe('PreconditionFailed');
  expect(errorCode(await s3Api.put(target, '', [['x-amz-copy-source', 'bucket/none']]))).toBe('NoSuchKey');
  const gone = `/bucket/failed?partNumber=1&uploadId=${'0'.repeat(16)}`;
  expect(errorCode(await copyPart(gone))).toBe('NoSuchUpload');
  expect(errorCode(await copyPart(`/bucket/failed?partNumber=0&uploadId=${id}`))).toBe('InvalidArgument');
});

test('the response contains the copied version', async () => {
  await s3Api.put('/versions', '');
  await s3Api.put(
    '/versions?versioning',
    '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>',
  );
  const version = (await s3Api.put('/versions/key', 'old')).headers.get('x-amz-version-id');
  await s3Api.put('/versions/key', 'new');
  const target = `/bucket/versioned?partNumber=1&uploadId=${await start('versioned')}`;
  const copied = await s3Api.put(target, '', [['x-amz-copy-source', `versions/key?versionId=${version}`]]);
  expect(copied.headers.get('x-amz-copy-source-version-id')).toBe(version);
});

test('a delete marker is refused as the source, also by CopyObject', async () => {
  await s3Api.put('/marked', '');
  await s3Api.put('/marked?versioning', '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>');
  const marker = (await s3Api.delete('/marked/key')).headers.get('x-amz-version-id');
  const source = [['x-amz-copy-source', `marked/key?versionId=${marker}`]] as const;
  for (const target of [`/bucket/marked?partNumber=1&uploadId=${await start('marked')}`, '/bucket/marked']) {
    const refused = await s3Api.put(target, '', source);
    expect([refused.status, errorCode(refused)]).toEqual([400, 'InvalidRequest']);
    expect(errorCode(await s3Api.put(target, '', [['x-amz-copy-source', 'marked/key']]))).toBe('NoSuchKey');
  }
});
