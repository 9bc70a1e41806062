/** Headers that are stored with an object and returned with it. */

import { memoize } from '../../../base/collections/memoize.ts';
import { decodeWords, encodeWords } from '../../../contracts/s3/encoded-words.ts';
import { coldClass, isColdClass, storageClassHeader } from '../../../contracts/s3/storage-class.ts';
import type { VersionReplication } from '../../../store/object/replication-info.ts';
import type { ObjectHeaders, ObjectInfo } from '../../../store/object/store.ts';
import { s3Error } from '../errors.ts';
import { type HeaderFields, headerText, headerValue } from '../request.ts';
import { expirationHeaders } from './expiration.ts';
import { fenceHeader } from './fence.ts';
import { httpTime, versionHeaders } from './values.ts';

const metadataPrefix = 'x-amz-meta-';
const redirectHeader = 'x-amz-website-redirect-location';
const maxRedirectBytes = 2048;
const maxMetadataBytes = 2048;
const maxSystemHeaderBytes = 4096;

const systemHeaders = {
  contentType: 'content-type',
  contentEncoding: 'content-encoding',
  cacheControl: 'cache-control',
  contentDisposition: 'content-disposition',
  contentLanguage: 'content-language',
  expires: 'expires',
  websiteRedirect: redirectHeader,
} as const;

type SystemField = keyof typeof systemHeaders;

const systemHeaderPairs = Object.entries(systemHeaders) as readonly (readonly [SystemField, string])[];
const systemFields: ReadonlyMap<string, SystemField> = new Map(systemHeaderPairs.map(([field, name]) => [name, field]));

/** The header names that every operation that stores an object must declare in its `headers` field. */
export const objectHeaderNames = [metadataPrefix, redirectHeader] as const;

export function readObjectHeaders(headers: HeaderFields): ObjectHeaders {
  const system: Partial<Record<SystemField, string | undefined>> = {};
  const metadata: (readonly [name: string, text: string])[] = [];
  for (const name of headers.names) {
    const field = systemFields.get(name);
    if (field !== undefined) system[field] = systemHeader(headers, name);
    else if (name.startsWith(metadataPrefix) && name !== fenceHeader && !isInheritedOrigin(name, headers))
      metadata.push([name.slice(metadataPrefix.length), metadataText(headers, name)]);
  }
  const metadataBytes = metadata.reduce((sum, [name, text]) => sum + Buffer.byteLength(name + text), 0);
  if (metadataBytes > maxMetadataBytes) throw s3Error('MetadataTooLarge');
  return { ...system, metadata: Object.fromEntries(metadata) };
}

/**
 * Whether this header is an import marker that another client has sent back. `copyset import` marks the objects that it
 * copies, and may later replace or delete marked objects. A client that edits such an object often resends the old
 * metadata, but the edited object must not carry the marker.
 */
function isInheritedOrigin(name: string, headers: HeaderFields): boolean {
  return name === 'x-amz-meta-copyset-source' && !headers.all('user-agent').join().includes('copyset-import');
}

function systemHeader(headers: HeaderFields, name: string): string | undefined {
  if (name === redirectHeader) return websiteRedirect(headers);
  const value = name === 'content-encoding' ? storedEncoding(headers.required(name)) : headers.required(name);
  if (value === undefined) return undefined;
  if (value.length > maxSystemHeaderBytes) throw s3Error('InvalidArgument', `The header ${name} is too long`);
  return textOf(name, value);
}

/** Parses the website redirect header. Source: "Configuring a webpage redirect", Amazon S3 User Guide. */
export function websiteRedirect(headers: HeaderFields): string | undefined {
  const value = headers.get(redirectHeader);
  if (!value) return undefined;
  if (value.length > maxRedirectBytes)
    throw s3Error('InvalidRedirectLocation', `${redirectHeader} is longer than 2 KiB`);
  if (!/^(\/|https?:\/\/)/.test(value)) throw s3Error('InvalidRedirectLocation');
  return textOf(redirectHeader, value);
}

