/** Distinguishes objects (`s3://bucket/key`) from local paths. */
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { CopysetError } from '../../base/errors.ts';
import { refuseUnexpandedPath } from '../../contracts/options/unexpanded.ts';

export type S3Location = { readonly kind: 'remote'; readonly bucket: string; readonly key: string };
export type LocalLocation = { readonly kind: 'local'; readonly path: string };
export type Location = S3Location | LocalLocation;

const scheme = 's3://';
/**
 * Matches bucket names, including legacy names with underscores and capital letters:
 * https://docs.aws.amazon.com/AmazonS3/latest/userguide/bucketnamingrules.html
 */
const bucketNamePattern = /^[A-Za-z0-9][A-Za-z0-9._-]{1,253}[A-Za-z0-9]$/;

/** Parses an argument of `cp` or `mv`. Text without `s3://` is a local path. An empty key means the whole bucket. */
export function parseLocation(text: string): Location {
  if (text.startsWith(scheme)) return parseS3Location(text);
  if (text.startsWith('hf://'))
    throw new CopysetError('request.invalid', `${text} can only be the source or the target of \`copyset cp\``);
  if (/^(?:[a-z][a-z\d+.-]*:\/\/|s3:\/|~[\w-]*(?:\/|$))/i.test(text) || namesHost(text)) {
    const advice = text.startsWith('~') ? 'Copyset does not expand ~' : 'objects are at s3://BUCKET/KEY';
    throw new CopysetError('request.invalid', `"${text}": ${advice}. For a local path of that name, put ./ before it`);
  }
  if (text === '' || text.includes('\0'))
    throw new CopysetError('request.invalid', 'a path must not be empty or contain NUL');
  return { kind: 'local', path: text };
}

/** Recognizes `remote:bucket` of rclone and `host:/data` of rsync. Times of day count too: `node01:22` may be both. */
function namesHost(text: string): boolean {
  const [first = ''] = text.split('/');
  return first.includes(':') && !existsSync(first);
}

/** Like `parseLocation`, but also throws if the copy would create a directory such as `$HOME`. */
export function parseTarget(text: string, recursive: boolean): Location {
  const target = parseLocation(text);
  if (target.kind === 'local') refuseUnexpandedPath(recursive || text.endsWith('/') ? text : dirname(text));
  return target;
}

/** Parses an argument that can only be in a bucket, so that `s3://` is optional. */
export function parseS3Location(text: string): S3Location {
  const path = text.startsWith(scheme) ? text.slice(scheme.length) : text;
  const slash = path.indexOf('/');
  const bucket = slash < 0 ? path : path.slice(0, slash);
  if (!bucketNamePattern.test(bucket))
    throw new CopysetError('request.invalid', `"${text}" has no valid bucket name; expected s3://BUCKET/KEY`);
  return { kind: 'remote', bucket, key: slash < 0 ? '' : path.slice(slash + 1) };
}

/** Accepts `NAME` and `s3://NAME`. The store decides whether the name is allowed. */
export function parseBucket(text: string): string {
  const name = text.replace(/^s3:\/\//, '').replace(/\/$/, '');
  if (name !== '' && !name.includes('/')) return name;
  throw new CopysetError('request.invalid', `"${text}" is not a bucket; expected s3://BUCKET, without a key`);
}

export function printS3Location({ bucket, key }: { readonly bucket: string; readonly key: string }): string {
  return `${scheme}${bucket}/${key}`;
}

/** The prefix of the keys under `key`, as if it were a directory. */
export function prefixBelow(key: string): string {
  return key === '' || key.endsWith('/') ? key : `${key}/`;
}

/** The prefix that a key or a prefix is listed under: `a/` for `a/b` and for `a/b/`. */
export function parentOf({ bucket, key }: { readonly bucket: string; readonly key: string }) {
  return { bucket, key: key.slice(0, key.slice(0, -1).lastIndexOf('/') + 1) };
}

/** Whether one prefix lies within the other, or both are the same. */
export function overlaps(left: S3Location, right: S3Location): boolean {
  const [one, other] = [prefixBelow(left.key), prefixBelow(right.key)];
  return left.bucket === right.bucket && (one.startsWith(other) || other.startsWith(one));
}

/**
 * Throws if two prefixes in the same store overlap, because the copy would replace objects that it has not read yet.
 */
export function refuseOverlap(from: S3Location, to: S3Location): void {
  if (!overlaps(from, to)) return;
  const [outer = '', inner = ''] = [from, to]
    .map(({ bucket, key }) => printS3Location({ bucket, key: prefixBelow(key) }))
    .toSorted();
  throw new CopysetError(
    'request.invalid',
    outer === inner
      ? `source and target are both ${outer}; choose another target`
      : `source and target overlap: ${inner} is inside ${outer}. Use two steps, through a prefix outside both`,
  );
}
