import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../base/bytes.ts';
import { uriEncode } from '../../contracts/s3/sigv4/canonical.ts';
import { toFailure } from './errors.ts';
import { bucketOfHost, HeaderFields, parseHead, parseTarget } from './request.ts';

function keyOf(raw: string): string | undefined {
  const { target } = parseTarget(raw);
  return target.level === 'object' ? target.key : undefined;
}

function refusal(raw: string): string {
  try {
    parseTarget(raw);
    return 'accepted';
  } catch (error) {
    return toFailure(error).code;
  }
}

/** One character for each byte, as the HTTP server provides it. */
function asSent(text: string): string {
  return Buffer.from(text, 'utf8').toString('latin1');
}

const key = fc
  .string({ unit: 'binary', minLength: 1, maxLength: 60 })
  .filter((text) => !text.includes('\0') && fromUtf8(utf8(text)) === text);

describe('keys', () => {
  test('are decoded, whichever characters the client encodes', async () => {
    await fc.assert(
      fc.property(key, (text) => {
        expect(keyOf(`/bucket/${uriEncode(text, { keepSlash: true })}`)).toBe(text);
        expect(keyOf(`/bucket/${uriEncode(text, { keepSlash: false })}`)).toBe(text);
        expect(keyOf(`/bucket/${asSent(text).replace(/[%?#]/g, encodeURIComponent)}`)).toBe(text);
      }),
    );
  });

  test.each([
    ['..', '..'],
    ['../../etc/passwd', '../../etc/passwd'],
    ['/', '/'],
    ['//x', '//x'],
    ['a//b', 'a//b'],
    ['.', '.'],
    ['./a', './a'],
    ['a/', 'a/'],
    ['a\\b', 'a\\b'],
    ['%5C', '\\'],
    ['%252e', '%2e'],
    ['%2e%2e', '..'],
    ['%09', '\t'],
    ['%F0%9F%90%B3', '🐳'],
    ['a+b', 'a b'],
    ['a%2Bb', 'a+b'],
    ['a%20b', 'a b'],
    ['%C3%A9', 'é'],
    ['e%CC%81', 'e\u0301'],
    ['%EF%BB%BFx', '\uFEFFx'],
  ])('%s is the key %j', (raw, expected) => {
    expect(keyOf(`/bucket/${raw}`)).toBe(expected);
  });

  test.each([
    ['NUL', '/bucket/a%00b', 'InvalidArgument'],
    ['invalid UTF-8', '/bucket/%ff', 'InvalidURI'],
    ['an overlong form', '/bucket/%C0%AF', 'InvalidURI'],
    ['an encoded surrogate', '/bucket/%ED%A0%80', 'InvalidURI'],
    ['an incomplete escape', '/bucket/%e', 'InvalidURI'],
    ['1,025 bytes', `/bucket/${'k'.repeat(1025)}`, 'KeyTooLongError'],
    ['1,025 bytes in fewer characters', `/bucket/${'%C3%A9'.repeat(512)}x`, 'KeyTooLongError'],
  ])('%s is refused', (_, raw, code) => {
    expect(refusal(raw)).toBe(code);
  });

  test('may have 1,024 bytes', () => {
    expect(keyOf(`/bucket/${'%C3%A9'.repeat(512)}`)).toBe('é'.repeat(512));
  });
});

describe('paths', () => {
  test.each([
    ['/', { level: 'service' }],
    ['/bucket', { level: 'bucket', bucket: 'bucket' }],
    ['/bucket/', { level: 'bucket', bucket: 'bucket' }],
    ['/metrics', { level: 'bucket', bucket: 'metrics' }],
    ['/bucket/key', { level: 'object', bucket: 'bucket', key: 'key' }],
  ])('%s', (raw, target) => {
    expect(parseTarget(raw).target).toEqual(target);
  });

  test.each([
    ['*', 'InvalidURI'],
    ['http://host/bucket', 'InvalidURI'],
    ['/bucket/k#fragment', 'InvalidURI'],
    ['/B', 'InvalidBucketName'],
    ['/a', 'InvalidBucketName'],
    ['/..', 'InvalidBucketName'],
    ['/%62ucket', 'InvalidBucketName'],
    ['/192.168.0.1', 'InvalidBucketName'],
    ['//bucket', 'InvalidBucketName'],
    [`/${'b'.repeat(64)}`, 'InvalidBucketName'],
  ])('%s is refused with %s', (raw, code) => {
    expect(refusal(raw)).toBe(code);
  });
});

