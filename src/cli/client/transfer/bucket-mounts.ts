/**
 * A directory can be a bucket that s3fs or rclone has mounted. A file and an object are then the same thing under two
 * names, and `mv` would delete the only copy. The mount table does not say which bucket is mounted, so there are
 * two safeguards on every FUSE file system:
 *
 * 1. A marker file is created in the directory. If it appears in the bucket, the overlap is known and refused.
 * 2. A mount that delays its writes hides the marker. So `mv` also never replaces a target, which could be the source.
 */

import { randomBytes } from 'node:crypto';
import { rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join, relative, resolve } from 'node:path';
import { CopysetError } from '../../../base/errors.ts';
import type { S3Client, S3Path } from '../../../clients/s3/client.ts';
import { isDenied } from '../../../clients/transfer/denied.ts';
import { firstObject } from '../../../clients/transfer/first-object.ts';
import { unlessMissingOrDenied } from '../../../clients/transfer/uploaded-parts.ts';
import { overlaps, prefixBelow, printS3Location, type S3Location } from '../../common/s3-location.ts';
import { fileSystemOf } from './file-systems.ts';

type Ends = { readonly path: string; readonly remote: S3Location };

/** Throws if the directory `path` is a mount of objects that overlap the prefix `remote`. */
export async function refuseMountedOverlap(client: S3Client, { path, remote }: Ends): Promise<void> {
  const prefix = prefixBelow(remote.key);
  const key = await keyOfPath(path, async (marker) => {
    const above = await findAbove(client, { ...remote, key: prefix }, marker);
    return above ?? (await findBelow(client, { ...remote, key: prefix }, marker).catch(unlessMissingOrDenied));
  });
  if (key === undefined || !overlaps({ ...remote, key }, remote)) return;
  const problem = `source and target overlap: ${path} is a mount of ${printS3Location({ ...remote, key })}`;
  throw new CopysetError('request.invalid', `${problem}; choose another target`);
}

export type Move = { readonly file: string; readonly object: S3Path; readonly isUpload: boolean };

/** Throws if the target of a move may be its source, or the source of another move. */
export async function refuseUnsafeMove(client: S3Client, { file, object, isUpload }: Move): Promise<void> {
  if ((await fuseDirectoryOf(dirname(file))) === undefined) return;
  const isTaken = isUpload ? await mayExist(client, object) : (await stat(file).catch(() => undefined)) !== undefined;
  if (!isTaken) return;
  throw new CopysetError(
    'request.invalid',
    `${isUpload ? printS3Location(object) : file} may exist already, and ${file} is on a mount ` +
      'that may show the same bucket, ' +
      'so nothing is replaced; if they are different, use `copyset cp` and delete the source yourself',
  );
}

/**
 * Throws if a file is the object itself, seen through a mount. A mount with a stale cached listing may not show the
 * file, so checking whether the target exists is not enough.
 */
export async function refuseMountedObject(client: S3Client, { file, object }: Move): Promise<void> {
  if ((await keyOfPath(file, (marker) => findAbove(client, object, marker))) !== object.key) return;
  const problem = `source and target are the same: ${file} is ${printS3Location(object)} in a mount of the bucket`;
  throw new CopysetError('request.invalid', `${problem}; choose another target`);
}

/**
 * Returns the key that a local path has in the bucket, if the path is in a mount of that bucket. This function creates
 * a marker file and calls `find` to look up the marker's key.
 */
async function keyOfPath(path: string, find: (marker: string) => Promise<string | undefined>) {
  const directory = await fuseDirectoryOf(path);
  if (directory === undefined) return undefined;
  // The marker is named like an unfinished download, so that other commands skip it.
  const marker = `.copyset.${randomBytes(8).toString('hex')}.part`;
  try {
    const isReadOnly = await writeFile(join(directory, marker), '', { flush: true }).catch(() => true);
    const found = isReadOnly ? undefined : await find(marker);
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

/**
 * Whether an object may exist. The check uses a listing, because HEAD answers "denied" instead of "not found" if the
 * access key is restricted to a prefix. If the listing is denied, the result is true.
 */
async function mayExist(client: S3Client, { bucket, key }: S3Path): Promise<boolean> {
  try {
    return (await firstObject(client, { bucket, key }))?.key === key;
  } catch (error) {
    if (!isDenied(error)) throw error;
    return true;
  }
}
