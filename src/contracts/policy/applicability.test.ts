import { expect, test } from 'vitest';
import { emptyContext } from './action.ts';
import { findMisfit } from './applicability.ts';
import { effectOf, parseKeyPolicy, parsePolicy } from './policy.ts';

const [bucket, objects] = ['arn:aws:s3:::data', 'arn:aws:s3:::data/*'];
const textOf = (...Statement: readonly object[]) => JSON.stringify({ Version: '2012-10-17', Statement });
const deny = (fields: object) => textOf({ Effect: 'Deny', Principal: '*', ...fields });
const prefix = { 's3:prefix': 'secret/' };

test.each([
  [{ Action: 's3:DeleteObject', Resource: bucket }, `needs one such as ${objects}`],
  [{ Action: ['s3:DeleteBucket', 's3:DeleteObject*'], Resource: bucket }, 'Action s3:DeleteObject* does not apply'],
  [{ Action: 's3:ListBucketMultipartUploads', Resource: objects }, 'any resource'],
  [{ Action: 's3:PutBucketObjectLockConfiguration', Resource: objects }, 'any resource'],
  [{ Action: 's3:AbortMultipartUpload', NotResource: objects }, 'any resource'],
  [{ Action: 's3:GetObject', Resource: objects, Condition: { StringNotLike: prefix } }, 'key s3:prefix'],
  [
    { Action: 's3:GetObject', Resource: objects, Condition: { StringLike: { 'aws:username': '*', ...prefix } } },
    'key s3:prefix',
  ],
  [{ Action: 's3:*', Resource: objects, Condition: { StringLike: prefix } }, 'key s3:prefix'],
  [
    { Action: 's3:DeleteObject', Resource: objects, Condition: { StringEquals: { 's3:ExistingObjectTag/keep': 'y' } } },
    'key s3:ExistingObjectTag/keep',
  ],
])('%j is refused in a new bucket policy, but not in a stored one', (fields, reason) => {
  expect(() => parsePolicy(deny(fields), 'data')).toThrow(reason);
  expect(parsePolicy(deny(fields), 'data', { isStored: true }).statements).toHaveLength(1);
});

test.each([
  { Action: ['s3:ListBucket', 's3:DeleteObject'], Resource: [bucket, objects] },
  { Action: '*', Resource: bucket },
  { NotAction: 's3:GetObject', NotResource: `${bucket}/public/*` },
  { Action: 's3:RestoreObject', Resource: bucket },
  { Action: 's3:*', Resource: [bucket, objects], Condition: { StringNotEquals: prefix } },
  { Action: 's3:GetObject', Resource: objects, Condition: { StringLikeIfExists: prefix } },
  { Action: 's3:GetObject', Resource: objects, Condition: { Bool: { 'aws:SecureTransport': false } } },
])('%j fits', (fields) => {
  expect(parsePolicy(deny(fields), 'data').statements).toHaveLength(1);
});

test('an Allow for another service grants nothing, and leaves the rest of the policy in force', () => {
  const key = 'arn:aws:kms:us-east-1:123456789012:key/*';
  const policy = parseKeyPolicy(
    textOf(
      { Effect: 'Allow', Action: 'kms:*', Resource: '*', Condition: { StringLike: { 'kms:ViaService': 's3.*' } } },
      { Effect: 'Allow', Action: ['kms:Decrypt', 's3:GetObject'], Resource: [key, objects] },
      { Effect: 'Deny', Action: 'sts:AssumeRole', Resource: '*' },
    ),
  );
  const request = { resource: { bucket: 'data', key: 'a' }, principal: undefined, context: emptyContext };
  const actions = ['s3:GetObject', 's3:PutObject', 'admin:status', 'sts:AssumeRole'] as const;
  expect(actions.map((action) => effectOf(policy, { ...request, action }))).toEqual([
    'Allow',
    undefined,
    undefined,
    'Deny',
  ]);
});

test.each([
  { Effect: 'Deny', Action: 's4:DeleteObject', Resource: '*' },
  { Effect: 'Allow', NotAction: 's4:DeleteObject', Resource: '*' },
  { Effect: 'Allow', Action: 's3:*', NotResource: 'arn:aws:s4:::data/*' },
  { Effect: 'Allow', Action: 's3:GetObjekt', Resource: '*' },
])('%j is still refused', (statement) => {
  expect(() => parseKeyPolicy(textOf(statement))).toThrow('The policy is not valid');
});

test('the conditions of a statement are examined once for an action, however many patterns name it', () => {
  let calls = 0;
  const conditions = [{ key: 's3:prefix', holds: () => ++calls < 0 }] as const;
  const scope = { resources: ['data/*'], isNotResource: false, conditions };
  for (let at = 0; at < 100; at++) expect(findMisfit(['s3:GetObject'], scope, 'data')).toContain('s3:prefix');
  expect(calls).toBe(1);
});

test('a resource that ends with the slash after the bucket names no object', () => {
  const Statement = { Effect: 'Deny', Principal: '*', Action: 's3:DeleteObject', Resource: 'arn:aws:s3:::data/' };
  expect(() => parsePolicy(JSON.stringify({ Statement }), 'data')).toThrow('such as arn:aws:s3:::data/*');
});
