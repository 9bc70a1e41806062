/**
 * Parses the signature of a request, from the Authorization header or the query, but does not verify it.
 */

import { fromUtf8 } from '../../../base/bytes.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import type { CopysetError } from '../../../base/errors.ts';
import { amzDate, parseAmzDate, type Scope, signingAlgorithm } from '../../../contracts/s3/sigv4/canonical.ts';
import { s3Error } from '../errors.ts';
import { parseHttpTime } from '../fields/values.ts';
import type { RequestHead } from '../request.ts';

export type ParsedSignature = {
  readonly accessKeyId: string;
  readonly scope: Scope;
  /** The names of the signed headers: in lower case, sorted and without duplicates. */
  readonly signedHeaders: readonly string[];
  /** The signature, as 64 lower-case hex digits. */
  readonly signature: string;
  /** The time of the request, which is a valid time in the format `YYYYMMDDTHHMMSSZ`. */
  readonly amzDate: string;
  /** The value that represents the body in the canonical request. */
  readonly payloadHash: string;
};

/** Creates the error for a malformed signature. */
type Refuse = (why: string) => CopysetError;

export function parseCredential(
  text: string,
  refuse: Refuse,
  expected = 's3',
): Pick<ParsedSignature, 'accessKeyId' | 'scope'> {
  const match = /^(.{1,128})\/(\d{8})\/([A-Za-z0-9_-]{1,64})\/([^/]*)\/([^/]*)$/.exec(text);
  if (match === null) throw refuse(`the Credential must be ID/YYYYMMDD/REGION/${expected}/aws4_request`);
  const [, accessKeyId, date, region, service, end] = match as unknown as [
    string,
    string,
    string,
    string,
    string,
    string,
  ];
  if (service !== expected) throw refuse(`the service in the Credential must be ${expected}`);
  if (end !== 'aws4_request') throw refuse('the Credential must end in aws4_request');
  return { accessKeyId, scope: service === 's3' ? { date, region } : { date, region, service } };
}

/** Returns the id in a credential, without checking the rest. An id can contain slashes, so they count from the end. */
export function idInCredential(credential: string): string {
  return credential.split('/').slice(0, -4).join('/');
}

/** Decodes the credential of an Authorization header. Most clients send UTF-8, but those for Node.js send Latin-1. */
export function credentialText(bytes: string): string {
  return /[^ -~]/.test(bytes) ? (fromUtf8(Buffer.from(bytes, 'latin1')) ?? bytes) : bytes;
}

export function parseSignedHeaders(text: string, refuse: Refuse): readonly string[] {
  const names = text.split(';');
  const isSorted = names.every((name, at) => at === 0 || name > (names[at - 1] as string));
  if (!isSorted || !/^[!-@[-~]+$/.test(text)) {
    throw refuse('SignedHeaders must be lower-case, sorted and without repetition');
  }
  return names;
}

export function parseSignature(text: string, refuse: Refuse): string {
  if (!isDigest(text)) throw refuse('the Signature must be 64 lower-case hex digits');
  return text;
}

function isDigest(text: string): boolean {
  return text.length === 64 && !/[^0-9a-f]/.test(text);
}

/** A signing key is valid for one day, so the date of the request must equal the date in the credential scope. */
export function checkScopeDate({ amzDate, scope }: Pick<ParsedSignature, 'amzDate' | 'scope'>, refuse: Refuse): void {
  if (amzDate.slice(0, 8) !== scope.date) throw refuse('the date in the Credential is not the date of the request');
}

/**
 * How far the time of a request may be ahead of or behind the server's clock. Source: "Authenticating Requests (AWS
 * Signature Version 4)", Amazon S3 API reference.
 */
const maxSkewMs = 15 * 60_000;

/**
 * The maximum number of cached Authorization headers. A client sends the same header all day, except for the signature
 * at its end.
 */
const maxCachedHeaders = 256;
const signatureLength = 64;

type Authorization = Omit<ParsedSignature, 'payloadHash' | 'amzDate'>;

/** Parses the Authorization header and the related headers. The part that precedes the signature is cached. */
export class HeaderSignatureParser {
  readonly #cache = new BoundedMap<string, Omit<Authorization, 'signature'>>(maxCachedHeaders);
  /** The most recently used cache entry. Comparing a header with this entry is faster than hashing it for the map. */
  #last: { readonly before: string; readonly cached: Omit<Authorization, 'signature'> } | undefined;
  /** The most recently parsed date. It is cached because busy clients send many requests in the same second. */
  #lastDate: RequestDate | undefined;
  readonly #service: string | undefined;

  constructor(service?: string) {
    this.#service = service;
  }

  /**
   * Reads the signature from the headers and checks its time against `nowMs`, the time on the server's clock. Requests
   * to services other than S3 have no header with the hash of their body, so the caller passes `bodySha256`.
   */
  read(head: RequestHead, nowMs: number, bodySha256?: string): ParsedSignature {
    const { accessKeyId, scope, signedHeaders, signature } = this.#authorization(
      head.headers.required('authorization'),
    );
    const payloadHash = bodySha256 ?? head.headers.required('x-amz-content-sha256');
    const { text: amzDate, atMs } = this.#date(head);
    const parsed = { accessKeyId, scope, signedHeaders, signature, payloadHash, amzDate };
    checkScopeDate(parsed, malformed);
    if (Math.abs(nowMs - atMs) > maxSkewMs) throw s3Error('RequestTimeTooSkewed');
    return parsed;
  }

  #date(head: RequestHead): RequestDate {
    const last = this.#lastDate;
    if (last !== undefined && head.headers.get('x-amz-date') === last.text) return last;
    this.#lastDate = requestDate(head);
    return this.#lastDate;
  }

  #authorization(header: string): Authorization {
    const before = header.slice(0, -signatureLength);
    const cached = before === this.#last?.before ? this.#last.cached : this.#cache.get(before);
    if (cached !== undefined) {
      if (cached !== this.#last?.cached) this.#last = { before, cached };
      const { accessKeyId, scope, signedHeaders } = cached;
      const signature = parseSignature(header.slice(-signatureLength), malformed);
      return { accessKeyId, scope, signedHeaders, signature };
    }
    const authorization = parseAuthorization(header, this.#service);
    if (before.endsWith('Signature=')) this.#addToCache(before, authorization);
    return authorization;
  }

  #addToCache(before: string, { accessKeyId, scope, signedHeaders }: Authorization): void {
    this.#cache.set(before, { accessKeyId, scope, signedHeaders });
  }
}

