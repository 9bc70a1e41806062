/**
 * The request line and headers exactly as sent, and the bucket, key and query that they name. Repeated headers are
 * preserved, so that a second `x-amz-date` is rejected rather than ignored. Each character of a header value stands for
 * one byte (0 to 255). The key is decoded exactly once, here.
 */

import { fromUtf8 } from '../../base/bytes.ts';
import { isHeaderName, isHeaderText } from '../../base/net/header-syntax.ts';
import { checkBucketName, checkKey, maxKeyBytes } from '../../contracts/s3/names.ts';
import { percentDecode, queryPairs, splitTarget } from '../../contracts/s3/sigv4/canonical.ts';
import { s3Error } from './errors.ts';
import type { ForwardingEdge } from './forwarded-request.ts';

export type RequestHead = {
  readonly method: string;
  /** The request target as sent: path and query, undecoded. */
  readonly target: string;
  readonly headers: HeaderFields;
  /** Set if another site has forwarded the request. No header carries this, so a client cannot forge it. */
  readonly forwarded?: {
    readonly site: string;
    /** That site's domains for virtual-hosted requests. */
    readonly domains: readonly string[];
    readonly edge?: ForwardingEdge | undefined;
    readonly acceptsPlan?: boolean | undefined;
  };
};

export class HeaderFields {
  /** The number of headers, including repeated ones. */
  readonly count: number;
  /** The distinct header names, in lower case. */
  readonly names: readonly string[];
  /** The value of each header, or a list of values if the header was sent more than once. */
  readonly #values = new Map<string, string | string[]>();

