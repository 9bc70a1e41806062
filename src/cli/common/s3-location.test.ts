import { expect, test } from 'vitest';
import { parseLocation, parseS3Location, prefixBelow } from './s3-location.ts';

test('text with s3:// is an object, other text is a local path', () => {
  expect(parseLocation('s3://bucket/a//b')).toEqual({ kind: 'remote', bucket: 'bucket', key: 'a//b' });
  expect(parseLocation('s3://bucket')).toEqual({ kind: 'remote', bucket: 'bucket', key: '' });
  for (const path of ['bucket/key', './s3:', '/a', './s3a://x', './~/x', '~$notes.docx', './at-12:30', 'a/b:c'])
    expect(parseLocation(path)).toEqual({ kind: 'local', path });
  for (const none of ['', 'a\0b']) expect(() => parseLocation(none)).toThrow('must not be empty');
});

test.each(['s3a://b/', 'S3://b', 'gs://b/k', 'file:///a', 's3:/b/k', '~', '~/x'])('%s is no local path', (text) => {
  expect(() => parseLocation(text)).toThrow('put ./ before it');
});

test.each(['remote:bucket/x', 'user@host:/data', 's3:bucket/b', 'remote:'])('%s is for another tool', (text) => {
  expect(() => parseLocation(text)).toThrow('objects are at s3://BUCKET/KEY');
});

test.each(['minio01:9000/backup', '127.0.0.10:9000/backup', 'node01:22/data'])('%s names a host', (text) => {
  expect(() => parseLocation(text)).toThrow('put ./ before it');
});

test('s3:// is optional if only objects are allowed', () => {
  expect(parseS3Location('bucket/k')).toEqual(parseS3Location('s3://bucket/k'));
  expect(parseS3Location('bucket/')).toEqual({ kind: 'remote', bucket: 'bucket', key: '' });
});

test.each(['', '/x', 's3:///x', 's3://', 'm/x', 'a b/x', '../x', '-ab/x'])('%j has no valid bucket name', (text) => {
  expect(() => parseS3Location(text)).toThrow('has no valid bucket name; expected s3://BUCKET/KEY');
});

test('keys under a key start with it and a slash', () => {
  expect(['', 'a', 'a/', 'a//'].map(prefixBelow)).toEqual(['', 'a/', 'a/', 'a//']);
});
