/** The cases in which the same policy means something else in MinIO. A nightly test compares with a real one. */
import { expect, test } from 'vitest';
import type { RequestContext } from '../../../contracts/policy/action.ts';
import { type AnyAction, effectOf, parseKeyPolicy } from '../../../contracts/policy/policy.ts';
import { translatePolicies } from './translate-policy.ts';

const allow = (Action: string, pattern: string) => ({ Effect: 'Allow', Action, Resource: `arn:aws:s3:::${pattern}` });
const deny = (Action: string, pattern: string) => ({ ...allow(Action, pattern), Effect: 'Deny' });
const all = allow('s3:*', '*');
const byTag = { Condition: { StringEquals: { 's3:ExistingObjectTag/public': 'yes' } } };

function translate(Statement: readonly object[], expiresAtMs?: number) {
  const { policy, problems } = translatePolicies(new Map([['policy p', { Statement }]]), { user: 'ann', expiresAtMs });
  const allows = (request: string, context: RequestContext = () => undefined) => {
    const [, action, bucket, key] = /^(\S+) ([^/]+)(?:\/(.*))?$/.exec(request) ?? [];
    const asked = { action: action as AnyAction, resource: { bucket, key }, principal: undefined, context };
    return effectOf(parseKeyPolicy(policy), asked) === 'Allow';
  };
  return { policy, problems, allows };
}

test.each([
  [[all, deny('s3:GetObject', 'a/*')], 's3:GetObjectVersion b/k', 's3:GetObjectVersion a/k'],
  [[all, deny('s3:GetObjectVersion', 'a/*')], 's3:GetObject b/k', 's3:GetObject a/k'],
  [[all, deny('s3:DeleteObjectVersion', 'a/*')], 's3:DeleteObject a/k', 's3:DeleteObjectVersion a/k'],
  [[all, deny('s3:*', 'a/*')], 's3:ListBucket b', 's3:ListBucket a'],
  [[allow('s3:ListBucket', 'a/'), allow('s3:GetObject', 'a/*')], 's3:GetObject a/k', 's3:GetObject b/k'],
  [[allow('s3:*', '*-logs')], 's3:GetObject a/x-logs', 's3:DeleteBucket x-logs'],
  [[allow('s3:*', 'a/*'), allow('s3:*', 'b/own/*')], 's3:PutObjectAcl a/k', 's3:PutObjectAcl b/own/k'],
  [[allow('s3:*', `a/\${aws:username}/*`)], 's3:PutObject a/ann/k', 's3:PutObject a/bob/k'],
  [[{ Effect: 'Allow', Action: 's3:*', NotResource: 'arn:aws:s3:::a/*' }], 's3:ListBucket b', 's3:ListBucket a'],
  [[{ Effect: 'Allow', NotAction: 's3:GetObject', Resource: '*' }], 's3:PutObject a/k', 's3:GetObjectVersion a/k'],
])('%j allows %s, but not %s', (statements, allowed, refused) => {
  const { allows, problems } = translate(statements);
  expect([allows(allowed), allows(refused), problems]).toEqual([true, false, []]);
});

test.each([
  ['s3:ExistingObjectTag/public', [{ ...all, ...byTag }], 's3:GetObject a/k'],
  ['s3:ExistingObjectTag/public', [all, { ...deny('s3:GetObject', '*'), ...byTag }], 's3:GetObject a/k'],
  ['jwt:sub', [all, deny('s3:GetObject', `a/\${jwt:sub}`)], 's3:GetObject a/k'],
  ['admin:*', [{ Effect: 'Allow', Action: 'admin:*' }], 'admin:createKey a'],
  ['unknown form', [all, { ...deny('s3:GetObject', 'b/*'), Unless: true }], 's3:GetObject a/k'],
  ['larger than', [all, deny('s3:GetObject', `b/${'x'.repeat(30_000)}`)], 's3:GetObject a/k'],
])('%s is named, and grants nothing even if the key is enabled', (problem, statements, refused) => {
  const { allows, problems } = translate(statements);
  expect([allows(refused), problems]).toEqual([false, [expect.stringContaining(problem)]]);
});

test('a key stops working when it expires', () => {
  const { allows } = translate([all], Date.parse('2030-01-01T00:00:00Z'));
  const times = ['2029-12-31T23:59:59Z', '2030-01-01T00:00:00Z'];
  expect(times.map((time) => allows('s3:GetObject a/k', () => time))).toEqual([true, false]);
});

test('many policies of one user fit into one, in any order', () => {
  const statements = Array.from({ length: 100 }, (_, at) => allow('s3:*', `bucket-${at}/*`));
  expect(translate(statements.toReversed())).toMatchObject({ policy: translate(statements).policy, problems: [] });
});
