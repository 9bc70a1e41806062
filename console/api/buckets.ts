/** Buckets and their settings. The documents of S3 have the form in which the AWS CLI prints them. */
import type { UseQueryResult } from '@tanstack/react-query';
import type { BucketStatus } from '../../src/contracts/admin/contract.ts';
import { callAdmin, useAdmin } from './admin.ts';
import type { Tag } from './objects.ts';
import { ApiError } from './request.ts';
import { isMissing, s3, useS3 } from './s3.ts';
import { useUnchangedCheck } from './unchanged.ts';
import { fromXml, parseXml, toXml } from './xml.ts';

/** The first buckets with the prefix. The server counts large ones in the background, so asking often is cheap. */
export function useBuckets(prefix: string, limit: number): UseQueryResult<readonly BucketStatus[]> {
  return useAdmin('listBuckets', { countAtMost: 1000, ...(prefix && { prefix }), limit }, { everyMs: 5000 });
}

/** Undefined while it is loaded, and for a user who may not call `listBuckets`. */
export function useBucket(name: string): BucketStatus | undefined {
  return useBuckets(name, 1).data?.find((bucket) => bucket.name === name);
}

/** Like `useUnchangedCheck`, for the setting that `pick` takes from the status of a bucket. */
export function useUnchangedSetting(bucket: string, pick: (status: BucketStatus) => unknown): () => Promise<void> {
  const shown = useBucket(bucket);
  return useUnchangedCheck(shown && pick(shown), async () => {
    const [status] = await callAdmin('listBuckets', { withoutCounting: true, prefix: bucket, limit: 1 });
    return status?.name === bucket ? pick(status) : null;
  });
}

type LifecycleFilter = {
  readonly Prefix?: string;
  readonly Tag?: Tag;
  readonly Tags?: readonly Tag[];
  readonly ObjectSizeGreaterThan?: number;
  readonly ObjectSizeLessThan?: number;
};

export type LifecycleRule = {
  readonly ID: string;
  readonly Status: 'Enabled' | 'Disabled';
  readonly Prefix?: string;
  readonly Filter?: LifecycleFilter & { readonly And?: LifecycleFilter };
  readonly Expiration?: {
    readonly Days?: number;
    readonly Date?: string;
    readonly ExpiredObjectDeleteMarker?: boolean;
  };
  readonly NoncurrentVersionExpiration?: {
    readonly NoncurrentDays?: number;
    readonly NewerNoncurrentVersions?: number;
  };
  /** The store allows one transition of each kind. */
  readonly Transitions?: readonly { readonly Days?: number; readonly Date?: string; readonly StorageClass: string }[];
  readonly NoncurrentVersionTransitions?: readonly {
    readonly NoncurrentDays: number;
    readonly NewerNoncurrentVersions?: number;
    readonly StorageClass: string;
  }[];
  readonly AbortIncompleteMultipartUpload?: { readonly DaysAfterInitiation: number };
};

export type CorsRule = {
  readonly AllowedOrigins: readonly string[];
  readonly AllowedMethods: readonly string[];
  readonly AllowedHeaders?: readonly string[];
  readonly ExposeHeaders?: readonly string[];
};

type EncryptionRule = {
  readonly ApplyServerSideEncryptionByDefault?:
    | { readonly SSEAlgorithm: string; readonly KMSMasterKeyID?: string | undefined }
    | undefined;
  readonly BlockedEncryptionTypes?: unknown;
};

export type DefaultRetention = { readonly Mode: string; readonly Days?: number; readonly Years?: number };

/** The documents, by their query parameters. */
export type Documents = {
  readonly versioning: { readonly Status?: 'Enabled' | 'Suspended' };
  readonly lifecycle: { readonly Rules: readonly LifecycleRule[] };
  readonly cors: { readonly CORSRules: readonly CorsRule[] };
  readonly encryption: { readonly Rules: readonly EncryptionRule[] };
  readonly 'object-lock': {
    readonly ObjectLockEnabled: 'Enabled';
    readonly Rule?: { readonly DefaultRetention: DefaultRetention } | undefined;
  };
  /** The JSON text. */
  readonly policy: string;
};

export type DocumentName = keyof Documents;

/** `action` follows `s3:Get` and `s3:Put` in policies. */
const documents = {
  versioning: { root: 'VersioningConfiguration', action: 'BucketVersioning' },
  lifecycle: { root: 'LifecycleConfiguration', action: 'LifecycleConfiguration' },
  cors: { root: 'CORSConfiguration', action: 'BucketCORS' },
  encryption: { root: 'ServerSideEncryptionConfiguration', action: 'EncryptionConfiguration' },
  'object-lock': { root: 'ObjectLockConfiguration', action: 'BucketObjectLockConfiguration' },
  policy: { root: '', action: 'BucketPolicy' },
} as const;

export function putActionOf(name: DocumentName): string {
  return `s3:Put${documents[name].action}`;
}

/** The data is null if the bucket has no such document. */
export function useDocument<Name extends DocumentName>(
  bucket: string,
  name: Name,
): UseQueryResult<Documents[Name] | null> {
  const permission = { action: `s3:Get${documents[name].action}`, bucket };
  return useS3(permission, name, (signal) => getDocument(bucket, name, signal));
}

export async function getDocument<Name extends DocumentName>(
  bucket: string,
  name: Name,
  signal?: AbortSignal,
): Promise<Documents[Name] | null> {
  try {
    const text = await (await s3('GET', { bucket, query: { [name]: '' }, signal })).text();
    return (name === 'policy' ? text : fromXml(parseXml(text))) as Documents[Name];
  } catch (error) {
    if (isMissing(error) && error instanceof ApiError && error.code !== 'NoSuchBucket') return null;
    throw error;
  }
}

export function printDocument<Name extends DocumentName>(name: Name, value: Documents[Name]): string {
  return typeof value === 'string' ? value : toXml(documents[name].root, value);
}

/** Null deletes the document. */
export async function putDocument<Name extends DocumentName>(
  bucket: string,
  name: Name,
  value: Documents[Name] | null,
): Promise<void> {
  const target = { bucket, query: { [name]: '' } };
  await (value === null ? s3('DELETE', target) : s3('PUT', { ...target, body: printDocument(name, value) }));
}
