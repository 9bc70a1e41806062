/** The actions that policies allow or deny, and the condition keys that policies can test. */
import type { StepBudget } from './step-budget.ts';
import { type TagKey, type TagValues, tagKeyOf } from './tag-keys.ts';

/** The action names of S3, as used in policies. */
export const actions = [
  's3:AbortMultipartUpload',
  's3:BypassGovernanceRetention',
  's3:CreateBucket',
  's3:DeleteBucket',
  's3:DeleteBucketPolicy',
  's3:DeleteObject',
  's3:DeleteObjectTagging',
  's3:DeleteObjectVersion',
  's3:DeleteObjectVersionTagging',
  's3:GetAccelerateConfiguration',
  's3:GetBucketAcl',
  's3:GetBucketCORS',
  's3:GetBucketLocation',
  's3:GetBucketLogging',
  's3:GetBucketNotification',
  's3:GetBucketObjectLockConfiguration',
  's3:GetBucketOwnershipControls',
  's3:GetBucketPolicy',
  's3:GetBucketPolicyStatus',
  's3:GetBucketPublicAccessBlock',
  's3:GetBucketRequestPayment',
  's3:GetBucketTagging',
  's3:GetBucketVersioning',
  's3:GetBucketWebsite',
  's3:GetEncryptionConfiguration',
  's3:GetLifecycleConfiguration',
  's3:GetObject',
  's3:GetObjectAcl',
  's3:GetObjectAttributes',
  's3:GetObjectLegalHold',
  's3:GetObjectRetention',
  's3:GetObjectTagging',
  's3:GetObjectVersion',
  's3:GetObjectVersionAcl',
  's3:GetObjectVersionAttributes',
  's3:GetObjectVersionTagging',
  's3:GetReplicationConfiguration',
  's3:ListAllMyBuckets',
  's3:ListBucket',
  's3:ListBucketMultipartUploads',
  's3:ListBucketVersions',
  's3:ListMultipartUploadParts',
  's3:PutBucketAcl',
  's3:PutBucketCORS',
  's3:PutBucketNotification',
  's3:PutBucketObjectLockConfiguration',
  's3:PutBucketOwnershipControls',
  's3:PutBucketPolicy',
  's3:PutBucketPublicAccessBlock',
  's3:PutBucketTagging',
  's3:PutBucketVersioning',
  's3:PutLifecycleConfiguration',
  's3:PutEncryptionConfiguration',
  's3:PutObject',
  's3:PutObjectAcl',
  's3:PutObjectLegalHold',
  's3:PutObjectRetention',
  's3:PutObjectTagging',
  's3:PutObjectVersionAcl',
  's3:PutObjectVersionTagging',
  's3:ReplicateObject',
  's3:TagResource',
] as const;

export type Action = (typeof actions)[number];

/** The target of an action: the whole service, a bucket, or an object (its decoded key). */
export type Resource = { readonly bucket?: string | undefined; readonly key?: string | undefined };

/**
 * Condition keys that describe the sender and the signature. Their values are the same in every permission check of a
 * request.
 */
const senderKeys = [
  'aws:CurrentTime',
  'aws:EpochTime',
  'aws:PrincipalAccount',
  'aws:PrincipalArn',
  'aws:PrincipalType',
  'aws:Referer',
  'aws:ResourceAccount',
  'aws:SecureTransport',
  'aws:SourceIp',
  'aws:UserAgent',
  'aws:userid',
  'aws:username',
  's3:authType',
  's3:ResourceAccount',
  's3:signatureAge',
  's3:signatureversion',
  's3:TlsVersion',
  's3:x-amz-content-sha256',
] as const;

/**
 * Condition keys that describe what an operation does. Their values can differ between the permission checks of a
 * request.
 */
const operationKeys = [
  's3:delimiter',
  's3:if-match',
  's3:if-none-match',
  's3:max-keys',
  's3:ObjectCreationOperation',
  's3:object-lock-legal-hold',
  's3:object-lock-mode',
  's3:object-lock-remaining-retention-days',
  's3:object-lock-retain-until-date',
  's3:prefix',
  's3:VersionId',
  's3:x-amz-acl',
  's3:x-amz-copy-source',
  's3:x-amz-metadata-directive',
  's3:x-amz-server-side-encryption',
  's3:x-amz-server-side-encryption-aws-kms-key-id',
  's3:x-amz-server-side-encryption-customer-algorithm',
  's3:x-amz-storage-class',
] as const;

export type SenderKey = (typeof senderKeys)[number];
type OperationKey = (typeof operationKeys)[number];
export type ContextKey = SenderKey | OperationKey | TagKey;

/** The values of the operation's condition keys, exactly as the operation has parsed them and will use them. */
export type ConditionValues = { readonly [Key in OperationKey]?: string | undefined } & TagValues;

/** The value of a key that is in the request's body, while that has not been read. */
export const unread = Symbol('unread');

/** Returns the value of a condition key for one request, or undefined if the request has no such value. */
export type RequestContext = {
  (key: ContextKey): string | readonly string[] | typeof unread | undefined;
  /** All contexts of one request share one budget. Without it, each decision has a budget of its own. */
  readonly steps?: StepBudget | undefined;
};

/** Returns a context of the same request that has other values. */
export function withValues({ steps }: RequestContext, read: (key: ContextKey) => ReturnType<RequestContext>) {
  return Object.assign((key: ContextKey) => read(key), { steps });
}

export const emptyContext: RequestContext = () => undefined;

/** The names of condition keys are not case-sensitive. */
const byLowerCase = new Map([...senderKeys, ...operationKeys].map((key) => [key.toLowerCase(), key]));

export function contextKeyOf(name: string): ContextKey | undefined {
  return byLowerCase.get(name.toLowerCase()) ?? tagKeyOf(name);
}
