/** Random policies and requests, decided by this store and by an independent evaluator. */
import { createValidatedPolicy } from '@cloud-copilot/iam-policy';
import { runUnsafeSimulation } from '@cloud-copilot/iam-simulate';
import { expect } from 'vitest';
import { pick, type Random, seededRandom } from '../../src/base/random.ts';
import type { Action, ContextKey } from '../../src/contracts/policy/action.ts';
import { parseKeyPolicy, parsePolicy } from '../../src/contracts/policy/policy.ts';
import { type Decision, decide } from '../../src/store/access/decide.ts';

const accountId = '123456789012';
const ann = `arn:aws:iam::${accountId}:user/ann`;
const bob = `arn:aws:iam::${accountId}:user/bob`;

const requests = [
  { action: 's3:GetObject', key: 'a/b' },
  { action: 's3:GetObject', key: 'ann/x' },
  { action: 's3:PutObject', key: 'a/B' },
  { action: 's3:DeleteObject', key: 'b' },
  { action: 's3:ListBucket', key: undefined },
] as const satisfies readonly { action: Action; key: string | undefined }[];

const resources = ['*', 'a/*', 'a/?', 'A/b', 'b', `\${aws:username}/*`, `\${aws:username}/\${*}`, '*b*'];
const actionPatterns = ['s3:GetObject', 's3:*', 's3:Get*', 'S3:PUTobject', 's3:DeleteObject', 's3:ListBucket', '*'];

/** For each operator, a key, the values that a policy can name, and the values that a request can have. */
const conditions: readonly (readonly [string, ContextKey, readonly string[], readonly (string | undefined)[]])[] = [
  ['StringEquals', 's3:prefix', ['a', 'a*', `\${aws:username}`], ['a', 'A', 'ann', 'a*', undefined]],
  ['StringNotEquals', 's3:prefix', ['a', 'ann'], ['a', 'b', undefined]],
  ['StringEqualsIgnoreCase', 's3:prefix', ['a', 'AB'], ['A', 'ab', 'b', undefined]],
  ['StringNotEqualsIgnoreCase', 's3:prefix', ['a', 'AB'], ['A', 'ab', 'b', undefined]],
  ['StringLike', 's3:prefix', ['a*', '?b', `\${aws:username}/*`], ['a', 'ab', 'ann/x', 'b', undefined]],
  ['StringNotLike', 's3:prefix', ['a*', '?b'], ['a', 'ab', 'b', undefined]],
  ['NumericEquals', 's3:max-keys', ['10', '20'], ['10', '11', undefined]],
  ['NumericNotEquals', 's3:max-keys', ['10', '20'], ['10', '11', undefined]],
  ['NumericLessThan', 's3:max-keys', ['10', '20'], ['9', '10', '15', '20', undefined]],
  ['NumericLessThanEquals', 's3:max-keys', ['10'], ['9', '10', '11', undefined]],
  ['NumericGreaterThan', 's3:max-keys', ['10'], ['9', '10', '11', undefined]],
  ['NumericGreaterThanEquals', 's3:max-keys', ['10'], ['9', '10', '11', undefined]],
  ['DateLessThan', 'aws:CurrentTime', ['2026-06-01T00:00:00Z'], ['2026-05-01T00:00:00Z', '2026-07-01T00:00:00Z']],
  ['DateGreaterThan', 'aws:CurrentTime', ['2026-06-01T00:00:00Z'], ['2026-05-01T00:00:00Z', '2026-07-01T00:00:00Z']],
  ['Bool', 'aws:SecureTransport', ['true', 'false'], ['true', 'false']],
  ['IpAddress', 'aws:SourceIp', ['10.0.0.0/8', '192.168.1.1'], ['10.1.2.3', '192.168.1.1', '1.1.1.1']],
  ['NotIpAddress', 'aws:SourceIp', ['10.0.0.0/8', '192.168.1.1'], ['10.1.2.3', '192.168.1.1', '11.0.0.1']],
  ['ArnLike', 'aws:PrincipalArn', [ann, `arn:aws:iam::*:user/*`, 'arn:aws:iam::*:role/*'], [ann]],
  ['ArnNotEquals', 'aws:PrincipalArn', [ann, bob], [ann]],
  ['Null', 's3:prefix', ['true', 'false'], ['a', undefined]],
];