function parseAuthorization(header: string, service: string | undefined): Authorization {
  const [scheme, ...rest] = header.trim().split(' ');
  if (scheme === 'AWS') {
    throw s3Error('InvalidRequest', `Signature Version 2 is supported in presigned URLs only; use ${signingAlgorithm}`);
  }
  if (scheme !== signingAlgorithm) {
    throw s3Error('InvalidRequest', `The authorization mechanism is not supported; use ${signingAlgorithm}`);
  }
  const fields = parseFields(rest.join(' '));
  return {
    ...parseCredential(credentialText(fields.Credential), malformed, service),
    signedHeaders: parseSignedHeaders(fields.SignedHeaders, malformed),
    signature: parseSignature(fields.Signature, malformed),
  };
}

const fieldNames = ['Credential', 'SignedHeaders', 'Signature'] as const;
type Fields = Readonly<Record<(typeof fieldNames)[number], string>>;

function parseFields(text: string): Fields {
  const parts = text.split(',');
  const fields: Partial<Record<keyof Fields, string>> = {};
  for (const part of parts) {
    const at = part.indexOf('=');
    const name = fieldNames.find((known) => known === part.slice(0, at).trim());
    if (name !== undefined) fields[name] = part.slice(at + 1).trim();
  }
  if (parts.length === fieldNames.length && isComplete(fields)) return fields;
  throw malformed('it must contain Credential, SignedHeaders and Signature once each');
}

function isComplete(fields: Partial<Fields>): fields is Fields {
  return fieldNames.every((name) => fields[name] !== undefined);
}

type RequestDate = { readonly text: string; readonly atMs: number };

function requestDate(head: RequestHead): RequestDate {
  const own = head.headers.get('x-amz-date');
  if (own !== undefined) {
    const atMs = parseAmzDate(own);
    if (atMs !== undefined) return { text: own, atMs };
    throw s3Error('AccessDenied', 'x-amz-date must have the format YYYYMMDDTHHMMSSZ');
  }
  const date = head.headers.get('date') ?? '';
  const atMs = parseHttpTime(date) ?? parseAmzDate(date);
  if (atMs !== undefined) return { text: amzDate(atMs), atMs };
  throw s3Error('AccessDenied', 'A signed request needs an x-amz-date or a Date header');
}

function malformed(why: string) {
  return s3Error('AuthorizationHeaderMalformed', `The authorization header is malformed: ${why}`);
}

/**
 * How the body of a request is protected. Code that handles bodies must handle every mode, or unsigned data could be
 * stored.
 */
export type PayloadMode =
  /** x-amz-content-sha256 is the signed hash of the body. */
  | { readonly kind: 'hashed'; readonly sha256: string }
  /** Only the head is signed. */
  | { readonly kind: 'unsigned' }
  /** The body is aws-chunked, and the signature of each chunk also covers the previous signature. */
  | { readonly kind: 'signed-chunks' }
  /** Like `signed-chunks`, but signed trailers follow the chunks. */
  | { readonly kind: 'signed-chunks-trailer' }
  /** The body is aws-chunked without signatures, and its trailer contains a checksum. */
  | { readonly kind: 'unsigned-chunks-trailer' };

const streamingModes: Readonly<Record<string, PayloadMode>> = {
  'STREAMING-AWS4-HMAC-SHA256-PAYLOAD': { kind: 'signed-chunks' },
  'STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER': { kind: 'signed-chunks-trailer' },
  'STREAMING-UNSIGNED-PAYLOAD-TRAILER': { kind: 'unsigned-chunks-trailer' },
};

/** Parses the value of x-amz-content-sha256. */
export function parsePayloadMode(value: string): PayloadMode {
  if (value === 'UNSIGNED-PAYLOAD') return { kind: 'unsigned' };
  if (isDigest(value)) return { kind: 'hashed', sha256: value };
  if (Object.hasOwn(streamingModes, value)) return streamingModes[value] as PayloadMode;
  if (value.startsWith('STREAMING-'))
    throw s3Error('NotImplemented', `x-amz-content-sha256: ${value} is not supported`);
  throw s3Error(
    'InvalidArgument',
    'x-amz-content-sha256 must be UNSIGNED-PAYLOAD, a STREAMING- form, or a SHA-256 in hex',
  );
}
