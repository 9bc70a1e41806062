import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { isCopysetError } from '../../base/errors.ts';
import { anonymous, rootIdentity } from '../../store/access/credentials.ts';
import { decide } from '../../store/access/decide.ts';
import { type Action, emptyContext, type Resource } from './action.ts';
import { matchesPattern as matches } from './conditions.ts';
import { parseKeyPolicy, parsePolicy } from './policy.ts';

const all = 'arn:aws:s3:::bucket/*';
const publicRead = { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: all };

function policyText(...statements: readonly object[]): string {
  return JSON.stringify({ Version: '2012-10-17', Statement: statements });
}

function isAllowed(text: string, action: Action, resource: Resource): boolean {
  const policy = parsePolicy(text, 'bucket', { isStored: true });
  return decide(anonymous, action, { resource, policy, context: emptyContext }) === 'allow';
}

const object = { bucket: 'bucket', key: 'a/b' };

describe('what a policy allows', () => {
  test.each([
    ['one action on all objects', publicRead, true],
    ['a list of actions', { ...publicRead, Action: ['s3:PutObject', 's3:GetObject'] }, true],
    ['an action in different case', { ...publicRead, Action: 'S3:getobject' }, true],
    ['a pattern of actions', { ...publicRead, Action: 's3:Get*' }, true],
    ['all S3 actions', { ...publicRead, Action: 's3:*' }, true],
    ['all actions of all services', { ...publicRead, Action: '*' }, true],
    ['a principal by kind', { ...publicRead, Principal: { AWS: '*' } }, true],
    ['a principal in a list', { ...publicRead, Principal: { AWS: ['*'] } }, true],
    ['the prefix of the key', { ...publicRead, Resource: 'arn:aws:s3:::bucket/a/*' }, true],
    ['one character', { ...publicRead, Resource: 'arn:aws:s3:::bucket/a/?' }, true],
    ['another prefix', { ...publicRead, Resource: 'arn:aws:s3:::bucket/b/*' }, false],
    ['a key in different case', { ...publicRead, Resource: 'arn:aws:s3:::bucket/A/*' }, false],
    ['another action', { ...publicRead, Action: 's3:PutObject' }, false],
    ['the bucket alone', { ...publicRead, Resource: 'arn:aws:s3:::bucket' }, false],
  ])('%s', (_, statement, allowed) => {
    expect(isAllowed(policyText(statement), 's3:GetObject', object)).toBe(allowed);
  });

  test('the bucket and its objects are different resources', () => {
    const list = { ...publicRead, Action: 's3:ListBucket', Resource: 'arn:aws:s3:::bucket' };
    expect(isAllowed(policyText(list), 's3:ListBucket', { bucket: 'bucket' })).toBe(true);
    expect(isAllowed(policyText({ ...list, Resource: all }), 's3:ListBucket', { bucket: 'bucket' })).toBe(false);
  });

  test('a policy does not apply to other buckets or to the service', () => {
    const text = policyText({ ...publicRead, Action: '*', Resource: ['arn:aws:s3:::bucket', all] });
    expect(isAllowed(text, 's3:GetObject', { bucket: 'bucket2', key: 'a/b' })).toBe(false);
    expect(isAllowed(text, 's3:ListAllMyBuckets', {})).toBe(false);
  });

  test('NotResource with a variable that the request does not have allows nothing', () => {
    const { Resource: _, ...statement } = publicRead;
    const text = policyText({ ...statement, NotResource: `arn:aws:s3:::bucket/\${aws:username}/*` });
    expect(isAllowed(text, 's3:GetObject', object)).toBe(false);
  });

  test('Deny beats Allow in any order', () => {
    const deny = { ...publicRead, Effect: 'Deny', Resource: 'arn:aws:s3:::bucket/a/*' };
    for (const text of [policyText(publicRead, deny), policyText(deny, publicRead)]) {
      expect(isAllowed(text, 's3:GetObject', object)).toBe(false);
      expect(isAllowed(text, 's3:GetObject', { bucket: 'bucket', key: 'c' })).toBe(true);
    }
  });

  test('the root user needs no Allow, and a Deny stops it except on the policy itself', () => {
    const statement = { ...publicRead, Effect: 'Deny', Action: 's3:Put*', Resource: 'arn:aws:s3:::bucket' };
    const policy = parsePolicy(policyText(statement), 'bucket');
    const rules = { resource: { bucket: 'bucket' }, policy, context: emptyContext };
    const actions = ['s3:ListBucket', 's3:PutBucketAcl', 's3:PutBucketPolicy'] as const;
    expect(actions.map((action) => decide(rootIdentity('AKID'), action, rules))).toEqual(['allow', 'deny', 'allow']);
  });

  test('a policy without Version is valid, and has no variables', () => {
    const key = `\${aws:username}`;
    const text = JSON.stringify({ Statement: { ...publicRead, Resource: `arn:aws:s3:::bucket/${key}` } });
    expect(isAllowed(text, 's3:GetObject', { bucket: 'bucket', key })).toBe(true);
  });

  test('actions of S3 that the store lacks are valid, and grant nothing', () => {
    const lacking = ['s3:PutMetricsConfiguration', 's3:bypassgovernanceretention', 's3:Replicate*'];
    expect(isAllowed(policyText({ ...publicRead, Action: lacking }), 's3:GetObject', object)).toBe(false);
    const others = { ...publicRead, Action: undefined, NotAction: lacking };
    expect(isAllowed(policyText(others), 's3:GetObject', object)).toBe(true);
  });

  test('an ARN can contain a variable in any part', () => {
    const Condition = { ArnLike: { 'aws:PrincipalArn': `arn:aws:iam::\${aws:PrincipalAccount}:user/*` } };
    const policy = parsePolicy(policyText({ ...publicRead, Condition }), 'bucket');
    const context = (key: string) => (key === 'aws:PrincipalArn' ? 'arn:aws:iam::1:user/ann' : '1');
    expect(decide(anonymous, 's3:GetObject', { resource: object, policy, context })).toBe('allow');
  });
});

