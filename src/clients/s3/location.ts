/**
 * Parses and opens locations at an S3 endpoint. They are URLs: `s3://BUCKET/PREFIX?endpoint=URL&credentials=FILE`. The
 * optional parameters are `region` and `ca` (a PEM file), and for volumes `capacity` and `copies`. Such a URL is stored
 * and logged, so it must not contain secrets.
 */
import { unescape as decodePercents } from 'node:querystring';
import { systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { readAuthorities } from '../../base/net/authorities-file.ts';
import { systemRandom } from '../../base/random.ts';
import { readTextFile } from '../../base/text/text-file.ts';
import type { S3Client, S3ClientOptions, S3Credentials } from './client.ts';
import { openS3Client } from './open-s3-client.ts';

export type OpenedS3Url = {
  readonly client: S3Client;
  /** The endpoint's URL, without a trailing `/`. */
  readonly endpoint: string;
  readonly bucket: string;
  /** The URL's path, already percent-decoded. */
  readonly folder: string;
};

const knownOptions = ['endpoint', 'credentials', 'region', 'capacity', 'copies', 'ca'];

/** Throws if the URL has a user name, a password or an unknown option. */
export function checkS3Url(url: string): void {
  if (/^s3:\/\/[^/?]*[:@]/.test(url)) {
    throw new CopysetError(
      'request.invalid',
      'write only the bucket after s3://, and add ?endpoint=URL&credentials=FILE',
    );
  }
  const unknown = [...parseS3Url(url).searchParams.keys()].find((name) => !knownOptions.includes(name));
  if (unknown !== undefined) {
    throw new CopysetError('request.invalid', `unknown option "${unknown}"; known are ${knownOptions.join(', ')}`);
  }
}

/** Opens a client for the URL, without sending a request. The caller must close the client. */
export async function openS3Url(url: string, settings: Pick<S3ClientOptions, 'userAgent'> = {}): Promise<OpenedS3Url> {
  const { host: bucket, pathname, searchParams } = parseS3Url(url);
  const { endpoint, credentials, region, ca } = Object.fromEntries(searchParams);
  if (bucket === '' || endpoint === undefined || credentials === undefined) {
    throw new CopysetError(
      'request.invalid',
      `${url}: a location at an S3 endpoint is s3://BUCKET/PREFIX?endpoint=URL&credentials=FILE`,
    );
  }
  const client = openS3Client({
    ...settings,
    endpoint,
    credentials: (await readProfile(credentials)).credentials,
    ...(region === undefined ? {} : { region }),
    ...(ca === undefined ? {} : { trustedAuthorities: await readAuthorities(ca) }),
    clock: systemClock,
    random: systemRandom,
  });
  return { client, endpoint: new URL(endpoint).origin, bucket, folder: decodePercents(pathname) };
}

export function parseS3Url(text: string): URL {
  const url = URL.parse(text);
  if (url !== null) return url;
  throw new CopysetError('request.invalid', `${text} is not a valid URL`);
}

/** Reads the first profile that has a key from a file in the format of `~/.aws/credentials`. */
export async function readProfile(file: string): Promise<{ credentials: S3Credentials; region?: string }> {
  const names = ['aws_access_key_id', 'aws_secret_access_key', 'aws_session_token', 'region'];
  for (const profile of (await readTextFile(file)).split(/^[ \t]*\[/m)) {
    const [accessKeyId, secretAccessKey, sessionToken, region] = names.map(
      // Harmless pattern: It is anchored, and its computed parts are fixed words.
      (name) => new RegExp(`^[ \\t]*${name}[ \\t]*=[ \\t]*(\\S.*)`, 'm').exec(profile)?.[1]?.trimEnd(),
    );
    if (accessKeyId === undefined || secretAccessKey === undefined) continue;
    const credentials = { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) };
    return { credentials, ...(region && { region }) };
  }
  throw new CopysetError('request.invalid', `${file} must contain aws_access_key_id and aws_secret_access_key`);
}
