import { expect, test } from 'vitest';
import { describePolicy, placeOf, policyOf, reformat } from './templates.ts';

test('wildcards in a prefix match only themselves', () => {
  const policy = policyOf({ name: 'prefix', bucket: 'runs', prefix: 'a*?/' });
  expect(policy).toContain(`"arn:aws:s3:::runs/a$\{*}$\{?}/*"`);
  expect(describePolicy(reformat(policy, 2))).toBe('Read and write s3://runs/a*?/');
});

test.each([
  ['s3://models', 'team-a', ''],
  [' models/ ', '/team-a/*', ''],
  ['arn:aws:s3:::models/*', 's3://models/team-a/', ''],
  ['s3://models/other', 'team-a/', 'other/'],
])('the bucket %j with the prefix %j is understood', (bucket, prefix, rest) => {
  expect(placeOf({ bucket, prefix })).toEqual({ bucket: 'models', prefix: 'team-a/', rest });
});

test('a policy that allows more than a template is not described as that template', () => {
  const read = policyOf({ name: 'read', bucket: 'runs', prefix: '' });
  const prefix = policyOf({ name: 'prefix', bucket: 'runs', prefix: 'a/' });
  expect(describePolicy(read)).toBe('Read s3://runs');
  expect(describePolicy(read.replace('s3:GetObjectTagging', 's3:*'))).toBe('Custom policy');
  expect(describePolicy(read.replaceAll('runs', '*'))).toBe('Custom policy');
  expect(describePolicy(prefix.replaceAll('a/', '*/'))).toBe('Custom policy');
});