describe('a name that appears twice in an object', () => {
  const secure = '"Bool": {"aws:SecureTransport": "true"}';
  const withMembers = (members: string) => policyText(publicRead).replace('"Effect"', `${members}, "Effect"`);

  test.each([
    ['Condition', `"Condition": {${secure}}, "Condition": {}`],
    ['Condition', `"Condition": {${secure}}, "\\u0043ondition" : {}`],
    ['Bool', `"Condition": {${secure}, ${secure}}`],
    ['s3:prefix', '"Condition": {"StringLike": {"s3:prefix": "a", "s3:prefix": "b"}}'],
    ['Effect', '"Effect": "Deny"'],
  ])('is refused: %s in %s', (name, members) => {
    const text = withMembers(members);
    expect(() => parsePolicy(text, 'bucket')).toThrow(`${name} appears twice`);
    expect(() => parseKeyPolicy(text.replace('"Principal":"*",', ''))).toThrow(`${name} appears twice`);
  });

  test('is not confused with the same name in another object or in a value', () => {
    const text = policyText({ Sid: '}"Effect":{\\', ...publicRead }, { Sid: 'Effect', ...publicRead });
    expect(parsePolicy(text, 'bucket').statements).toHaveLength(2);
  });
});

describe('invalid policies are rejected with the reason', () => {
  test.each([
    ['invalid JSON', '{', 'not valid JSON'],
    ['not an object', '[]', 'must be an object'],
    ['null', 'null', 'must be an object'],
    ['an unknown version', JSON.stringify({ Version: '2012-10-18', Statement: [publicRead] }), 'Version'],
    ['no statement', policyText(), 'Statement'],
    ['an unknown member', JSON.stringify({ Version: '2012-10-17', Statement: publicRead, Foo: 1 }), 'Foo'],
    ['an unknown condition', policyText({ ...publicRead, Condition: { Bool: { 'aws:Foo': 'true' } } }), 'aws:Foo'],
    ['an unknown operator', policyText({ ...publicRead, Condition: { Is: { 'aws:username': 'a' } } }), 'operator Is'],
    ['an invalid date', policyText({ ...publicRead, Condition: { DateLessThan: { 'aws:CurrentTime': 'x' } } }), '"x"'],
    ['an invalid address', policyText({ ...publicRead, Condition: { IpAddress: { 'aws:SourceIp': '1.2' } } }), '"1.2"'],
    ['Action and NotAction', policyText({ ...publicRead, NotAction: 's3:GetObject' }), 'NotAction'],
    ['NotPrincipal', policyText({ ...publicRead, NotPrincipal: '*' }), 'NotPrincipal'],
    ['an invalid effect', policyText({ ...publicRead, Effect: 'allow' }), 'Effect'],
    ['an invalid account', policyText({ ...publicRead, Principal: { AWS: 'arn:aws:iam::1:root' } }), 'Principal'],
    ['a service', policyText({ ...publicRead, Principal: { Service: '*' } }), 'Principal'],
    ['everybody and an account', policyText({ ...publicRead, Principal: { AWS: ['*', '1'] } }), 'Principal'],
    ['no principal', policyText({ ...publicRead, Principal: undefined }), 'Principal'],
    ['an unknown action', policyText({ ...publicRead, Action: 's3:GetObjct' }), 's3:GetObjct'],
    ['a Deny for another service', policyText({ ...publicRead, Effect: 'Deny', Action: 'ec2:*' }), 'ec2:*'],
    ['no action', policyText({ ...publicRead, Action: [] }), 'Action'],
    ['an action that is not a string', policyText({ ...publicRead, Action: [1] }), 'Action'],
    ['no resource', policyText({ ...publicRead, Resource: undefined }), 'Resource'],
    ['another bucket', policyText({ ...publicRead, Resource: 'arn:aws:s3:::other/*' }), 'arn:aws:s3:::other/*'],
    ['a bucket with the same prefix', policyText({ ...publicRead, Resource: 'arn:aws:s3:::bucket2/*' }), 'bucket2'],
    ['every bucket', policyText({ ...publicRead, Resource: 'arn:aws:s3:::*' }), 'Resource'],
    ['not an ARN', policyText({ ...publicRead, Resource: 'bucket/*' }), 'Resource bucket/*'],
    ['an unknown variable', policyText({ ...publicRead, Resource: `${all}\${aws:nick}` }), 'variable'],
    ['more than 20 KiB', policyText({ ...publicRead, Sid: 'x'.repeat(20_480) }), 'larger than'],
  ])('%s', (_, text, named) => {
    expect(() => parsePolicy(text, 'bucket')).toThrowError(
      expect.toSatisfy((error: unknown) => {
        const isOurs = isCopysetError(error, 'request.invalid') && error.details.what === 'policy';
        return isOurs && error.message.includes(named);
      }),
    );
  });
});

