import { describe, expect, test } from 'vitest';
import { isCopysetError } from '../../base/errors.ts';
import { actions } from '../../contracts/policy/action.ts';
import { toFailure } from './errors.ts';
import { type AnyOperation, emptyReply, type Operation } from './operation.ts';
import { operations } from './operations/operations.ts';
import { type BucketTarget, HeaderFields, parseTarget } from './request.ts';
import { RouteTable } from './routes.ts';

const table = new RouteTable(operations);

function match(method: string, target: string, headers: Readonly<Record<string, string>> = {}): AnyOperation {
  const head = { method, target, headers: new HeaderFields(Object.entries(headers).flat()) };
  return table.match(head, parseTarget(target));
}

function refusal(...request: Parameters<typeof match>): { code: string; message: string } {
  try {
    return { code: 'accepted', message: match(...request).name };
  } catch (error) {
    return toFailure(error);
  }
}

const copySource = { 'x-amz-copy-source': 'b/k' };

test.each([
  ['GET', '/', {}, 'ListBuckets'],
  ['GET', '/?x-id=ListBuckets', {}, 'ListBuckets'],
  ['PUT', '/bucket', {}, 'CreateBucket'],
  ['HEAD', '/bucket/', {}, 'HeadBucket'],
  ['DELETE', '/bucket', {}, 'DeleteBucket'],
  ['GET', '/bucket?location', {}, 'GetBucketLocation'],
  ['GET', '/bucket?list-type=2&prefix=a&delimiter=/&encoding-type=url', {}, 'ListObjectsV2'],
  ['GET', '/bucket', {}, 'ListObjects'],
  ['GET', '/bucket?marker=a&delimiter=/', {}, 'ListObjects'],
  ['GET', '/bucket?versions&prefix=a', {}, 'ListObjectVersions'],
  ['PUT', '/bucket?versioning', {}, 'PutBucketVersioning'],
  ['DELETE', '/bucket?policy', {}, 'DeleteBucketPolicy'],
  ['GET', '/bucket?lifecycle', {}, 'GetBucketLifecycleConfiguration'],
  ['GET', '/bucket?uploads', {}, 'ListMultipartUploads'],
  ['POST', '/bucket?delete', {}, 'DeleteObjects'],
  ['PUT', '/bucket/key', {}, 'PutObject'],
  [
    'PUT',
    '/bucket/key',
    { 'x-amz-meta-a': 'b', 'x-amz-acl': 'private', 'x-amz-checksum-crc32': 'AAAAAA==' },
    'PutObject',
  ],
  ['PUT', '/bucket/key', { 'x-amz-tagging': 'a=b', 'if-none-match': '*' }, 'PutObject'],
  ['PUT', '/bucket/key', copySource, 'CopyObject'],
  ['PUT', '/bucket/key', { ...copySource, 'x-amz-copy-source-if-match': '"a"' }, 'CopyObject'],
  ['PUT', '/bucket/key?tagging&versionId=1', {}, 'PutObjectTagging'],
  ['GET', '/bucket/key', { 'if-match': '"a"', 'x-amz-checksum-mode': 'ENABLED', range: 'bytes=0-1' }, 'GetObject'],
  ['GET', '/bucket/key?partNumber=1&versionId=1&response-content-type=a', {}, 'GetObject'],
  ['GET', '/bucket/key?attributes', { 'x-amz-object-attributes': 'ETag' }, 'GetObjectAttributes'],
  ['HEAD', '/bucket/key', {}, 'HeadObject'],
  ['DELETE', '/bucket/key?versionId=1', {}, 'DeleteObject'],
  ['DELETE', '/bucket/key', {}, 'DeleteObject'],
  ['POST', '/bucket/key?uploads', { 'x-amz-checksum-algorithm': 'CRC32' }, 'CreateMultipartUpload'],
  ['PUT', '/bucket/key', { 'x-amz-metadata-directive': 'REPLACE' }, 'PutObject'],
  ['PUT', '/bucket/key?partNumber=1&uploadId=x', {}, 'UploadPart'],
  ['PUT', '/bucket/key?partNumber=1&uploadId=x', copySource, 'UploadPartCopy'],
  ['POST', '/bucket/key?uploadId=x', {}, 'CompleteMultipartUpload'],
  ['POST', '/bucket/key?uploadId=x', { 'x-amz-checksum-type': 'COMPOSITE' }, 'CompleteMultipartUpload'],
  ['DELETE', '/bucket/key?uploadId=x', {}, 'AbortMultipartUpload'],
  ['GET', '/bucket/key?uploadId=x', {}, 'ListParts'],
] as const)('%s %s %j is %s', (method, target, headers, name) => {
  expect(match(method, target, headers).name).toBe(name);
});

test.each([
  ['GET', '/bucket/key?torrent', 'GetObjectTorrent'],
  ['GET', '/bucket?analytics&id=1', 'GetBucketAnalyticsConfiguration'],
  ['GET', '/bucket?analytics', 'ListBucketAnalyticsConfigurations'],
  ['PUT', '/bucket?website', 'PutBucketWebsite'],
  ['DELETE', '/bucket?website', 'DeleteBucketWebsite'],
  ['POST', '/WriteGetObjectResponse', 'WriteGetObjectResponse'],
  ['POST', '/bucket/key', 'POST on an object'],
  ['POST', '/', 'POST on the service'],
  ['PATCH', '/bucket/key', 'PATCH on an object'],
])('%s %s is not supported; the error names %s', (method, target, name) => {
  expect(refusal(method, target)).toMatchObject({ code: 'NotImplemented', message: `${name} is not supported` });
});