describe('queries', () => {
  test('have names and values that are decoded once', () => {
    const { query } = parseTarget('/bucket?prefix=a%252Fb+c&delete&marker=');
    expect([...query]).toEqual([
      ['prefix', 'a%2Fb c'],
      ['delete', ''],
      ['marker', ''],
    ]);
  });

  test.each([
    ['a name twice', '/bucket?prefix=a&prefix=b', 'InvalidArgument'],
    ['the same name in another encoding', '/bucket?prefix=a&pre%66ix=b', 'InvalidArgument'],
    ['an incomplete escape', '/bucket?prefix=%', 'InvalidURI'],
    ['invalid UTF-8', '/bucket?prefix=%ff', 'InvalidURI'],
  ])('%s is refused', (_, raw, code) => {
    expect(refusal(raw)).toBe(code);
  });
});

describe('virtual-hosted requests', () => {
  const domains = ['example.com', 's3.example.com'];

  test.each([
    ['bucket.s3.example.com', 'bucket'],
    ['bucket.s3.example.com:9000', 'bucket'],
    ['Bucket.S3.Example.com.', 'bucket'],
    ['a.b.c.s3.example.com', 'a.b.c'],
    ['bucket.example.com', 'bucket'],
    ['s3.example.com', undefined],
    ['example.com:80', undefined],
    ['bucket.example.org', undefined],
    ['notexample.com', undefined],
    ['127.0.0.1:9000', undefined],
    ['[::1]:9000', undefined],
    ['localhost', undefined],
    ['', undefined],
  ])('the host %s names the bucket %s', (host, bucket) => {
    expect(bucketOfHost([host], domains)).toBe(bucket);
  });

  test('without domains, no host names a bucket', () => {
    expect(bucketOfHost(['bucket.s3.example.com'], [])).toBeUndefined();
  });

  function targetAt(host: string, target: string) {
    return parseHead({ method: 'GET', target, headers: new HeaderFields(['host', host]) }, domains).target;
  }

  test('a virtual-hosted request has only the key in its path', () => {
    expect(targetAt('my.bucket.s3.example.com', '/a/b%20c')).toEqual({
      level: 'object',
      bucket: 'my.bucket',
      key: 'a/b c',
    });
    expect(targetAt('bucket.s3.example.com', '/')).toEqual({ level: 'bucket', bucket: 'bucket' });
    expect(targetAt('bucket.s3.example.com', '//')).toEqual({ level: 'object', bucket: 'bucket', key: '/' });
    expect(targetAt('s3.example.com', '/bucket/key')).toEqual({ level: 'object', bucket: 'bucket', key: 'key' });
    expect(targetAt('s3.example.com', '/')).toEqual({ level: 'service' });
  });

  test('a host with an invalid bucket name is refused', () => {
    expect(() => targetAt('b_d.s3.example.com', '/key')).toThrow('Invalid bucket name');
    expect(() => targetAt('x.s3.example.com', '/key')).toThrow('Invalid bucket name');
  });
});

test('a header that is repeated very often is not copied for each repetition', () => {
  // Copying would take hours.
  const headers = new HeaderFields(Array.from({ length: 1_000_000 }, (_, at) => (at % 2 === 0 ? 'X-Amz-A' : 'b')));
  expect(headers.all('x-amz-a').length).toBe(500_000);
});