describe('patterns', () => {
  const matchesPattern = (pattern: string, text: string) => matches(pattern, text, emptyContext);

  test('a text matches itself, and with any part replaced by a star', async () => {
    const text = fc.string({ unit: fc.constantFrom('a', 'b', '/'), maxLength: 12 });
    await fc.assert(
      fc.property(text, text, text, (before, between, after) => {
        expect(matchesPattern(before + between + after, before + between + after)).toBe(true);
        expect(matchesPattern(`${before}*${after}`, before + between + after)).toBe(true);
        expect(matchesPattern(`${before}**`, before + between + after)).toBe(true);
      }),
    );
  });

  test('agrees with the equivalent regular expression', async () => {
    const pattern = fc.string({ unit: fc.constantFrom('a', 'b', '*', '?'), maxLength: 8 });
    const text = fc.string({ unit: fc.constantFrom('a', 'b'), maxLength: 8 });
    await fc.assert(
      fc.property(pattern, text, (wanted, given) => {
        const expected = new RegExp(`^${wanted.replaceAll('*', '.*').replaceAll('?', '.')}$`).test(given);
        expect(matchesPattern(wanted, given)).toBe(expected);
      }),
    );
  });

  test('many stars do not take exponential time', () => {
    expect(matchesPattern(`${'*a'.repeat(500)}b`, 'a'.repeat(1024))).toBe(false);
  });
});
