/**
 * Signs requests as the S3 documentation describes, without the server's code, so that an error there cannot hide here.
 * Paths and queries must be percent-encoded, and queries sorted.
 */
import { createHash, createHmac } from 'node:crypto';
import type { AccessKey } from '../../src/store/access/credentials.ts';

export type HeaderList = readonly (readonly [string, string])[];

export type Unsigned = {
  readonly method: string;
  readonly target: string;
  readonly headers: HeaderList;
  /** The value of x-amz-content-sha256. */
  readonly payload: string;
  readonly amzDate: string;
  readonly region?: string;
  readonly service?: string;
};

export type Signed = { readonly headers: HeaderList; readonly seed: Seed };
type Seed = { readonly key: Key; readonly amzDate: string; readonly scope: string; readonly signature: string };
type Key = { readonly sign: (text: string) => Buffer };

export const emptySha256 = sha256Hex('');

export function sha256Hex(bytes: Uint8Array | string): string {
  return createHash('sha256').update(bytes).digest('hex');
}

function hmac(key: Buffer | string, text: string): Buffer {
  return createHmac('sha256', key).update(text, 'latin1').digest();
}

/** Signs all headers, including those that it adds. It adds x-amz-date only if there is no Date header. */
export function sign(key: AccessKey, request: Unsigned): Signed {
  const { amzDate, payload } = request;
  const date = request.headers.some(([name]) => name === 'date') ? [] : [['x-amz-date', amzDate] as const];
  const headers = [...request.headers, ...date, ['x-amz-content-sha256', payload]] as const;
  const names = [...new Set(headers.map(([name]) => name.toLowerCase()))].sort();
  const seed = seedOf(key, request, { headers, names });
  const fields = [
    `Credential=${key.accessKeyId}/${seed.scope}`,
    `SignedHeaders=${names.join(';')}`,
    `Signature=${seed.signature}`,
  ];
  return { headers: [...headers, ['authorization', `AWS4-HMAC-SHA256 ${fields.join(',')}`]], seed };
}

function seedOf(key: AccessKey, request: Unsigned, signed: Canonical): Seed {
  const { amzDate, region = 'us-east-1', service = 's3' } = request;
  const scope = `${amzDate.slice(0, 8)}/${region}/${service}/aws4_request`;
  const day = hmac(`AWS4${key.secretAccessKey}`, amzDate.slice(0, 8));
  const signingKey = hmac(hmac(hmac(day, region), service), 'aws4_request');
  const text = ['AWS4-HMAC-SHA256', amzDate, scope, sha256Hex(canonical(request, signed))].join('\n');
  return {
    key: { sign: (more) => hmac(signingKey, more) },
    amzDate,
    scope,
    signature: hmac(signingKey, text).toString('hex'),
  };
}

export type Presigned = { readonly target: string; readonly headers: HeaderList; readonly seed: Seed };

/** Creates a presigned URL. `query` contains additional or replaced signature parameters, not encoded. */
export function presign(
  key: AccessKey,
  request: Unsigned,
  { expires = '60', query = [] }: { readonly expires?: string; readonly query?: HeaderList } = {},
): Presigned {
  const { amzDate, region = 'us-east-1', headers } = request;
  const [path = '', own = ''] = request.target.split('?');
  const names = [...new Set(headers.map(([name]) => name.toLowerCase()))].sort();
  const signing = new Map([
    ['X-Amz-Algorithm', 'AWS4-HMAC-SHA256'],
    ['X-Amz-Credential', `${key.accessKeyId}/${amzDate.slice(0, 8)}/${region}/s3/aws4_request`],
    ['X-Amz-Date', amzDate],
    ['X-Amz-Expires', expires],
    ['X-Amz-SignedHeaders', names.join(';')],
    ...query,
  ]);
  const pairs = [...signing].map(([name, value]) => `${encodeURIComponent(name)}=${encodeURIComponent(value)}`);
  const sorted = [...own.split('&').filter((pair) => pair !== ''), ...pairs].sort().join('&');
  const seed = seedOf(key, { ...request, target: `${path}?${sorted}` }, { headers, names });
  return { target: `${path}?${sorted}&X-Amz-Signature=${seed.signature}`, headers, seed };
}