function some<T>(random: Random, list: readonly T[]): T[] {
  return Array.from({ length: 1 + random.integer(2) }, () => pick(random, list));
}

function randomStatement(random: Random, context: Map<ContextKey, string>, hasPrincipal: boolean) {
  const arns = some(random, resources).map((key) => `arn:aws:s3:::bucket/${key}`);
  if (random.integer(3) === 0) arns.push('arn:aws:s3:::bucket');
  const condition: Record<string, Record<string, string[]>> = {};
  for (let count = random.integer(3); count > 0; count--) {
    const [operator, key, wanted, given] = pick(random, conditions);
    const value = pick(random, given);
    if (value !== undefined && !context.has(key)) context.set(key, value);
    const suffix = operator !== 'Null' && random.integer(4) === 0 ? 'IfExists' : '';
    condition[operator + suffix] = { [key]: some(random, wanted) };
  }
  return {
    Effect: random.integer(3) === 0 ? 'Deny' : 'Allow',
    [random.integer(8) === 0 ? 'NotAction' : 'Action']: some(random, actionPatterns.slice(0, -1)),
    [random.integer(8) === 0 ? 'NotResource' : 'Resource']: arns,
    Condition: condition,
    ...(hasPrincipal ? { Principal: pick(random, ['*', { AWS: ann }, { AWS: [bob] }, { AWS: [bob, ann] }]) } : {}),
  };
}

function randomPolicy(random: Random, context: Map<ContextKey, string>, hasPrincipal: boolean) {
  const length = 1 + random.integer(3);
  const statements = Array.from({ length }, () => randomStatement(random, context, hasPrincipal));
  return { Version: '2012-10-17', Statement: statements };
}

/**
 * Compares decisions with those of `@cloud-copilot/iam-simulate`, which others wrote from the documentation of AWS.
 * It differs from AWS for keys that contain `*` and for IPv6 addresses in `NotIpAddress`, so these are left out.
 */
export function compareDecisions(seed: number, runs: number): void {
  const random = seededRandom(seed);
  const decisions = { allow: 0, deny: 0 };
  for (let run = 0; run < runs; run++) decisions[compareOne(random)] += 1;
  expect(Math.min(decisions.allow, decisions.deny)).toBeGreaterThan(runs / 20);
}

function compareOne(random: Random): Decision {
  const context = new Map<ContextKey, string>([
    ['aws:username', 'ann'],
    ['aws:PrincipalArn', ann],
  ]);
  const keyPolicy = randomPolicy(random, context, false);
  const bucketPolicy = random.integer(2) === 0 ? randomPolicy(random, context, true) : undefined;
  const { action, key } = pick(random, requests);
  const users = [
    { accessKeyId: 'A', arn: ann, name: 'ann', policy: parseKeyPolicy(JSON.stringify(keyPolicy)) },
  ] as const;
  const decision = decide({ kind: 'user', accessKeyId: 'A', users }, action, {
    resource: { bucket: 'bucket', key },
    policy: bucketPolicy && parsePolicy(JSON.stringify(bucketPolicy), 'bucket', { isStored: true }),
    context: (name) => context.get(name),
  });
  const resource = `arn:aws:s3:::bucket${key === undefined ? '' : `/${key}`}`;
  const expected = runUnsafeSimulation(
    {
      request: {
        principal: ann,
        action,
        resource: { resource, accountId },
        contextVariables: Object.fromEntries(context),
      },
      identityPolicies: [{ name: 'key', policy: keyPolicy }],
      serviceControlPolicies: [],
      resourceControlPolicies: [],
      resourcePolicy: bucketPolicy && createValidatedPolicy(bucketPolicy, () => [], { name: 'bucket' }),
    },
    { simulationMode: 'Strict' },
  );
  const facts = { expected, action, resource, context: [...context], keyPolicy, bucketPolicy };
  expect(decision, JSON.stringify(facts, null, 1)).toBe(expected === 'Allowed' ? 'allow' : 'deny');
  return decision;
}
