/**
 * Some services treat keys as paths. For MinIO, `/x` is another name for `x`, so a write to `/x` would replace or
 * delete an object that the user did not name. Before such a write, the client therefore asks the service which key it
 * would actually use.
 */
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { S3Client, S3Path } from '../s3/client.ts';

/** The patterns that path normalization removes: a leading slash, a repeated slash, and the segments `.` and `..`. */
const oddities = [/^\//, /\/\//, /(^|\/)\.(\/|$)/, /(^|\/)\.\.(\/|$)/];

/**
 * Returns a client whose writes fail with `request.invalid` if the service would use a different key than the requested
 * one.
 */
export function withExactKeys(client: S3Client): S3Client {
  /** The combinations of oddities that the service is known to preserve. */
  const preserved = new Set(['']);
  const check = async (path: S3Path) => {
    const combination = oddities.filter((oddity) => oddity.test(path.key)).join();
    if (preserved.has(combination)) return;
    const stored = await client.storedKeyOf(path).catch(unlessRefused);
    if (stored === undefined) return;
    // Only the segments are counted, because XML cannot return every character of a key.
    if (stored.split('/').length < path.key.split('/').length) throw renamed(path, stored);
    preserved.add(combination);
  };
  return {
    ...client,
    put: (path, ...rest) => check(path).then(() => client.put(path, ...rest)),
    createUpload: (path, options) => check(path).then(() => client.createUpload(path, options)),
    delete: (path, options) => check(path).then(() => client.delete(path, options)),
    copy: (from, to, options) => Promise.all([from, to].map(check)).then(() => client.copy(from, to, options)),
  };
}

/**
 * Skips the check if the service refuses it. The check starts a multipart upload, but deletes must still work if the
 * bucket is full or the access key is only allowed to delete.
 */
function unlessRefused(error: unknown): undefined {
  if (!isCopysetError(error, 'access.denied', 'unsupported', 'disk.full')) throw error;
  return undefined;
}

function renamed(path: S3Path, stored: string): CopysetError {
  const problem = `this service takes s3://${path.bucket}/${path.key} for s3://${path.bucket}/${stored}`;
  return new CopysetError('request.invalid', `${problem}; use a key without extra slashes and dots`);
}