/** Removes `aws-chunked` from a Content-Encoding, because it describes the request rather than the stored object. */
function storedEncoding(value: string): string | undefined {
  const codings = value.split(',').filter((coding) => coding.trim().toLowerCase() !== 'aws-chunked');
  return codings.join(',').trim() || undefined;
}

function metadataText(headers: HeaderFields, name: string): string {
  return decodeWords(textOf(name, headers.all(name).join(',')));
}

function textOf(name: string, value: string): string {
  const text = headerText(value);
  if (text === undefined) throw s3Error('InvalidArgument', `The header ${name} is not valid UTF-8`);
  return text;
}

/** Whether the request names the class of the cold placement. As in S3, a copy does not inherit its source's class. */
export function asksForCold(headers: HeaderFields): boolean {
  return isColdClass(headers.get(storageClassHeader));
}

/** The response headers of GET and HEAD, except those for the length, range, checksum and replication. */
export const objectReplyHeaders = memoize((info: ObjectInfo): Readonly<Record<string, string>> => {
  return {
    ...validators(info),
    ...tagCount(info),
    ...expirationHeaders(info),
    ...(info.isCold === true && { [storageClassHeader]: coldClass }),
    'accept-ranges': 'bytes',
    ...storedHeaders(info.headers),
  };
});

/** These headers change while the version stays the same, so they must not be cached with it. */
export function replicationHeaders({ status, durableIn, siteCount }: VersionReplication): Record<string, string> {
  return {
    'x-amz-replication-status': status,
    'x-copyset-durable-in': durableIn.join(),
    'x-copyset-site-count': String(siteCount),
  };
}

function tagCount({ tags }: ObjectInfo): Readonly<Record<string, string>> {
  const count = Object.keys(tags).length;
  return count === 0 ? {} : { 'x-amz-tagging-count': String(count) };
}

/** The headers of a response with status 304 (RFC 9110, section 15.4.5). */
export function notModifiedHeaders(info: ObjectInfo): Readonly<Record<string, string>> {
  const { 'cache-control': cacheControl, expires } = storedHeaders(info.headers);
  return {
    ...validators(info),
    ...(cacheControl === undefined ? {} : { 'cache-control': cacheControl }),
    ...(expires === undefined ? {} : { expires }),
  };
}

function validators(info: ObjectInfo): Readonly<Record<string, string>> {
  return { etag: quoteEtag(info.etag), 'last-modified': httpTime(info.modifiedAtMs), ...versionHeaders(info) };
}

function storedHeaders(headers: ObjectHeaders): Readonly<Record<string, string>> {
  const reply: Record<string, string> = { 'content-type': 'binary/octet-stream' };
  for (const [field, name] of systemHeaderPairs) {
    const text = headers[field];
    if (text !== undefined) reply[name] = headerValue(text);
  }
  for (const [name, text] of Object.entries(headers.metadata)) reply[metadataPrefix + name] = encodeWords(text);
  return reply;
}

export function quoteEtag(etag: string): string {
  return `"${etag}"`;
}

/** Removes the quotes from an ETag. Clients send ETags with or without quotes. */
export function unquoteEtag(text: string): string {
  return text.trim().replace(/^"(.*)"$/, '$1');
}

/**
 * Whether the client compares the ETags of objects and parts with the MD5 of what it sent. The AWS SDKs for Java v1 and
 * Android do this, and so does `copyset import`. Only the User-Agent header identifies these clients.
 */
export function checksEtags(headers: HeaderFields): boolean {
  return /\b(aws-sdk-java\/1\.|aws-sdk-android\/|copyset-import\b)/.test(headers.all('user-agent').join(' '));
}

/**
 * Whether the client compares the ETag from PutObject with the MD5 of what it sent. The AWS SDK for Java v2 also does
 * this, but only for PutObject and only if it sends no other checksum, which was its default before version 2.30.
 */
export function checksObjectEtag(headers: HeaderFields): boolean {
  if (checksEtags(headers)) return true;
  if (!/\baws-sdk-java\/2\./.test(headers.all('user-agent').join(' '))) return false;
  return !headers.names.some((name) => name === 'x-amz-trailer' || name.startsWith('x-amz-checksum-'));
}
