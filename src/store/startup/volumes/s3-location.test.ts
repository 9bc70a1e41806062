import { expect, test } from 'vitest';
import { checkS3Location } from './s3-location.ts';

test.each([
  ['s3://b/p?capacity=1GiB', 'number of GiB'],
  ['s3://b/p?capacity=0', 'number of GiB'],
  ['s3://b/p?copis=2', 'unknown option "copis"'],
  ['s3://key:sec/ret@b/p', /^write only the bucket/],
])('a new volume at %s is refused', (url, message) => {
  expect(() => checkS3Location(url)).toThrow(message);
});

test('all documented options are accepted', () => {
  const options = 'endpoint=http://host:1&credentials=f&region=r&capacity=0.5&copies=3&ca=f';
  expect(() => checkS3Location(`s3://b/p?${options}`)).not.toThrow();
});
