/**
 * Translates a bucket policy of MinIO, which consults it only for anonymous requests. Source: `authorizeRequest` in
 * MinIO's cmd/auth-handler.go. What cannot be translated stays as it is, so that the target refuses the whole policy.
 */
import * as v from 'valibot';
import type { Action } from '../../../contracts/policy/action.ts';
import { findMisfit } from '../../../contracts/policy/applicability.ts';
import { parseCondition } from '../../../contracts/policy/conditions.ts';
import { actionsFor, type Level, levelOf } from '../key-import/minio-actions.ts';
import { statementSchema, texts } from '../key-import/translate-policy.ts';

const principalSchema = v.union([v.literal('*'), v.object({ AWS: texts })]);
const policySchema = v.object({
  Statement: v.array(v.looseObject({ ...statementSchema.entries, Principal: principalSchema })),
});

type Given = v.InferOutput<typeof policySchema>['Statement'][number];
type Conditions = Given['Condition'];

const arnPrefix = 'arn:aws:s3:::';
const translatedFields = ['Sid', 'Principal', 'Action', 'NotAction', 'Resource', 'NotResource', 'Condition'];

/** Returns undefined if no statement has an effect in MinIO. Throws if `document` is no bucket policy. */
export function fromMinioPolicy(document: string, bucket: string): string | undefined {
  const Statement = v
    .parse(policySchema, JSON.parse(document))
    .Statement.filter(({ Principal }) => Principal === '*' || Principal.AWS.includes('*'))
    .flatMap((statement) => translateStatement(statement, bucket));
  return Statement.length === 0 ? undefined : JSON.stringify({ Version: '2012-10-17', Statement });
}

function translateStatement(given: Given, bucket: string): object[] {
  const rest = Object.fromEntries(Object.entries(given).filter(([name]) => !translatedFields.includes(name)));
  const Condition = conditionsOf(given.Condition);
  const named = actionsFor(given, given.Effect === 'Deny').filter((action) => canMeet(action, Condition, bucket));
  return [...Map.groupBy(named, levelOf)].flatMap(([level, actions]) => {
    const resources = resourcesAt(level, given, bucket);
    return resources === undefined ? [] : [{ ...rest, Principal: '*', Action: actions, ...resources, Condition }];
  });
}

/** Returns undefined if the statement names nothing at this level. */
function resourcesAt(level: Level, { Resource, NotResource }: Given, bucket: string) {
  const [itself, objects] = [arnPrefix + bucket, `${arnPrefix}${bucket}/*`];
  const isNegated = NotResource.length > 0;
  const arns = new Set(
    (isNegated ? NotResource : Resource).flatMap((arn) => {
      const coversBucket = arn.endsWith('*') && itself.startsWith(arn.slice(0, -1));
      return coversBucket ? [itself, objects] : [arn];
    }),
  );
  const isBucketNamed = arns.delete(itself);
  if (level !== 'object')
    return isBucketNamed === isNegated ? undefined : { Resource: [level === 'bucket' ? itself : objects] };
  const sorted = [...arns].toSorted();
  if (!isNegated) return arns.size === 0 ? undefined : { Resource: sorted };
  if (arns.has(objects)) return undefined;
  return arns.size === 0 ? { Resource: [objects] } : { NotResource: sorted };
}

function conditionsOf(given: Conditions): Conditions {
  const conditions: Conditions = { StringEquals: { 'aws:PrincipalType': ['Anonymous'] } };
  const add = (operator: string, key: string, values: readonly string[]) => {
    conditions[operator] = { ...conditions[operator], [key]: values.toSorted() };
  };
  for (const [operator, keys] of Object.entries(given))
    for (const [key, values] of Object.entries(keys)) {
      // MinIO takes these headers for empty if they are missing.
      const isEmpty = (value: string) => value === '' || (value === '*' && operator.endsWith('Like'));
      const meansMissing = /^aws:(Referer|UserAgent)$/.test(key) && /^String/.test(operator) && values.some(isEmpty);
      const isNegated = operator.includes('Not');
      add(meansMissing && !isNegated ? `${operator}IfExists` : operator, key, values);
      if (meansMissing && isNegated) add('Null', key, ['false']);
    }
  return conditions;
}

/** A policy here must not name an action whose requests can never meet the conditions. */
function canMeet(action: Action, given: Conditions, bucket: string): boolean {
  try {
    const conditions = Object.entries(given).flatMap(([operator, keys]) =>
      Object.entries(keys).map(([key, values]) => parseCondition(operator, { key, values }, Error)),
    );
    const scope = { resources: [bucket, `${bucket}/*`], isNotResource: false, conditions };
    return findMisfit([action], scope, bucket) === undefined;
  } catch {
    // The target names the condition that it does not support.
    return true;
  }
}
