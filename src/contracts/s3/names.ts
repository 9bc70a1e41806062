/**
 * Checks of bucket names and keys. Buckets follow the rules of S3
 * (docs.aws.amazon.com/AmazonS3/latest/userguide/bucketnamingrules.html). Keys are opaque.
 */
import { CopysetError } from '../../base/errors.ts';

export const maxKeyBytes = 1024;

/** Throws unless the key is 1 to 1,024 bytes of UTF-8 without NUL. */
export function checkKey(key: string): void {
  const bytes = Buffer.byteLength(key);
  if (bytes === 0) throw new CopysetError('request.invalid', 'the key is empty', { details: { reason: 'key' } });
  if (bytes > maxKeyBytes) {
    throw new CopysetError('request.too_large', `the key has ${bytes} bytes; the limit is ${maxKeyBytes}`, {
      details: { reason: 'key' },
    });
  }
  if (key.includes('\0'))
    throw new CopysetError('request.invalid', 'the key contains NUL', { details: { reason: 'key' } });
  if (!key.isWellFormed())
    throw new CopysetError('request.invalid', 'the key is not valid Unicode', { details: { reason: 'key' } });
}

/** Matches a valid bucket name. The lookahead rules out IP addresses and names with two dots in a row. */
const bucketPattern = /^(?!\d+\.\d+\.\d+\.\d+$|.*\.\.)[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/;

/** A rejoin moves the writes that the home of the bucket NAME lacks to the bucket that has this suffix after NAME. */
export const setAsideSuffix = '.unreplicated';

/** Throws if only a rejoin may create a bucket with this name. Any other bucket there would block the rejoin. */
export function refuseReservedName(name: string): void {
  if (!name.endsWith(setAsideSuffix)) return;
  const problem = `Bucket names that end with ${setAsideSuffix} are reserved for the writes that a rejoin sets aside`;
  throw new CopysetError('request.invalid', `${problem}. Choose another name`, { details: { reason: 'bucket-name' } });
}

export function checkBucketName(name: string): void {
  if (bucketPattern.test(name)) return;
  throw new CopysetError(
    'request.invalid',
    `Invalid bucket name "${name}": use 3–63 characters from a–z, 0–9, "." and "-", with a letter or digit at both ` +
      'ends and without ".."; IP addresses are not allowed',
    { details: { reason: 'bucket-name' } },
  );
}
