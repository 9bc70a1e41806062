/**
 * All operations of the S3 API that the store implements. Each file in this directory ends with a list of the
 * operations that it defines.
 */

import type { AnyOperation } from '../operation.ts';
import { aclOperations } from './acl.ts';
import { appLockOperations } from './app-locks.ts';
import { batchOperations } from './batches.ts';
import { bucketAccessOperations } from './bucket-access.ts';
import { bucketEncryptionOperations } from './bucket-encryption.ts';
import { bucketOperations } from './buckets.ts';
import { checkpointOperations } from './checkpoints.ts';
import { copyOperations } from './copies.ts';
import { deleteOperations } from './deletes.ts';
import { formUploadOperations } from './form-uploads.ts';
import { lifecycleOperations } from './lifecycle.ts';
import { listingOperations } from './listings.ts';
import { multipartOperations } from './multipart.ts';
import { notificationOperations } from './notifications.ts';
import { objectLockOperations } from './object-lock.ts';
import { objectOperations } from './objects.ts';
import { taggingOperations } from './tagging.ts';

export const operations: readonly AnyOperation[] = [
  ...objectOperations,
  ...formUploadOperations,
  ...deleteOperations,
  ...copyOperations,
  ...multipartOperations,
  ...listingOperations,
  ...lifecycleOperations,
  ...bucketOperations,
  ...bucketAccessOperations,
  ...bucketEncryptionOperations,
  ...notificationOperations,
  ...aclOperations,
  ...taggingOperations,
  ...appLockOperations,
  ...checkpointOperations,
  ...objectLockOperations,
  // These come last, so that a copy or a change of tags with MinIO's header keeps its own operation.
  ...batchOperations,
];
