/** Builds an S3 client for an endpoint. */
import type { S3Client, S3ClientOptions } from './client.ts';
import { batchedOperations } from './operations/batched.ts';
import { bucketOperations } from './operations/buckets.ts';
import { checkpointOperations } from './operations/checkpoints.ts';
import { lockOperations } from './operations/object-lock.ts';
import { objectOperations } from './operations/objects.ts';
import { uploadOperations } from './operations/uploads.ts';
import { RequestSender } from './wire/request-sender.ts';

/** Creates a client without connecting. Throws `request.invalid` if the endpoint is not valid. */
export function openS3Client(options: S3ClientOptions): S3Client {
  const sender = new RequestSender(options);
  const objects = objectOperations(sender);
  return {
    ...bucketOperations(sender),
    ...checkpointOperations(sender),
    ...objects,
    ...(options.usesBatches && batchedOperations(sender, objects)),
    ...lockOperations(sender),
    ...uploadOperations(sender),
    close: () => sender.close(),
  };
}