/**
 * Creates a presigned URL in Signature Version 2, as boto3 does, with `headers` in the query. The path must be
 * percent-encoded, the names and values of `query` not.
 */
export function presignV2(key: AccessKey, { method, path, expires, headers = [], query = [] }: RequestV2): string {
  const headerOf = (wanted: string) => headers.find(([name]) => name === wanted)?.[1] ?? '';
  const signed = headers.filter(([name]) => name.startsWith('x-amz-')).map(([name, value]) => `${name}:${value}\n`);
  const resource = `${path}${query.length > 0 ? '?' : ''}${query.map((pair) => pair.join('=')).join('&')}`;
  const text = [method, headerOf('content-md5'), headerOf('content-type'), expires, `${signed.join('')}${resource}`];
  const signature = createHmac('sha1', key.secretAccessKey).update(text.join('\n')).digest('base64');
  const signing = { AWSAccessKeyId: key.accessKeyId, Expires: String(expires), Signature: signature };
  const pairs = [...query, ...headers, ...Object.entries(signing)];
  return `${path}?${pairs.map(([name, value]) => `${name}=${encodeURIComponent(value)}`).join('&')}`;
}

type RequestV2 = {
  readonly method: string;
  readonly path: string;
  /** In seconds since the epoch. */
  readonly expires: number;
  readonly headers?: HeaderList;
  readonly query?: HeaderList;
};

type Canonical = { readonly headers: HeaderList; readonly names: readonly string[] };

function canonical({ method, target, payload }: Unsigned, { headers, names }: Canonical): Buffer {
  const [path, query = ''] = target.split('?');
  const pairs = query.split('&').filter((pair) => pair !== '');
  const signedValue = (name: string) =>
    headers
      .filter(([each]) => each.toLowerCase() === name)
      .map(([, value]) => value.trim().replace(/ +/g, ' '))
      .join(',');
  const lines = [
    method,
    path,
    pairs.map((pair) => (pair.includes('=') ? pair : `${pair}=`)).join('&'),
    ...names.map((name) => `${name}:${signedValue(name)}`),
    '',
    names.join(';'),
    payload,
  ];
  return Buffer.from(lines.join('\n'), 'latin1');
}

/** An aws-chunked body with signatures and, optionally, a signed trailer. */
export function signedChunks(seed: Seed, chunks: readonly Uint8Array[], trailer?: readonly [string, string]): Buffer {
  const signText = (algorithm: string, previous: string, hashes: readonly string[]) =>
    seed.key.sign([algorithm, seed.amzDate, seed.scope, previous, ...hashes].join('\n')).toString('hex');
  const out: Uint8Array[] = [];
  let previous = seed.signature;
  for (const chunk of [...chunks, new Uint8Array(0)]) {
    previous = signText('AWS4-HMAC-SHA256-PAYLOAD', previous, [emptySha256, sha256Hex(chunk)]);
    out.push(Buffer.from(`${chunk.byteLength.toString(16)};chunk-signature=${previous}\r\n`), chunk);
    if (chunk.byteLength > 0) out.push(Buffer.from('\r\n'));
  }
  if (trailer !== undefined) {
    const [name, value] = trailer;
    const signature = signText('AWS4-HMAC-SHA256-TRAILER', previous, [sha256Hex(`${name}:${value}\n`)]);
    out.push(Buffer.from(`${name}:${value}\r\nx-amz-trailer-signature:${signature}\r\n`));
  }
  return Buffer.concat([...out, Buffer.from('\r\n')]);
}

/** An aws-chunked body without signatures and with a trailer. */
export function unsignedChunks(chunks: readonly Uint8Array[], trailer: readonly [string, string]): Buffer {
  const framed = chunks.flatMap((chunk) => [
    Buffer.from(`${chunk.byteLength.toString(16)}\r\n`),
    chunk,
    Buffer.from('\r\n'),
  ]);
  return Buffer.concat([...framed, Buffer.from(`0\r\n${trailer[0]}:${trailer[1]}\r\n\r\n`)]);
}

/** Sorts and encodes the query of a target, because `sign` takes it as it is. */
export function withCanonicalQuery(target: string): string {
  const [path, query] = target.split('?');
  const parameters = new URLSearchParams(query);
  parameters.sort();
  return `${path}?${parameters.toString()}`;
}
