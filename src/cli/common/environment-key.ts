/** Reads the access key from the usual AWS environment variables. */
import { CopysetError } from '../../base/errors.ts';
import type { S3Credentials } from '../../clients/s3/client.ts';
import type { Terminal } from '../../clients/terminal/terminal.ts';

/** Throws if there is no key. `where` names the server for that message. */
export function environmentKey(terminal: Terminal, where: string): S3Credentials {
  return sharedKeys(terminal) ?? missingKeys(where);
}

export function sharedKeys({ environment }: Terminal): S3Credentials | undefined {
  const {
    AWS_ACCESS_KEY_ID: accessKeyId,
    AWS_SECRET_ACCESS_KEY: secretAccessKey,
    AWS_SESSION_TOKEN: sessionToken,
  } = environment;
  if (!accessKeyId || !secretAccessKey) return undefined;
  return { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) };
}

export function missingKeys(where: string): never {
  throw new CopysetError(
    'request.invalid',
    `no access key for ${where}; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY`,
  );
}
