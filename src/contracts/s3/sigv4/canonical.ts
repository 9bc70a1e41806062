/**
 * The canonical request, which the signer and the verifier both build from the exact bytes that were sent. The path is
 * not decoded, `..` is not resolved and `//` is not merged. Source: "Signature Calculations for the Authorization
 * Header", Amazon S3 API reference.
 */
import { hash } from 'node:crypto';
import { utf8 } from '../../../base/bytes.ts';

/** The signed part of a request as it was sent; each character of a header value stands for one byte. */
type SignedHead = {
  readonly method: string;
  /** Path and query, still percent-encoded. */
  readonly target: string;
  /** Returns all values of the header with this lower-case name. */
  readonly headers: { readonly all: (name: string) => readonly string[] };
};

/** `payloadHash` is the value of the header x-amz-content-sha256. */
export function canonicalRequest(head: SignedHead, signedHeaders: readonly string[], payloadHash: string): string {
  const { path, query } = splitTarget(head.target);
  let text = `${head.method}\n${canonicalPath(path)}\n${canonicalQuery(query)}\n`;
  let names = '';
  for (const name of signedHeaders) {
    text += `${name}:${canonicalValue(head.headers.all(name))}\n`;
    names += names === '' ? name : `;${name}`;
  }
  return `${text}\n${names}\n${payloadHash}`;
}

export function splitTarget(target: string): { readonly path: string; readonly query: string } {
  const at = target.indexOf('?');
  return at < 0 ? { path: target, query: '' } : { path: target.slice(0, at), query: target.slice(at + 1) };
}

/** The `name=value` pairs, still encoded; empty pairs are skipped. */
export function queryPairs(query: string): readonly { readonly name: string; readonly value: string }[] {
  if (query === '') return [];
  const pairs = query.split('&').filter((pair) => pair !== '');
  return pairs.map((pair) => {
    const at = pair.indexOf('=');
    return at < 0 ? { name: pair, value: '' } : { name: pair.slice(0, at), value: pair.slice(at + 1) };
  });
}

/** Sorts the parameters by name, then by value. Both are encoded as ASCII, so string order equals byte order. */
function canonicalQuery(query: string): string {
  if (query === '') return '';
  const pairs = queryPairs(query).map(({ name, value }) => ({
    name: canonicalQueryText(name),
    value: canonicalQueryText(value),
  }));
  pairs.sort((left, right) => compareAscii(left.name, right.name) || compareAscii(left.value, right.value));
  return pairs.map(({ name, value }) => `${name}=${value}`).join('&');
}

function compareAscii(left: string, right: string): number {
  if (left === right) return 0;
  return left < right ? -1 : 1;
}

function canonicalValue(values: readonly string[]): string {
  const only = values[0] ?? '';
  if (values.length === 1 && !/\s/.test(only)) return only;
  return values.map((value) => value.trim().replace(/ +/g, ' ')).join(',');
}

/** Header values are bytes, so the canonical request is hashed as latin1. */
export function stringToSign(amzDate: string, scope: string, canonical: string): string {
  const isAscii = Buffer.byteLength(canonical) === canonical.length;
  const digest = hash('sha256', isAscii ? canonical : Buffer.from(canonical, 'latin1'), 'hex');
  return `${signingAlgorithm}\n${amzDate}\n${scope}\n${digest}`;
}

/** A signing key is valid for one day, region and service. */
export type Scope = {
  /** The date has the form `YYYYMMDD`. */
  readonly date: string;
  readonly region: string;
  /** The default service is `s3`. */
  readonly service?: string;
};

/** The only Signature Version 4 algorithm with a shared secret. */
export const signingAlgorithm = 'AWS4-HMAC-SHA256';

export function scopeText(scope: Scope): string {
  return `${scope.date}/${scope.region}/${scope.service ?? 's3'}/aws4_request`;
}

/** Parses `20130524T000000Z` to milliseconds since the epoch; undefined if it is not a valid time in this form. */
export function parseAmzDate(text: string): number | undefined {
  const parts = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/.exec(text)?.slice(1).map(Number);
  if (parts === undefined) return undefined;
  const [year, month, day, hour, minute, second] = parts as [number, number, number, number, number, number];
  const date = new Date(Date.UTC(year, month - 1, day, hour, minute, second));
  const isDay = date.getUTCFullYear() === year && date.getUTCMonth() === month - 1 && date.getUTCDate() === day;
  return isDay && hour < 24 && minute < 60 && second < 60 ? date.getTime() : undefined;
}

export function amzDate(atMs: number): string {
  return new Date(atMs).toISOString().replace(/[-:]|\.\d{3}/g, '');
}

const escapePattern = /%([0-9a-fA-F]{2})/g;

/** Decodes part of a URL; `+` is a space. Returns undefined if a `%` is not followed by two hex digits. */
export function percentDecode(raw: string): Uint8Array | undefined {
  if (/%(?![0-9a-fA-F]{2})/.test(raw)) return undefined;
  const bytes = withoutPlus(raw).replace(escapePattern, (_, pair: string) =>
    String.fromCharCode(Number.parseInt(pair, 16)),
  );
  return new Uint8Array(Buffer.from(bytes, 'latin1'));
}

/** The UriEncode function of AWS: encodes everything but unreserved characters and, with `keepSlash`, `/`. */
export function uriEncode(text: string, options: { readonly keepSlash: boolean }): string {
  if ((options.keepSlash ? /^[\w.~/-]*$/ : /^[\w.~-]*$/).test(text)) return text;
  return normalise(Buffer.from(utf8(text)).toString('latin1').replaceAll('%', '%25'), options);
}

/** The canonical form of an encoded path. `%2F` stays encoded, as the AWS SDKs sign it. */
export function canonicalPath(rawPath: string): string {
  return /^[A-Za-z0-9\-._~/]*$/.test(rawPath) ? rawPath : normalise(withoutPlus(rawPath), { keepSlash: true });
}

/** The canonical form of an encoded query name or value. */
export function canonicalQueryText(raw: string): string {
  return normalise(withoutPlus(raw), { keepSlash: false });
}

/** Amazon S3 reads `+` as a space, not only in the query, but also in the path and in `x-amz-copy-source`. */
function withoutPlus(raw: string): string {
  return raw.replaceAll('+', '%20');
}

function normalise(raw: string, options: { readonly keepSlash: boolean }): string {
  const pattern = options.keepSlash ? /%([0-9a-fA-F]{2})|[^A-Za-z0-9\-._~/]/g : /%([0-9a-fA-F]{2})|[^A-Za-z0-9\-._~]/g;
  return raw.replace(pattern, (match, pair: string | undefined) =>
    encodeByte(pair === undefined ? match.charCodeAt(0) : Number.parseInt(pair, 16)),
  );
}

function encodeByte(byte: number): string {
  const character = String.fromCharCode(byte);
  if (/[A-Za-z0-9\-._~]/.test(character)) return character;
  return `%${byte.toString(16).toUpperCase().padStart(2, '0')}`;
}
