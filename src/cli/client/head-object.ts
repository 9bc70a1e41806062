/** Reads the metadata of an object that a user has named, and explains the problem if the object is missing. */
import { CopysetError, isCopysetError, throwIfBug } from '../../base/errors.ts';
import { cmd } from '../../base/shell.ts';
import type { S3Client, S3ObjectInfo, S3Path, S3VersionOptions } from '../../clients/s3/client.ts';
import { isDenied, unlessDenied } from '../../clients/transfer/denied.ts';
import { parentOf, prefixBelow, printS3Location } from '../common/s3-location.ts';

/**
 * Like the client's `head`, but with a helpful error if the object is missing, for example because `path` is a prefix.
 * `advice` tells the user what to do if there are objects under that prefix.
 */
export async function headObject(
  client: S3Client,
  path: S3Path,
  { advice = '', ...version }: S3VersionOptions & { readonly advice?: string } = {},
): Promise<S3ObjectInfo> {
  try {
    return await client.head(path, version);
  } catch (cause) {
    if (isDenied(cause)) throw await explainDenial(client, path, cause);
    if (!isCopysetError(cause)) throw cause;
    const listVersions = cmd`copyset ls --versions ${printS3Location(path)}`;
    const missing = (message: string, hint: string) =>
      new CopysetError('not_found', message, { cause, details: { ...cause.details, hint } });
    if (version.versionId !== undefined) {
      const problem = versionProblems[Number(cause.details.status)];
      if (problem === undefined) throw cause;
      const message = `version ${version.versionId} of ${printS3Location(path)} ${problem}`;
      throw missing(message, `${listVersions} shows the versions`);
    }
    if (cause.code !== 'not_found') throw cause;
    if (await hasVersions(client, path)) {
      const hint = `${listVersions} shows its old versions, and --version-id chooses one`;
      throw missing(`${printS3Location(path)} was deleted`, hint);
    }
    const found = (await countBelow(client, path).catch(unlessDenied)) ?? '';
    const below = found === '' ? '' : ` (${found} under this prefix${advice === '' ? '' : `; ${advice}`})`;
    const near = found === '' ? parentOf(path) : { ...path, key: prefixBelow(path.key) };
    const hint = path.key.includes('*')
      ? "keys have no wildcards; `cp` and `mv` choose objects with -r --exclude '*' --include PATTERN"
      : `${cmd`copyset ls ${printS3Location(near)}`} shows what is there`;
    throw missing(`${printS3Location(path)} does not exist${below}`, hint);
  }
}

/** What each error status means in the response to a HEAD request with a version id. */
const versionProblems: Readonly<Record<number, string>> = {
  400: 'does not exist',
  404: 'does not exist',
  405: 'is a delete marker',
};

/**
 * Whether the object has any versions. A failed listing counts as false, because the answer only improves a message.
 */
async function hasVersions(client: S3Client, { bucket, key }: S3Path): Promise<boolean> {
  try {
    for await (const { objects } of client.listVersions(bucket, { prefix: key, delimiter: '/' }))
      return objects[0]?.key === key;
  } catch (error) {
    throwIfBug(error);
  }
  return false;
}

/**
 * Repeats a denied HEAD as a GET. A response to HEAD has no error code, so only the GET can distinguish an invalid
 * access key from a missing permission.
 */
export async function explainDenial(client: S3Client, path: S3Path, denial: unknown): Promise<unknown> {
  const asked = client.getBytes(path, { range: { lastBytes: 1 }, maxBytes: 1 });
  return asked.then(
    () => denial,
    (error: unknown) => (isCopysetError(error, 'access.denied') ? error : denial),
  );
}

/**
 * Counts the objects under a prefix for an error message, such as `3 objects are`. Counts only the first page that
 * has objects, and returns an empty string if there are no objects.
 */
async function countBelow(client: S3Client, { bucket, key }: S3Path): Promise<string> {
  for await (const { objects } of client.list(bucket, { prefix: prefixBelow(key) })) {
    if (objects.length === 0) continue;
    return objects.length === 1
      ? '1 object is'
      : `${objects.length === 1000 ? 'at least ' : ''}${objects.length} objects are`;
  }
  return '';
}
