/**
 * Presigned URLs in Signature Version 4 and in Version 2, which boto3 and the AWS CLI still create by default. Their
 * x-amz-* query parameters have the same effect as headers. Sources: "Authenticating Requests: Using Query Parameters"
 * and "Appendix: Authenticating requests (AWS signature version 2)", Amazon S3 API reference.
 */

import { createHmac, timingSafeEqual } from 'node:crypto';
import {
  canonicalQueryText,
  parseAmzDate,
  queryPairs,
  signingAlgorithm,
  splitTarget,
} from '../../../contracts/s3/sigv4/canonical.ts';
import { s3Error } from '../errors.ts';
import { checksumKindOf, isChecksumOfNothing } from '../fields/checksums.ts';
import { isoTime } from '../fields/values.ts';
import type { Query, SignedRequest } from '../request.ts';
import { type HeaderFields, headerValue, type RequestHead, toHeader } from '../request.ts';
import {
  checkScopeDate,
  type ParsedSignature,
  parseCredential,
  parseSignature,
  parseSignedHeaders,
} from './parse-signature.ts';

const signatureName = 'X-Amz-Signature';
const parameters = [
  'X-Amz-Algorithm',
  'X-Amz-Credential',
  'X-Amz-Date',
  'X-Amz-Expires',
  'X-Amz-SignedHeaders',
  signatureName,
] as const;
const lowerNames: ReadonlySet<string> = new Set(parameters.map((name) => name.toLowerCase()));

/** A presigned URL in Signature Version 4 is valid for at most a week. */
export const maxExpiresSeconds = 604_800;
/** How far the client's clock may be ahead of the server's clock. */
const maxAheadMs = 15 * 60_000;

/** Whether the query contains any signature parameter, in upper or lower case. */
export function isPresigned(query: Query): boolean {
  return query.size > 0 && [...query.keys()].some((name) => lowerNames.has(name.toLowerCase()));
}

/**
 * Reads the signature parameters. `nowMs` is the time of the server's clock, and `payloadHash` is the value of
 * x-amz-content-sha256.
 */
export function parseQuerySignature(query: Query, payloadHash: string | undefined, nowMs: number): ParsedSignature {
  if (!parameters.every((name) => query.has(name))) throw malformed(`it must contain ${parameters.join(', ')}`);
  const field = (name: (typeof parameters)[number]) => query.get(name) ?? '';
  if (field('X-Amz-Algorithm') !== signingAlgorithm) throw malformed(`X-Amz-Algorithm must be ${signingAlgorithm}`);
  const parsed: ParsedSignature = {
    ...parseCredential(field('X-Amz-Credential'), malformed),
    signedHeaders: parseSignedHeaders(field('X-Amz-SignedHeaders'), malformed),
    signature: parseSignature(field(signatureName), malformed),
    amzDate: field('X-Amz-Date'),
    payloadHash: payloadHash ?? 'UNSIGNED-PAYLOAD',
  };
  checkTime(parsed, parseExpires(field('X-Amz-Expires')), nowMs);
  return parsed;
}

function parseExpires(text: string): number {
  if (!/^\d{1,15}$/.test(text)) throw malformed('X-Amz-Expires must be a number of seconds');
  const seconds = Number(text);
  if (seconds < 1 || seconds > maxExpiresSeconds) {
    throw malformed(`X-Amz-Expires must be 1 to ${maxExpiresSeconds} seconds (a week)`);
  }
  return seconds;
}

function checkTime(parsed: ParsedSignature, expiresSeconds: number, nowMs: number): void {
  const atMs = parseAmzDate(parsed.amzDate);
  if (atMs === undefined) throw malformed('X-Amz-Date must have the format YYYYMMDDTHHMMSSZ');
  checkScopeDate(parsed, malformed);
  checkAge(atMs, expiresSeconds, nowMs);
}

/** Throws unless a signature that was made at `atMs` is valid now. */
export function checkAge(atMs: number, expiresSeconds: number, nowMs: number): void {
  if (atMs - nowMs > maxAheadMs) throw s3Error('AccessDenied', 'Request is not yet valid');
  const endsAtMs = atMs + expiresSeconds * 1000;
  if (nowMs > endsAtMs) {
    throw s3Error(
      'AccessDenied',
      `Request has expired: it was good for ${expiresSeconds} s, until ${isoTime(endsAtMs)}`,
    );
  }
}

/** Returns the head as the client signed it, that is, without the signature parameter. */
export function signedForm(head: RequestHead): RequestHead {
  const { path, query } = splitTarget(head.target);
  const signed = queryPairs(query).filter(({ name }) => canonicalQueryText(name) !== signatureName);
  return { ...head, target: `${path}?${signed.map(({ name, value }) => `${name}=${value}`).join('&')}` };
}

/**
 * Whether to ignore a checksum parameter in the query. SDKs add the checksum of an empty body to a presigned PUT,
 * because the real body is not known yet. S3 ignores that checksum, and so does the store. A checksum that the client
 * repeats as a header is also ignored in the query, because the header is verified. All other checksums are verified.
 */
function isIgnoredChecksum({ method, headers }: RequestHead, name: string, value: string): boolean {
  if (method !== 'PUT') return false;
  const lower = name.toLowerCase();
  const isRepeated = checksumKindOf(lower) !== undefined && headers.all(lower).includes(value);
  return lower === 'x-amz-sdk-checksum-algorithm' || isChecksumOfNothing(lower, value) || isRepeated;
}