describe('query parameters', () => {
  test.each([
    ['GET', '/bucket/key?x=1&response-x=2', 'GetObject'],
    ['GET', '/bucket?list-type=2&id=1', 'ListObjectsV2'],
    ['HEAD', '/bucket?x', 'HeadBucket'],
  ])('%s %s: unknown ones are ignored', (method, target, name) => {
    expect(match(method, target).name).toBe(name);
  });

  test.each([
    ['GET', '/bucket?versions&list-type=2', 'ListObjectsV2 with ?versions'],
    ['HEAD', '/bucket/key?retention', 'HeadObject with ?retention'],
    ['PUT', '/bucket/key?x', 'PutObject with ?x'],
    ['PUT', '/bucket/key?versionId=1', 'PutObject with ?versionId'],
    ['POST', '/bucket?delete&x', 'DeleteObjects with ?x'],
    ['DELETE', '/bucket?x=1', 'DeleteBucket with ?x'],
  ])('%s %s is refused', (method, target, named) => {
    expect(refusal(method, target)).toMatchObject({ code: 'NotImplemented', message: `${named} is not supported` });
  });
});

describe('headers', () => {
  test.each([
    ['GET', '/bucket/key', { 'x-amz-api-version': '2006-03-01', 'x-amz-te': 'append-md5' }],
    ['GET', '/bucket', { 'x-amz-optional-object-attributes': 'RestoreStatus' }],
    ['GET', '/bucket/key', { 'x-amz-checksum-crc32': 'AAAAAA==', 'x-amz-checksum-crc16': 'AA==' }],
    ['GET', '/bucket/key', { 'x-amz-sdk-checksum-algorithm': 'CRC32', 'x-amz-request-payer': 'requester' }],
    ['DELETE', '/bucket/key', { 'x-amz-bypass-governance-retention': 'true' }],
    ['PUT', '/bucket/key', { 'x-amz-storage-class': 'STANDARD_IA', 'x-amz-checksum-algorithm': 'crc32' }],
    ['PUT', '/bucket/key', { 'x-amz-acl': 'Bucket-Owner-Full-Control', 'x-amz-object-lock-legal-hold': 'OFF' }],
    ['PUT', '/bucket', { 'x-amz-bucket-object-lock-enabled': 'False' }],
  ] as const)('%s %s %j is accepted', (method, target, headers) => {
    expect(() => match(method, target, headers)).not.toThrow();
  });

  test.each([
    ['PUT', '/bucket?versioning', { 'x-amz-acl': 'public-read' }],
    ['PUT', '/bucket/key', { 'x-amz-grant-read': 'id=somebody' }],
    ['PUT', '/bucket/key?tagging', { 'x-amz-object-lock-mode': 'GOVERNANCE' }],
    ['PUT', '/bucket?versioning', { 'x-amz-bucket-object-lock-enabled': 'true' }],
    ['PUT', '/bucket/key', { 'x-amz-server-side-encryption-unknown': 'AES256' }],
    ['GET', '/bucket', { 'x-amz-server-side-encryption-customer-algorithm': 'AES256' }],
    ['PUT', '/bucket/key', { 'x-amz-write-offset-bytes': '5' }],
    ['PUT', '/bucket/key', { 'content-range': 'bytes 0-1/2' }],
    ['PUT', '/bucket/key', { 'x-amz-checksum-crc16': 'AA==' }],
    ['PUT', '/bucket/key', { 'if-unmodified-since': 'Sat, 19 Dec 2026 17:00:00 GMT' }],
    ['DELETE', '/bucket/key', { 'if-none-match': '*' }],
    ['DELETE', '/bucket/key', { 'x-amz-if-match-size': '1' }],
  ] as const)('%s %s %j is refused', (method, target, headers) => {
    const { code, message } = refusal(method, target, headers);
    expect([code, message]).toEqual(['NotImplemented', expect.stringContaining(`with ${Object.keys(headers)[0]} is`)]);
  });
});

describe('registration', () => {
  const good = {
    name: 'Good',
    level: 'bucket',
    method: 'GET',
    action: 's3:ListBucket',
    body: 'none',
    handle: async () => emptyReply(200),
  } as const satisfies Operation<BucketTarget>;

  test('every operation has a declared action and a unique name', () => {
    for (const { action } of operations) expect(actions).toContain(action);
    expect(new Set(operations.map(({ name }) => name)).size).toBe(operations.length);
  });

  test('a route without an action cannot be registered', () => {
    const { action: _, ...rest } = good;
    // @ts-expect-error the compiler refuses it first
    const withoutAction: Operation<BucketTarget> = rest;
    expect(() => new RouteTable([withoutAction])).toThrow('a declared action');
    // @ts-expect-error an action that nobody declared
    const invented: Operation<BucketTarget> = { ...good, action: 's3:Anything' };
    expect(() => new RouteTable([invented])).toThrow('a declared action');
  });

  test('two operations cannot share a route', () => {
    expect(() => new RouteTable([good, { ...good, name: 'Other' }])).toThrowError(
      expect.toSatisfy((error) => isCopysetError(error, 'bug')),
    );
    expect(() => new RouteTable([good, { ...good, name: 'Other', when: { query: { x: true } } }])).not.toThrow();
  });
});
