/**
 * Finds mistakes that leave a statement of a bucket policy without its intended effect, such as a `Deny` of
 * s3:DeleteObject on the bucket instead of its objects. Source: "Actions, resources, and condition keys for Amazon S3",
 * AWS Service Authorization Reference.
 */
import { memoize } from '../../base/collections/memoize.ts';
import { type ContextKey, emptyContext } from './action.ts';
import type { Condition } from './conditions.ts';
import { isExistingTagKey, seesExistingTags } from './tag-keys.ts';

type Scope = {
  /** Patterns for `bucket` or `bucket/key`. */
  readonly resources: readonly string[];
  readonly isNotResource: boolean;
  readonly conditions: readonly Condition[];
};

type Fit = { readonly hasResource: boolean; readonly unfitCondition: Condition | undefined };

/** A statement can have thousands of patterns and hundreds of conditions, so each action is judged only once. */
const fitsOf = memoize<Scope, Map<string, Fit>>(() => new Map());

/** Returns why none of the actions fits the statement, or undefined if one does. */
export function findMisfit(actions: readonly string[], scope: Scope, bucket: string): string | undefined {
  const fitOf = (action: string) =>
    fitsOf(scope).getOrInsertComputed(action, () => ({
      hasResource: fitsResources(action, scope, bucket),
      unfitCondition: findUnfitCondition(action, scope.conditions),
    }));
  const fitting = actions.map(fitOf).filter(({ hasResource }) => hasResource);
  if (fitting.length === 0) {
    const needed = `arn:aws:s3:::${bucket}${actions.some(isOnObjects) ? '/*' : ''}`;
    const advice = actions.every((action) => action === 's3:ListAllMyBuckets')
      ? ''
      : `; it needs one such as ${needed}`;
    return `does not apply to any resource in its statement${advice}`;
  }
  const unfit = fitting.map(({ unfitCondition }) => unfitCondition);
  if (unfit.includes(undefined)) return undefined;
  return `does not apply to the conditions of its statement, because its requests never have the key ${unfit[0]?.key}`;
}

export function isOnObjects(action: string): boolean {
  return /Object(?!Lock)|MultipartUpload(Parts)?$|BypassGovernance/.test(action);
}

function fitsResources(action: string, { resources, isNotResource }: Scope, bucket: string): boolean {
  if (action === 's3:ListAllMyBuckets') return false;
  if (!isOnObjects(action)) return resources.includes(bucket) !== isNotResource;
  if (isNotResource) return !resources.includes(`${bucket}/*`);
  return resources.some((pattern) => pattern !== bucket && pattern !== `${bucket}/`);
}

/** Returns a condition that the action can never meet, or the first one if none of them depends on its requests. */
function findUnfitCondition(action: string, conditions: readonly Condition[]): Condition | undefined {
  const missing = conditions.filter(({ key }) => !hasKey(action, key));
  const neverHolds = missing.find(({ holds }) => holds(emptyContext) === false);
  const areAllMoot = missing.length === conditions.length && !missing.some(({ isOptional }) => isOptional);
  return neverHolds ?? (areAllMoot ? missing[0] : undefined);
}

/** The keys that only some actions have. The first entry that matches a key applies. */
const actionsByKey: readonly (readonly [key: RegExp, actions: RegExp])[] = [
  [/^s3:(prefix|delimiter|max-keys)$/, /^s3:ListBucket/],
  [/^s3:VersionId$/, /ObjectVersion|Retention|LegalHold/],
  [/^s3:x-amz-acl$/, /^s3:(PutObject|ReplicateObject|CreateBucket|PutBucketAcl)/],
  [/^s3:if-match$/, /^s3:(PutObject|ReplicateObject|DeleteObject|BypassGovernance)/],
  [/^s3:object-lock-/, /^s3:(PutObject|ReplicateObject|BypassGovernance)/],
  [/^s3:(RequestObjectTag|if-none-match|ObjectCreation|x-amz-(?!content-sha256))/, /^s3:(PutObject|ReplicateObject)/],
];

function hasKey(action: string, key: ContextKey): boolean {
  if (isExistingTagKey(key)) return seesExistingTags(action);
  return actionsByKey.find(([keys]) => keys.test(key))?.[1].test(action) ?? true;
}
