/** Looks for an object with a listing, which unlike HEAD works for a prefix, and has the time in milliseconds. */
import type { S3Client, S3ListedObject, S3Path } from '../s3/client.ts';

/** Returns the first object whose key begins with this one. Rejects like `list`. */
export async function firstObject(client: S3Client, { bucket, key }: S3Path): Promise<S3ListedObject | undefined> {
  // A page can be empty although more follow.
  for await (const { objects } of client.list(bucket, { prefix: key, pageKeys: 1 }))
    if (objects.length > 0) return objects[0];
  return undefined;
}
