/** The requests that both filling a store and continuing it need. */
import { createHash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { present } from '../../../../src/base/assert.ts';
import { findText, type S3Answer, type S3Client, S3Refusal } from '../../../support/client.ts';
import type { Key } from './deployment.ts';

export type Fields = Readonly<Record<string, string>>;

/** Sends a request such as `PUT /bucket?acl=`, and returns any answer. */
export function ask(client: S3Client, line: string, body?: Buffer | string, fields: Fields = {}): Promise<S3Answer> {
  const [method = '', target = ''] = line.split(' ');
  const headers = Object.entries(fields);
  if (body === undefined) return client.ask({ method, target, headers });
  // S3 requires a digest for some documents. Objects get none, because it would decide their ETag.
  if (typeof body === 'string' && target.includes('?')) headers.push(['content-md5', digestOf('md5', body)]);
  return client.ask({ method, target, headers, body: Buffer.from(body) });
}

/** Like `ask`, but throws unless the request succeeds. */
export async function send(...request: Parameters<typeof ask>): Promise<S3Answer> {
  const answer = await ask(...request);
  if (answer.status < 300 && !answer.body.includes('<Error>')) return answer;
  const [method = '', target = ''] = request[1].split(' ');
  throw new S3Refusal({ method, target }, answer);
}

export function textIn({ body }: S3Answer, name: string): string {
  return present(findText(body.toString(), name), `${name} in ${body.toString()}`);
}

type Checksum = 'crc32' | 'sha1' | 'sha256';

/** In base64, as headers have it. */
export function digestOf(kind: Checksum | 'md5', body: Buffer | string): string {
  if (kind !== 'crc32') return createHash(kind).update(body).digest('base64');
  return Buffer.from(crc32(body).toString(16).padStart(8, '0'), 'hex').toString('base64');
}

/** An open upload. `parts` has the XML of each part, as a client keeps it for the completion. */
export type Upload = {
  readonly path: string;
  readonly id: string;
  readonly checksum?: Checksum | undefined;
  readonly parts: string[];
};

export async function begin(client: S3Client, path: string, checksum?: Checksum, fields: Fields = {}): Promise<Upload> {
  const algorithm = checksum === undefined ? {} : { 'x-amz-checksum-algorithm': checksum.toUpperCase() };
  const created = await send(client, `POST ${path}?uploads=`, undefined, { ...algorithm, ...fields });
  return { path, id: textIn(created, 'UploadId'), checksum, parts: [] };
}

export async function addPart(client: S3Client, upload: Upload, number: number, body: Buffer): Promise<void> {
  const { path, id, checksum, parts } = upload;
  const fields = checksum === undefined ? {} : { [`x-amz-checksum-${checksum}`]: digestOf(checksum, body) };
  const { etag } = await send(client, `PUT ${path}?partNumber=${number}&uploadId=${id}`, body, fields);
  const element = `Checksum${checksum?.toUpperCase()}`;
  const digest = checksum === undefined ? '' : `<${element}>${digestOf(checksum, body)}</${element}>`;
  parts.push(`<Part><PartNumber>${number}</PartNumber><ETag>${etag}</ETag>${digest}</Part>`);
}

export function complete(client: S3Client, { path, id, parts }: Upload): Promise<S3Answer> {
  const document = `<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`;
  return send(client, `POST ${path}?uploadId=${id}`, document);
}

/** An access key, or temporary credentials. */
export type Credentials = Key & { readonly sessionToken?: string };

export async function assumeRole(client: S3Client, arn: string): Promise<Credentials> {
  const form = new URLSearchParams({
    Action: 'AssumeRole',
    Version: '2011-06-15',
    RoleArn: arn,
    RoleSessionName: 'job',
  });
  const headers = [['content-type', 'application/x-www-form-urlencoded']] as const;
  const answer = await client.ask({
    method: 'POST',
    target: '/',
    service: 'sts',
    headers,
    body: Buffer.from(form.toString()),
  });
  return {
    accessKeyId: textIn(answer, 'AccessKeyId'),
    secretAccessKey: textIn(answer, 'SecretAccessKey'),
    sessionToken: textIn(answer, 'SessionToken'),
  };
}
