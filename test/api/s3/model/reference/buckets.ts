/** Buckets, according to API_CreateBucket.html, API_DeleteBucket.html and API_PutBucketVersioning.html. */
import type { Answer } from '../answer.ts';
import type { Op } from '../operations.ts';
import { needBucket } from './objects.ts';
import { Refusal } from './refusal.ts';
import type { State } from './state.ts';

/** Succeeds if the owner already has the bucket, as in us-east-1. */
export function createBucket(
  state: State,
  { bucket, settings: { md5Etags, isEncrypted, hasQuota } }: Op<'createBucket'>,
): Answer {
  if (state.bucket(bucket) === undefined)
    state.buckets.set(bucket, { status: undefined, md5Etags, isEncrypted, hasQuota, versions: new Map() });
  return { status: 200, headers: { location: `/${bucket}` } };
}

/** A bucket with versions or delete markers is not empty. Unfinished uploads are aborted with it. */
export function deleteBucket(state: State, op: Op<'deleteBucket'>): Answer {
  const bucket = needBucket(state, op.bucket);
  if (bucket.hasQuota) throw new Refusal('InvalidBucketState');
  const hasVersions = [...bucket.versions.values()].some((versions) => versions.length > 0);
  if (hasVersions) throw new Refusal('BucketNotEmpty');
  state.buckets.delete(op.bucket);
  return { status: 204, headers: {} };
}

export function putVersioning(state: State, op: Op<'putVersioning'>): Answer {
  const bucket = needBucket(state, op.bucket);
  if (bucket.objectLock !== undefined && op.status === 'Suspended') throw new Refusal('InvalidBucketState');
  bucket.status = op.status;
  return { status: 200, headers: {} };
}

export function getVersioning(state: State, op: Op<'getVersioning'>): Answer {
  return { status: 200, headers: {}, document: needBucket(state, op.bucket).status };
}
