/** The headers that describe an object, in requests and responses. */

import { CopysetError } from '../../../base/errors.ts';
import { isHeaderName, isHeaderValue } from '../../../base/net/header-syntax.ts';
import { decodeWords, encodeWords } from '../../../contracts/s3/encoded-words.ts';
import { uriEncode } from '../../../contracts/s3/sigv4/canonical.ts';
import type { HeaderPair } from '../../../contracts/s3/sigv4/sign.ts';
import { coldClass, isColdClass, storageClassHeader } from '../../../contracts/s3/storage-class.ts';
import type { S3Condition, S3NewObject, S3ObjectHeaders, S3ObjectInfo } from '../client.ts';
import type { ResponseHeaders } from '../wire/response.ts';

const metadataPrefix = 'x-amz-meta-';
/**
 * MinIO takes this metadata as an order to unpack the object, under any names and with any dates. It is never sent,
 * because the author of a copied object could then overwrite and backdate all others at the destination.
 */
const unpackHeader = `${metadataPrefix}snowball-auto-extract`;
export const encryptionHeader = 'x-amz-server-side-encryption';
const kmsKeyHeader = `${encryptionHeader}-aws-kms-key-id`;
const headerNames = {
  contentType: 'content-type',
  contentEncoding: 'content-encoding',
  cacheControl: 'cache-control',
  contentDisposition: 'content-disposition',
  contentLanguage: 'content-language',
  expires: 'expires',
  websiteRedirect: 'x-amz-website-redirect-location',
} as const;

/** Encodes the headers of an object as UTF-8. Non-ASCII user metadata becomes an encoded word, as S3 requires. */
function headerPairs(headers: S3ObjectHeaders = {}): HeaderPair[] {
  const pairs = Object.entries(headerNames).map(
    ([field, name]) => [name, headers[field as keyof typeof headerNames]] as const,
  );
  const metadata = Object.entries(headers.metadata ?? {}).map(([name, text]) => [metadataPrefix + name, text] as const);
  return [...pairs, ...metadata]
    .filter((pair): pair is HeaderPair => pair[1] !== undefined && pair[0] !== unpackHeader)
    .map(([name, text]) => [name, headerValue(name, text)]);
}

export function newObjectPairs({ headers, tags = {}, encryption, kmsKeyId, lock, isCold }: S3NewObject): HeaderPair[] {
  const encode = (text: string) => uriEncode(text, { keepSlash: false });
  const tagging = Object.entries(tags).map((pair) => pair.map(encode).join('='));
  const pairs = headerPairs(headers);
  if (tagging.length > 0) pairs.push(['x-amz-tagging', tagging.join('&')]);
  if (encryption !== undefined) pairs.push([encryptionHeader, encryption]);
  if (kmsKeyId !== undefined) pairs.push([kmsKeyHeader, kmsKeyId]);
  if (isCold) pairs.push([storageClassHeader, coldClass]);
  if (lock?.hasLegalHold) pairs.push(['x-amz-object-lock-legal-hold', 'ON']);
  if (lock?.retention !== undefined) {
    const until = new Date(lock.retention.untilMs).toISOString();
    pairs.push(['x-amz-object-lock-mode', lock.retention.mode], ['x-amz-object-lock-retain-until-date', until]);
  }
  return pairs;
}

export function conditionPairs({ ifMatch, ifNoneMatch, unquotedEtags = false }: S3Condition): HeaderPair[] {
  const pairs: HeaderPair[] = [];
  if (ifMatch !== undefined) pairs.push(['if-match', unquotedEtags ? ifMatch : `"${ifMatch}"`]);
  if (ifNoneMatch !== undefined) pairs.push(['if-none-match', ifNoneMatch]);
  return pairs;
}

function headerValue(name: string, text: string): string {
  const value = name.startsWith(metadataPrefix) ? encodeWords(text) : Buffer.from(text, 'utf8').toString('latin1');
  if (!isHeaderName(name) || name !== name.toLowerCase() || !isHeaderValue(value)) {
    throw new CopysetError('request.invalid', `the header ${name} contains characters that are not allowed in headers`);
  }
  return value;
}

/** Describes the whole object, even if the response has only a range of it. */
export function objectInfo(response: ResponseHeaders): S3ObjectInfo {
  const encryption = response.header(encryptionHeader);
  const kmsKeyId = response.header(kmsKeyHeader);
  const durableIn = response.header('x-copyset-durable-in')?.split(',');
  const totalBytes = /\/(\d+)$/.exec(response.header('content-range') ?? '')?.[1];
  return {
    bytes: Number(totalBytes ?? response.header('content-length') ?? 0),
    etag: unquoted(response.header('etag')),
    modifiedAtMs: Date.parse(response.header('last-modified') ?? '') || 0,
    headers: headersOf(response),
    tagCount: Number(response.header('x-amz-tagging-count') ?? 0),
    ...(encryption !== undefined && { encryption }),
    ...(kmsKeyId !== undefined && { kmsKeyId }),
    ...(isColdClass(response.header(storageClassHeader)) && { isCold: true as const }),
    ...(response.header('x-amz-version-id') !== undefined && { hasVersionId: true as const }),
    ...(durableIn !== undefined && { durableIn, siteCount: Number(response.header('x-copyset-site-count')) }),
  };
}

function headersOf(response: ResponseHeaders): S3ObjectHeaders {
  const found = Object.entries(headerNames).map(([field, name]) => [field, headerText(response.header(name))]);
  const metadata = Object.keys(response.headers)
    .filter((name) => name.startsWith(metadataPrefix))
    .map((name) => [name.slice(metadataPrefix.length), decodeWords(headerText(response.header(name)) ?? '')]);
  return {
    ...Object.fromEntries(found.filter(([, text]) => text !== undefined)),
    metadata: Object.fromEntries(metadata),
  };
}

function headerText(value: string | undefined): string | undefined {
  return value === undefined ? undefined : Buffer.from(value, 'latin1').toString('utf8');
}

export function unquoted(etag: string | undefined): string {
  return (etag ?? '').trim().replace(/^"(.*)"$/, '$1');
}
