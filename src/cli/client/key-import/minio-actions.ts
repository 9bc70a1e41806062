/**
 * Which actions MinIO checks for the requests that each of our actions allows. The two often use the same name for
 * different requests. test/cli/move-from-minio.nightly.test.ts compares the result with a real MinIO.
 */
import { type Action, actions, emptyContext } from '../../../contracts/policy/action.ts';
import { isOnObjects } from '../../../contracts/policy/applicability.ts';
import { matchesPattern } from '../../../contracts/policy/conditions.ts';

/** MinIO lacks these settings or only pretends to have them. They go with the right to the bucket's policy. */
const readsPolicy = /^s3:Get(.*Acl|Accelerate.*|Bucket(Logging|Ownership.*|PublicAccess.*|RequestPayment|Website))$/;
const writesPolicy = /^s3:Put(.*Acl|Bucket(Ownership.*|PublicAccess.*))$/;

const renamed: Partial<Record<Action, readonly string[]>> = {
  's3:DeleteObjectVersion': ['s3:DeleteObject'],
  's3:DeleteObjectVersionTagging': ['s3:DeleteObjectTagging'],
  's3:GetBucketCORS': ['s3:GetBucketCors'],
  's3:GetObjectVersion': ['s3:GetObject'],
  's3:GetObjectVersionAttributes': ['s3:GetObjectVersionAttributes', 's3:GetObjectVersion'],
  's3:GetObjectVersionTagging': ['s3:GetObjectTagging'],
  's3:ListBucketVersions': ['s3:ListBucket'],
  's3:PutBucketCORS': ['s3:PutBucketCors', 's3:DeleteBucketCors'],
  's3:PutObjectVersionTagging': ['s3:PutObjectTagging'],
  's3:TagResource': ['s3:PutBucketTagging'],
};

/** An `Allow` must name all of these, and a `Deny` only one. */
function checkedByMinio(action: Action, isDeny: boolean): readonly string[] {
  if (readsPolicy.test(action)) return ['s3:GetBucketPolicy'];
  if (writesPolicy.test(action)) return ['s3:PutBucketPolicy'];
  if (isDeny && action === 's3:DeleteObjectVersion') return ['s3:DeleteObject', action];
  return renamed[action] ?? [action];
}

type Named = { readonly Action: readonly string[]; readonly NotAction: readonly string[] };

/** Returns our actions for those that a statement of MinIO names. */
export function actionsFor({ Action, NotAction }: Named, isDeny: boolean): readonly Action[] {
  const isNamed = (action: string) => (Action.length === 0 || covers(Action, action)) && !covers(NotAction, action);
  return actions.filter((action) => checkedByMinio(action, isDeny)[isDeny ? 'some' : 'every'](isNamed));
}

/** In MinIO, the case of a name matters, and s3:GetObjectVersion includes s3:GetObject. */
function covers(patterns: readonly string[], action: string): boolean {
  if (action === 's3:GetObject' && patterns.includes('s3:GetObjectVersion')) return true;
  return patterns.some((pattern) => matchesPattern(pattern, action, emptyContext));
}

/** `all objects` are those of a bucket: the action is on an object here, but MinIO checks a right to its bucket. */
export type Level = 'bucket' | 'object' | 'all objects';

export function levelOf(action: Action): Level {
  if (!isOnObjects(action)) return 'bucket';
  return action.endsWith('Acl') ? 'all objects' : 'object';
}
