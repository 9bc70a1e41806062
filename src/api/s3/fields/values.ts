/** Values that several headers, query parameters and documents have in common: counts, ids, times and digests. */

import { dayMs } from '../../../base/units.ts';
import { uriEncode } from '../../../contracts/s3/sigv4/canonical.ts';
import { parseId, type UploadId } from '../../../contracts/storage/ids.ts';
import type { UploadPath } from '../../../store/object/store.ts';
import { s3Error } from '../errors.ts';
import type { ObjectTarget } from '../request.ts';

type Query = ReadonlyMap<string, string>;
type Bounds = { readonly min: number; readonly max: number; readonly default: number };

/**
 * Parses a query parameter as a whole number. As in S3, a value above `max` is reduced to `max`. A value below `min` is
 * an error.
 */
export function countField(query: Query, name: string, bounds: Bounds): number {
  return parseCount(query.get(name), name, bounds);
}

/** Like `countField`, but parses any text, such as the value of a header. */
export function parseCount(text: string | undefined, name: string, bounds: Bounds): number {
  if (text === undefined || text === '') return bounds.default;
  if (!/^\d{1,10}$/.test(text) || Number(text) < bounds.min) throw invalid(name, text);
  return Math.min(Number(text), bounds.max);
}

export function partNumberField(query: Query): number {
  const text = query.get('partNumber') ?? '';
  const number = /^\d{1,5}$/.test(text) ? Number(text) : 0;
  if (number < 1 || number > 10_000) throw s3Error('InvalidArgument', 'partNumber must be 1 to 10000');
  return number;
}

/**
 * Returns the function that encodes keys and prefixes in a listing. With `encoding-type=url`, they are percent-encoded.
 */
export function nameEncoding(query: Query): (name: string) => string {
  const encoding = query.get('encoding-type');
  if (encoding === undefined) return (name) => name;
  if (encoding !== 'url') throw invalid('encoding-type', encoding);
  return (name) => uriEncode(name, { keepSlash: true });
}

/** Returns the upload id for clients. In a replicated bucket, it ends with the name of this site. */
export function printUploadId(id: UploadId, site: string | undefined): string {
  return site === undefined ? id : `${id}.${site}`;
}

/** Reverses `printUploadId`. Returns undefined if the text is no upload id. */
export function parseUploadId(text: string): { readonly id: UploadId; readonly site: string | undefined } | undefined {
  const [, digits = '', site] = /^([^.]*)(?:\.([\w.-]{1,64}))?$/.exec(text) ?? [];
  const id = parseId<UploadId>(digits);
  return id && { id, site };
}

export function uploadPath(call: {
  readonly target: ObjectTarget;
  readonly query: ReadonlyMap<string, string>;
}): UploadPath {
  const id = parseUploadId(call.query.get('uploadId') ?? '')?.id;
  if (id === undefined) throw s3Error('NoSuchUpload');
  return { bucket: call.target.bucket, key: call.target.key, id };
}

function invalid(name: string, value: string) {
  return s3Error('InvalidArgument', `Invalid value for ${name}: ${value}`);
}

/** The version id in the query, or undefined if the request is for the current version. */
export function versionIdField(query: ReadonlyMap<string, string>): string | undefined {
  const versionId = query.get('versionId');
  if (versionId === '') throw s3Error('InvalidArgument', 'Version id cannot be the empty string');
  return versionId;
}

/** The version header for the response to a write. S3 returns the new version's id only if versioning is enabled. */
export function newVersionHeaders(version: { readonly versionId: string | undefined }) {
  return version.versionId === 'null' ? {} : versionHeaders(version);
}

export function versionHeaders(version: { readonly versionId: string | undefined }): Readonly<Record<string, string>> {
  return version.versionId === undefined ? {} : { 'x-amz-version-id': version.versionId };
}

/** Formats a time for an XML document, such as `2013-05-24T00:00:00.000Z`. */
export function isoTime(atMs: number): string {
  return new Date(atMs).toISOString();
}

/** Returns a faster `isoTime` for listings, in which a time usually falls on the same day as the previous time. */
export function isoTimes(): (atMs: number) => string {
  let midnightMs = Number.NaN;
  let date = '';
  return (atMs) => {
    const ofDayMs = Math.floor(atMs / dayMs) * dayMs;
    if (ofDayMs !== midnightMs) date = isoTime(ofDayMs).slice(0, -'00:00:00.000Z'.length);
    midnightMs = ofDayMs;
    const seconds = Math.floor((atMs - ofDayMs) / 1000);
    const [hour, minute] = [Math.floor(seconds / 3600), Math.floor(seconds / 60) % 60];
    const ms = String(Math.floor(atMs - ofDayMs) % 1000).padStart(3, '0');
    return `${date}${twoDigits(hour)}:${twoDigits(minute)}:${twoDigits(seconds % 60)}.${ms}Z`;
  };
}

function twoDigits(value: number): string {
  return value < 10 ? `0${value}` : `${value}`;
}

/** Formats a time for a header, such as `Fri, 24 May 2013 00:00:00 GMT`. */
export function httpTime(atMs: number): string {
  return new Date(atMs).toUTCString();
}

/** Parses a time from a header, in GMT or with a numeric zone such as `+0000`. Returns undefined if it is invalid. */
export function parseHttpTime(text: string): number | undefined {
  const atMs = Date.parse(text);
  return / (GMT|[+-]\d{4})$/.test(text) && Number.isFinite(atMs) ? atMs : undefined;
}

/** Decodes base64. Returns undefined unless the text is the canonical encoding of exactly `length` bytes. */
export function strictBase64(text: string, length: number): Uint8Array | undefined {
  const bytes = Buffer.from(text, 'base64');
  return bytes.byteLength === length && bytes.toString('base64') === text ? new Uint8Array(bytes) : undefined;
}

export function base64(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('base64');
}

/** The owner of all buckets and objects in S3 responses. Clients may store the id, so it never changes. */
export const owner = { ID: 'copyset-root', DisplayName: 'root' } as const;
