/**
 * Conditional requests (RFC 9110, section 13). Conditions of reads are checked here; those of writes are checked by the
 * store, in the transaction of the write.
 */

import type { Fence } from '../../../store/object/app-lock-contract.ts';
import type { ObjectInfo, WriteCondition } from '../../../store/object/store.ts';
import { s3Error } from '../errors.ts';
import type { HeaderFields } from '../request.ts';
import { fenceHeader, readFence } from './fence.ts';
import { unquoteEtag } from './object-headers.ts';
import { parseHttpTime } from './values.ts';

type Validators = Pick<ObjectInfo, 'etag' | 'modifiedAtMs'>;

export const readConditions = ['if-match', 'if-none-match', 'if-modified-since', 'if-unmodified-since'] as const;
export const sourceConditions = readConditions.map((name) => `x-amz-copy-source-${name}`);
export const writeConditions = ['if-match', 'if-none-match', fenceHeader] as const;

/**
 * Evaluates the conditions of a read. Throws PreconditionFailed, or returns whether to send the object or status 304.
 * `names` lists the condition headers in the same order as `readConditions`.
 */
export function checkReadConditions(
  headers: HeaderFields,
  info: Validators,
  names: readonly string[] = readConditions,
): 'send' | 'not-modified' {
  if (!headers.hasAny(names)) return 'send';
  const [match, noneMatch, modifiedSince, unmodifiedSince] = names.map((name) => headers.get(name));
  if (match !== undefined && !matchesStrongly(match, info)) throw preconditionFailed(names, 'if-match');
  if (match === undefined && isLater(info, unmodifiedSince) === true) {
    throw preconditionFailed(names, 'if-unmodified-since');
  }
  if (noneMatch !== undefined) return matchesWeakly(noneMatch, info) ? 'not-modified' : 'send';
  return isLater(info, modifiedSince) === false ? 'not-modified' : 'send';
}

/**
 * Returns a function that checks the conditions on the source of a copy. Where a read would get status 304, a copy
 * fails with PreconditionFailed.
 */
export function checkSourceConditions(headers: HeaderFields): (source: ObjectInfo) => void {
  return (source) => {
    if (checkReadConditions(headers, source, sourceConditions) !== 'not-modified') return;
    const hasEtag = headers.has('x-amz-copy-source-if-none-match');
    throw preconditionFailed(sourceConditions, hasEtag ? 'if-none-match' : 'if-modified-since');
  };
}

/** The conditions of a write: on the object that it replaces, and on a lock. */
export function writeCondition(headers: HeaderFields): WriteCondition | undefined {
  return conditionOf(headers.get('if-match'), headers.get('if-none-match'), readFence(headers));
}

export function conditionOf(
  match: string | undefined,
  noneMatch: string | undefined,
  fence?: Fence,
): WriteCondition | undefined {
  if (match === undefined && noneMatch === undefined && fence === undefined) return undefined;
  return { ifMatch: strongTags(match), ifNoneMatch: strongTags(noneMatch), ...(fence && { fence }) };
}

function strongTags(list: string | undefined): readonly string[] | '*' | undefined {
  if (list === undefined) return undefined;
  if (list.trim() === '*') return '*';
  return tagsOf(list)
    .filter((tag) => !tag.startsWith('W/'))
    .map(unquoteEtag);
}

function matchesStrongly(list: string, info: Validators): boolean {
  const tags = strongTags(list);
  return tags === '*' || tags?.includes(info.etag) === true;
}

function matchesWeakly(list: string, info: Validators): boolean {
  return list.trim() === '*' || tagsOf(list).some((tag) => unquoteEtag(tag.replace(/^W\//, '')) === info.etag);
}

function tagsOf(list: string): string[] {
  return list.split(',').map((tag) => tag.trim());
}

/**
 * Creates the error for a failed condition. S3 capitalizes the condition's name in the error: `If-Match`, or
 * `x-amz-copy-source-If-Match` for the source of a copy.
 */
function preconditionFailed(names: readonly string[], condition: (typeof readConditions)[number]) {
  const prefix = names === sourceConditions ? 'x-amz-copy-source-' : '';
  const name = condition.replace(/\b[a-z]/g, (letter) => letter.toUpperCase());
  return s3Error('PreconditionFailed', undefined, { condition: prefix + name });
}

/**
 * Whether the object was modified after the time in the header, compared in whole seconds. Returns undefined if the
 * header is missing or invalid.
 */
function isLater(info: Validators, header: string | undefined): boolean | undefined {
  const timeMs = header === undefined ? undefined : parseHttpTime(header);
  return timeMs === undefined ? undefined : Math.floor(info.modifiedAtMs / 1000) * 1000 > timeMs;
}

/**
 * Whether If-Range shows that the object has changed since the client read part of it. The client then needs the whole
 * object instead of a range (RFC 9110, section 13.1.5). Clients send a date in If-Range only if they have no ETag, so a
 * date is never treated as a match.
 */
export function isRangeOutdated(headers: HeaderFields, info: Validators): boolean {
  const etag = headers.get('if-range');
  return etag !== undefined && headers.has('range') && !matchesStrongly(etag, info);
}
