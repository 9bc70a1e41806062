/** The permissions and policy condition values that several operations have in common. */

import { isCopysetError } from '../../../base/errors.ts';
import { isDocumentKey } from '../../../contracts/hub/layout.ts';
import type { Action, ConditionValues } from '../../../contracts/policy/action.ts';
import type { WriteCondition } from '../../../store/object/store.ts';
import { writeCondition } from '../fields/conditions.ts';
import { encryptionValues, newEncryption } from '../fields/encryption.ts';
import { headerLock, lockValues } from '../fields/object-lock.ts';
import { uploadPath } from '../fields/values.ts';
import type { Permission, RequestInput } from '../operation.ts';
import type { HeaderFields, ObjectTarget, Target } from '../request.ts';
import { aclValues } from './acl.ts';
import { headerTags } from './tagging.ts';

/** The policy condition values of an operation that describes a new object in its headers. */
export function newObjectValues(request: Pick<RequestInput, 'headers' | 'nowMs'>): ConditionValues {
  return {
    ...aclValues(request),
    ...writeConditionValues(writeCondition(request.headers)),
    ...lockValues(headerLock(request.headers), request.nowMs),
    requestTags: headerTags(request.headers),
    ...encryptionValues(newEncryption(request.headers)),
    's3:x-amz-storage-class': request.headers.get('x-amz-storage-class')?.toUpperCase(),
  };
}

/**
 * The policy condition values of a request that adds a part to an upload or completes it. Such a request is evaluated
 * with the ACL, the tags, the lock and the encryption that the upload was created with.
 */
export async function uploadValues(request: RequestInput<ObjectTarget>): Promise<ConditionValues> {
  try {
    const options = { signal: request.signal, limit: 0, orFinished: true };
    const { upload } = await request.store.listParts(uploadPath(request), 0, options);
    return {
      's3:x-amz-acl': upload.acl,
      requestTags: upload.tags,
      ...lockValues(upload.lock, upload.startedAtMs),
      ...encryptionValues(upload.encryption),
    };
  } catch (error) {
    // The operation itself reports a missing upload, after the request has been authorized.
    if (isCopysetError(error, 'not_found')) return {};
    throw error;
  }
}

/**
 * Comparing the ETag of an object reveals something about its content, so the comparison requires permission to read
 * the object. Sources: "How to prevent object overwrites with conditional writes" and "How to perform conditional
 * deletes", Amazon S3 User Guide.
 */
export function etagPermissions(condition: WriteCondition | undefined): readonly Permission[] {
  const comparesEtag = [condition?.ifMatch, condition?.ifNoneMatch].some((etags) => Array.isArray(etags));
  return comparesEtag ? [{ action: 's3:GetObject', values: {}, needsPolicy: true }] : [];
}

/**
 * The hub believes its documents: they say which hashes the files of a commit have, and which commits it must delete.
 * So the permission to put objects is not enough to write them. Only a copy from another store needs to do that.
 */
export function hubPermissions(action: Action, target: Target): readonly Permission[] {
  const writesDocument = action === 's3:PutObject' && target.level === 'object' && isDocumentKey(target.key);
  return writesDocument ? [{ action: 's3:ReplicateObject' }] : [];
}

/**
 * Only `If-None-Match: *` gives its key a value, because a list of ETags does not keep an object from being replaced.
 */
export function writeConditionValues(condition: WriteCondition | undefined): ConditionValues {
  const { ifMatch, ifNoneMatch } = condition ?? {};
  return {
    's3:if-match': ifMatch === '*' ? ifMatch : ifMatch?.join(),
    's3:if-none-match': ifNoneMatch === '*' ? ifNoneMatch : undefined,
  };
}

/** The value for requests that need s3:PutObject but create no object, and so cannot be conditional. */
export const createsNoObject: ConditionValues = { 's3:ObjectCreationOperation': 'false' };

/** The additional permissions of a write that is conditional on If-Match or If-None-Match. */
export function conditionPermissions(headers: HeaderFields): readonly Permission[] {
  return etagPermissions(writeCondition(headers));
}
