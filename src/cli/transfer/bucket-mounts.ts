/**
 * A directory can be a bucket that s3fs or rclone has mounted. A file and an object are then the same thing under two
 * names, and `sync --delete` could delete the only copy. The mount table does not say which bucket is mounted. So on
 * every FUSE file system, a marker file is created in the directory. If it appears in the bucket, the overlap is known
 * and refused. A mount that is read-only or delays its writes hides the marker.
 */
import { randomBytes } from 'node:crypto';
import { rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join, relative, resolve } from 'node:path';
import { CopysetError } from '../../base/errors.ts';
import type { S3Client, S3Path } from '../../clients/s3/client.ts';
import { unlessMissingOrDenied } from '../../clients/transfer/uploaded-parts.ts';
import { overlaps, prefixBelow, printS3Location, type S3Location } from '../s3-location.ts';
import { fileSystemOf } from './file-systems.ts';

type Ends = { readonly path: string; readonly remote: S3Location };

/** Throws if the directory `path` is a mount of objects that overlap the prefix `remote`. */
export async function refuseMountedOverlap(client: S3Client, { path, remote }: Ends): Promise<void> {
  const key = await keyOfPath(client, path, { ...remote, key: prefixBelow(remote.key) });
  if (key === undefined || !overlaps({ ...remote, key }, remote)) return;
  const problem = `source and target overlap: ${path} is a mount of ${printS3Location({ ...remote, key })}`;
  throw new CopysetError('request.invalid', `${problem}; choose another target`);
}

/**
 * Returns the key that a local path has in the bucket, if the path is in a mount of that bucket. This function creates
 * a marker file, and searches for it above and below the prefix `near`.
 */
async function keyOfPath(client: S3Client, path: string, near: S3Path): Promise<string | undefined> {
  const directory = await fuseDirectoryOf(path);
  if (directory === undefined) return undefined;
  // The marker is named like an unfinished download, so that other commands skip it.
  const marker = `.copyset.${randomBytes(8).toString('hex')}.part`;
  try {
    const isReadOnly = await writeFile(join(directory, marker), '', { flush: true }).catch(() => true);
    if (isReadOnly) return undefined;
    const found =
      (await findAbove(client, near, marker)) ?? (await findBelow(client, near, marker).catch(unlessMissingOrDenied));
    return found && found.slice(0, -marker.length) + relative(directory, resolve(path));
  } finally {
    await rm(join(directory, marker)).catch(() => undefined); // The marker may not have been created.
  }
}

/** The nearest existing directory at or above a path, if it is on a FUSE file system. */
async function fuseDirectoryOf(path: string): Promise<string | undefined> {
  let directory = resolve(path);
  while (!(await stat(directory).catch(() => undefined))?.isDirectory()) directory = dirname(directory);
  return (await fileSystemOf(directory)) === 'fuse' ? directory : undefined;
}

/** Searches for the marker at the top of the bucket and in every parent directory of `key`. */
async function findAbove(client: S3Client, { bucket, key }: S3Path, marker: string): Promise<string | undefined> {
  for (const end of [0, ...[...key.matchAll(/\//g)].map(({ index }) => index + 1)]) {
    const candidate = { bucket, key: key.slice(0, end) + marker };
    if (await client.head(candidate).catch(unlessMissingOrDenied)) return candidate.key;
  }
  return undefined;
}

async function findBelow(client: S3Client, { bucket, key }: S3Path, marker: string): Promise<string | undefined> {
  for await (const { objects } of client.list(bucket, { prefix: key })) {
    const found = objects.find((object) => object.key.endsWith(marker));
    if (found !== undefined) return found.key;
  }
  return undefined;
}
