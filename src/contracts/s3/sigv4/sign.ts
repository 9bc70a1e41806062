/**
 * Signs requests with AWS Signature Version 4. The signature goes either into the headers or into a presigned URL,
 * which anyone can then use. Sources: "Signature Calculations for the Authorization Header" and "Authenticating
 * Requests: Using Query Parameters", Amazon S3 API reference.
 */
import {
  amzDate,
  canonicalRequest,
  type Scope,
  scopeText,
  signingAlgorithm,
  splitTarget,
  stringToSign,
  uriEncode,
} from './canonical.ts';
import { type ChunkSeed, SigningKeyCache } from './signing-key.ts';

const keys = new SigningKeyCache(16);

/** A header. The name is in lower case, and each character of the value stands for one byte (0 to 255). */
export type HeaderPair = readonly [name: string, value: string];

type SigningRequest = {
  readonly method: string;
  /** Path and query, percent-encoded. */
  readonly target: string;
  /** The headers to sign, which must include `host`. */
  readonly headers: readonly HeaderPair[];
};

export type Signer = {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  /** The session token, which only temporary credentials have. */
  readonly sessionToken?: string | undefined;
  readonly region: string;
};

type HeaderSigning = {
  readonly signer: Signer;
  readonly atMs: number;
  /** The value for x-amz-content-sha256. */
  readonly payloadHash: string;
};

export type SignedHeaders = {
  /** The request's original headers, plus the authentication headers. */
  readonly headers: readonly HeaderPair[];
  /** The starting point for signing the chunks of a streamed body. */
  readonly seed: ChunkSeed;
};

export function signHeaders(request: SigningRequest, signing: HeaderSigning): SignedHeaders {
  const { signer, payloadHash } = signing;
  const date = amzDate(signing.atMs);
  const scope = scopeAt(signer, date);
  const headers: HeaderPair[] = [
    ...request.headers,
    ['x-amz-content-sha256', payloadHash],
    ['x-amz-date', date],
    ...tokenPair(signer, 'x-amz-security-token'),
  ];
  const names = signedNames(headers);
  const seed = seedOf({ ...request, headers }, { names, payloadHash, date, scope, signer });
  // The value of a header is a string of bytes.
  const credential = `Credential=${Buffer.from(signer.accessKeyId).toString('latin1')}/${seed.scope}`;
  const fields = [credential, `SignedHeaders=${names.join(';')}`, `Signature=${seed.signature}`];
  return { headers: [...headers, ['authorization', `${signingAlgorithm} ${fields.join(',')}`]], seed };
}

type QuerySigning = {
  readonly signer: Signer;
  readonly atMs: number;
  /** How long the URL is valid. S3 allows at most seven days. */
  readonly expiresSeconds: number;
};

/** Adds the query parameters that authenticate the request until it expires. The body is not signed. */
export function presignTarget(request: SigningRequest, signing: QuerySigning): string {
  const { signer } = signing;
  const date = amzDate(signing.atMs);
  const scope = scopeAt(signer, date);
  const names = signedNames(request.headers);
  const pairs: HeaderPair[] = [
    ['X-Amz-Algorithm', signingAlgorithm],
    ['X-Amz-Credential', `${signer.accessKeyId}/${scopeText(scope)}`],
    ['X-Amz-Date', date],
    ['X-Amz-Expires', String(signing.expiresSeconds)],
    ...tokenPair(signer, 'X-Amz-Security-Token'),
    ['X-Amz-SignedHeaders', names.join(';')],
  ];
  const { path, query } = splitTarget(request.target);
  const more = pairs.map(([name, value]) => `${name}=${uriEncode(value, { keepSlash: false })}`);
  const target = `${path}?${[...(query === '' ? [] : [query]), ...more].join('&')}`;
  const payloadHash = 'UNSIGNED-PAYLOAD';
  const { signature } = seedOf({ ...request, target }, { names, payloadHash, date, scope, signer });
  return `${target}&X-Amz-Signature=${signature}`;
}

function scopeAt({ region }: Signer, date: string): Scope {
  return { date: date.slice(0, 8), region };
}

function tokenPair({ sessionToken }: Signer, name: string): HeaderPair[] {
  return sessionToken === undefined ? [] : [[name, sessionToken]];
}

function signedNames(headers: readonly HeaderPair[]): string[] {
  return [...new Set(headers.map(([name]) => name))].sort();
}

type SignatureInput = {
  readonly names: readonly string[];
  readonly payloadHash: string;
  readonly date: string;
  readonly scope: Scope;
  readonly signer: Signer;
};

function seedOf({ method, target, headers }: SigningRequest, input: SignatureInput): ChunkSeed {
  const all = (name: string) => headers.filter(([each]) => each === name).map(([, value]) => value);
  const canonical = canonicalRequest({ method, target, headers: { all } }, input.names, input.payloadHash);
  const { secretAccessKey } = input.signer;
  const key = keys.find(secretAccessKey, input.scope);
  keys.keep(secretAccessKey, input.scope, key);
  const scope = scopeText(input.scope);
  const signature = key.signAsHex(stringToSign(input.date, scope, canonical));
  return { key, amzDate: input.date, scope, signature };
}