/** Moves `x-amz-*` query parameters to the headers. */
export function withLiftedHeaders(head: RequestHead, query: Query): { head: RequestHead; query: Query } {
  const pairs = [...query].filter(([name]) => !(parameters as readonly string[]).includes(name));
  const lifted = pairs.filter(([name, value]) => isLifted(name) && !isIgnoredChecksum(head, name, value));
  const rest = new Map(pairs.filter(([name]) => !isLifted(name)));
  const headers = head.headers.plus(lifted.map((pair) => toHeader('query parameter', pair)));
  return { head: { ...head, headers }, query: rest };
}

function isLifted(name: string): boolean {
  const lower = name.toLowerCase();
  return lower.startsWith('x-amz-') && !lowerNames.has(lower);
}

function malformed(why: string) {
  return s3Error('AuthorizationQueryParametersError', `The signature in the query is malformed: ${why}`);
}

const parametersV2 = ['AWSAccessKeyId', 'Expires', 'Signature'] as const;

/**
 * The query parameters that a Version 2 signature covers. They change what a request does. Other parameters, such as
 * `prefix`, are not signed.
 */
const signedParameters: ReadonlySet<string> = new Set(
  `accelerate acl analytics attributes copyset-checkpoint-rules copyset-checkpoints copyset-commit
  copyset-copy copyset-get copyset-head copyset-lock copyset-locks copyset-put cors delete encryption
  intelligent-tiering inventory legal-hold lifecycle location logging metrics notification object-lock
  ownershipControls partNumber policy policyStatus publicAccessBlock replication requestPayment
  response-cache-control response-content-disposition
  response-content-encoding response-content-language response-content-type response-expires restore retention select
  select-type storageClass tagging torrent uploadId uploads versionId versioning versions website`.split(/\s+/),
);

type ParsedSignatureV2 = { readonly accessKeyId: string; readonly expires: string; readonly signature: string };

export function isPresignedV2(query: Query): boolean {
  return query.size > 0 && (query.has('AWSAccessKeyId') || query.has('Signature'));
}

/** Reads the signature parameters and checks that the URL has not expired. */
export function parseQuerySignatureV2(query: Query, nowMs: number): ParsedSignatureV2 {
  const [accessKeyId = '', expires = '', signature = ''] = parametersV2.map((name) => query.get(name));
  if (accessKeyId === '' || signature === '' || !/^\d{1,12}$/.test(expires)) {
    throw s3Error('AccessDenied', 'A presigned URL in Signature Version 2 needs AWSAccessKeyId, Expires and Signature');
  }
  const endsAtMs = Number(expires) * 1000;
  if (nowMs > endsAtMs) throw s3Error('AccessDenied', `Request has expired: it was valid until ${isoTime(endsAtMs)}`);
  return { accessKeyId, expires, signature };
}

/** Moves the query parameters that stand for headers into the headers, and removes the signature parameters. */
export function withoutSignatureV2({ head, query }: SignedRequest): SignedRequest {
  const pairs = [...query].filter(([name]) => !(parametersV2 as readonly string[]).includes(name));
  const isHeader = (name: string) => /^(x-amz-.*|content-md5|content-type)$/is.test(name);
  const added = pairs.filter(([name]) => isHeader(name) && !head.headers.has(name.toLowerCase()));
  const headers = head.headers.plus(added.map((pair) => toHeader('query parameter', pair)));
  return { head: { ...head, headers }, query: new Map(pairs.filter(([name]) => !isHeader(name))) };
}

/**
 * Verifies a Version 2 signature. The signature parameters must already have been removed from the request.
 * `hostBucket` is the bucket of a virtual-hosted request.
 */
export function verifyV2(
  { head, query }: SignedRequest,
  { expires, signature }: ParsedSignatureV2,
  { secret, hostBucket }: { readonly secret: string; readonly hostBucket: string | undefined },
): void {
  const { method, headers } = head;
  const { path } = splitTarget(head.target);
  const fullPath = `${hostBucket === undefined ? '' : `/${hostBucket}`}${path}`;
  const [md5 = '', type = ''] = [headers.get('content-md5'), headers.get('content-type')];
  const given = Buffer.from(signature, 'base64');
  const isSigned = (signedPath: string) => {
    const resource = `${signedPath}${signedQuery(query)}`;
    const text = [method, md5, type, expires, `${signedHeaders(headers)}${resource}`].join('\n');
    const expected = createHmac('sha1', secret).update(text, 'latin1').digest();
    return given.byteLength === expected.byteLength && timingSafeEqual(given, expected);
  };
  // For a request to /bucket, boto3 signs /bucket/.
  const isValid = isSigned(fullPath) || (/^\/[^/]+$/.test(fullPath) && isSigned(`${fullPath}/`));
  if (!isValid) throw s3Error('SignatureDoesNotMatch');
}

function signedHeaders(headers: HeaderFields): string {
  const signed = headers.names.filter((name) => name.startsWith('x-amz-'));
  const lines = signed.toSorted().map((name) => {
    const values = headers.all(name).map((value) => value.trim());
    return `${name}:${values.join(',')}\n`;
  });
  return lines.join('');
}

function signedQuery(query: Query): string {
  const signed = [...query]
    .filter(([name]) => signedParameters.has(name))
    .toSorted(([left], [right]) => (left < right ? -1 : 1));
  const texts = signed.map(([name, value]) => (value === '' ? name : `${name}=${headerValue(value)}`));
  return texts.length === 0 ? '' : `?${texts.join('&')}`;
}