  /** `rawHeaders` contains names alternating with their values, as in node:http. */
  constructor(rawHeaders: readonly string[]) {
    this.count = rawHeaders.length / 2;
    for (let at = 0; at < rawHeaders.length; at += 2) {
      const name = (rawHeaders[at] as string).toLowerCase();
      const sent = rawHeaders[at + 1] as string;
      const value = sent.endsWith(' ') || sent.endsWith('\t') ? withoutSpaceAtEnd(sent) : sent;
      const earlier = this.#values.get(name);
      if (Array.isArray(earlier)) earlier.push(value);
      else this.#values.set(name, earlier === undefined ? value : [earlier, value]);
    }
    this.names = [...this.#values.keys()];
  }

  /** Returns these headers combined with `more`. A name that occurs in both becomes a repeated header. */
  plus(more: readonly (readonly [name: string, value: string])[]): HeaderFields {
    return new HeaderFields([...this.raw(), ...more.flat()]);
  }

  /** Returns the headers in the form that the constructor takes. */
  raw(): string[] {
    return [...this.#values].flatMap(([name, values]) => [values].flat().flatMap((value) => [name, value]));
  }

  all(name: string): readonly string[] {
    const values = this.#values.get(name) ?? [];
    return typeof values === 'string' ? [values] : values;
  }

  has(name: string): boolean {
    return this.#values.has(name);
  }

  hasAny(names: readonly string[]): boolean {
    for (const name of names) if (this.#values.has(name)) return true;
    return false;
  }

  /** The value of a header; throws if it was sent more than once. */
  get(name: string): string | undefined {
    const value = this.#values.get(name);
    if (value === undefined || typeof value === 'string') return value;
    throw s3Error('InvalidRequest', `The header ${name} was sent more than once`);
  }

  /** Like `get`, but throws if the header is missing. */
  required(name: string): string {
    const value = this.get(name);
    if (value === undefined) throw s3Error('InvalidRequest', `Missing required header for this request: ${name}`);
    return value;
  }
}

/**
 * Removes trailing white space, which is not part of a header value (RFC 9110, section 5.5). The HTTP parsers have
 * already removed leading white space.
 */
function withoutSpaceAtEnd(value: string): string {
  let end = value.length;
  while (value[end - 1] === ' ' || value[end - 1] === '\t') end -= 1;
  return value.slice(0, end);
}

/** Decodes a header value as UTF-8; undefined if it is not valid. */
export function headerText(value: string): string | undefined {
  const text = Buffer.from(value, 'latin1').toString('utf8');
  return headerValue(text) === value ? text : undefined;
}

/** Encodes text as a header value: one character for each UTF-8 byte. */
export function headerValue(text: string): string {
  return Buffer.from(text, 'utf8').toString('latin1');
}

/**
 * Converts a query parameter, a field of a form or a header of a batch's entry. No HTTP parser has seen its name and
 * value, so this function throws InvalidArgument if a header cannot have them.
 */
export function toHeader(
  origin: 'query parameter' | 'field' | 'header',
  [name, text]: readonly [name: string, text: string],
): [name: string, value: string] {
  if (!isHeaderName(name) || !isHeaderText(text))
    throw s3Error('InvalidArgument', `The ${origin} ${name} contains characters that a header cannot have`);
  return [name, headerValue(text.trim())];
}

export type ServiceTarget = { readonly level: 'service' };
export type BucketTarget = { readonly level: 'bucket'; readonly bucket: string };
export type ObjectTarget = { readonly level: 'object'; readonly bucket: string; readonly key: string };
export type Target = ServiceTarget | BucketTarget | ObjectTarget;

export type ParsedTarget = { readonly target: Target; readonly query: ReadonlyMap<string, string> };

/** Parses the bucket, key and query of a request. See `bucketOfHost` for the meaning of `domains`. */
export function parseHead(head: RequestHead, ownDomains: readonly string[]): ParsedTarget {
  const domains = head.forwarded?.domains ?? ownDomains;
  return parseTarget(head.target, domains.length === 0 ? undefined : bucketOfHost(head.headers.all('host'), domains));
}

/**
 * Returns the bucket of a virtual-hosted request, such as `bucket` for `bucket.s3.example.com`, or undefined for a
 * path-style request (docs.aws.amazon.com/AmazonS3/latest/userguide/VirtualHosting.html). `domains` lists the domains
 * whose subdomains are bucket names, in lower case and without a port.
 */
export function bucketOfHost(hosts: readonly string[], domains: readonly string[]): string | undefined {
  const [host] = hosts;
  // A repeated Host header can be ignored here, because a signed request is refused unless it has exactly one.
  if (domains.length === 0 || host === undefined || hosts.length > 1) return undefined;
  const name = host.replace(/:\d*$/, '').replace(/\.$/, '').toLowerCase();
  if (domains.includes(name)) return undefined;
  const parents = domains.filter((domain) => name.endsWith(`.${domain}`));
  const longest = parents.toSorted((left, right) => right.length - left.length)[0];
  return longest === undefined ? undefined : name.slice(0, -longest.length - 1);
}

/**
 * Parses a request target. `hostBucket` is the bucket of a virtual-hosted request, whose path contains only the key.
 */
export function parseTarget(raw: string, hostBucket?: string): ParsedTarget {
  const { path, query } = splitTarget(raw);
  return { target: parsePath(path, hostBucket), query: parseQuery(query) };
}

/** Parses `/`, `/bucket`, `/bucket/` or `/bucket/key`. Everything after the second slash is the key. */
function parsePath(path: string, hostBucket: string | undefined): Target {
  if (!path.startsWith('/') || path.includes('#')) throw s3Error('InvalidURI', 'The request target must be a path');
  if (hostBucket !== undefined) return parseObjectPath(`${hostBucket}${path}`);
  if (path === '/') return { level: 'service' };
  return parseObjectPath(path.slice(1));
}

/** Parses a percent-encoded `bucket/key` or `bucket`. */
export function parseObjectPath(path: string): BucketTarget | ObjectTarget {
  const slash = path.indexOf('/');
  const bucket = slash < 0 ? path : path.slice(0, slash);
  // WriteGetObjectResponse is the only AWS operation whose path does not begin with a bucket name.
  if (bucket === 'WriteGetObjectResponse') throw s3Error('NotImplemented', `${bucket} is not supported`);
  checkBucketName(bucket); // A valid bucket name needs no decoding.
  const rawKey = slash < 0 ? '' : path.slice(slash + 1);
  return rawKey === '' ? { level: 'bucket', bucket } : { level: 'object', bucket, key: parseKey(rawKey) };
}

function parseKey(raw: string): string {
  // Most keys are ASCII without `%` or `+` and need no decoding.
  if (raw.length <= maxKeyBytes && /^[!-$&-*,-~]+$/.test(raw)) return raw;
  const key = percentDecode(raw);
  if (key === undefined) throw s3Error('InvalidURI', 'A % in the key is not followed by two hex digits');
  return keyFromBytes(key);
}

export function keyFromBytes(bytes: Uint8Array): string {
  const key = fromUtf8(bytes);
  if (key === undefined) throw s3Error('InvalidURI', 'The key is not valid UTF-8');
  checkKey(key);
  return key;
}

const noQuery: ReadonlyMap<string, string> = new Map();

export function parseQuery(raw: string): ReadonlyMap<string, string> {
  if (raw === '') return noQuery;
  const query = new Map<string, string>();
  for (const pair of queryPairs(raw)) {
    const name = queryText(pair.name);
    if (query.has(name)) throw s3Error('InvalidArgument', `The query parameter ${name} was sent more than once`);
    query.set(name, queryText(pair.value));
  }
  return query;
}

function queryText(raw: string): string {
  const bytes = percentDecode(raw);
  const text = bytes === undefined ? undefined : fromUtf8(bytes);
  if (text === undefined) throw s3Error('InvalidURI', 'The query is not valid percent-encoded UTF-8');
  return text;
}

/** A head and its decoded query. */
export type SignedRequest = { readonly head: RequestHead; readonly query: Query };

export type Query = ReadonlyMap<string, string>;
