/** Parses the directory or URL of a target, and finds out whether two of them share files. */
import { resolve } from 'node:path';
import { unescape as decodePercents } from 'node:querystring';
import { CopysetError } from '../../../base/errors.ts';
import { checkS3Url, parseS3Url } from '../../../clients/s3/location.ts';
import { isHdfsLocation, parseHdfsLocation } from '../../../clients/webhdfs/location.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';

export type Location = {
  readonly kind: 'directory' | 's3' | 'hdfs';
  /** The endpoint or the name nodes. */
  readonly server: string;
  /** The names in the path. In S3, the first one is the bucket. */
  readonly names: readonly string[];
};

/** Throws `request.invalid`. The message never repeats a password that the URL has by mistake. */
export function locate(url: string): Location {
  if (!isUrl(url)) return { kind: 'directory', server: '', names: namesIn(resolve(url)) };
  if (/:\/\/[^/?&]*@/.test(decodePercents(url)))
    throw new CopysetError('request.invalid', 'A URL must not contain a user or a password; name a file instead');
  if (isHdfsLocation(url)) {
    const { nameNodes, path } = parseHdfsLocation(url);
    return { kind: 'hdfs', server: nameNodes.toSorted().join(), names: namesIn(path) };
  }
  if (!url.startsWith('s3://'))
    throw new CopysetError('request.invalid', 'A target is a directory, or a URL with s3:// or hdfs://');
  checkS3Url(url);
  const { host, pathname, searchParams } = parseS3Url(url);
  const server = URL.parse(searchParams.get('endpoint') ?? '')?.origin ?? '';
  return { kind: 's3', server, names: [host, ...namesIn(decodePercents(pathname))] };
}

function namesIn(path: string): string[] {
  const names = path.split('/').filter((name) => name !== '');
  if (!names.includes('.') && !names.includes('..')) return names;
  throw new CopysetError('request.invalid', `The path ${path} must not contain . or .. as a name`);
}

/** Whether one path is inside the other. The servers are not compared, because one server can have many names. */
export function overlaps(left: Location, right: Location): boolean {
  return left.kind === right.kind && left.names.every((name, at) => name === (right.names[at] ?? name));
}

/** Throws if the target could change the store's own files. */
export function refuseOwnLocation(target: Location, ownLocations: readonly string[]): void {
  for (const own of ownLocations) {
    if (!overlaps(target, locate(own))) continue;
    const problem = `The target overlaps with ${own.replace(/\?.*/, '')}, where this store keeps its own files`;
    throw new CopysetError('request.invalid', `${problem}; choose another path`);
  }
}
