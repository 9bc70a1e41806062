/** Validation of requests, shared by all drivers so that they reject the same requests with the same errors. */
import { asBuffer, equalBytes } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Commit, Expectation, KvLimits, RangeQuery, Revision } from './kv.ts';

/** A request to etcd has each key two or three times, and each value once. */
const keyWeight = 2;

export function checkKey(key: Uint8Array, limits: KvLimits): void {
  if (key.byteLength === 0) throw new CopysetError('request.invalid', 'a key needs at least one byte');
  if (key.byteLength > limits.maxKeyBytes) throw tooLarge('key bytes', key.byteLength, limits.maxKeyBytes);
}

export function checkCommit(commit: Commit, limits: KvLimits): void {
  const { expect = [], put = [], delete: deletes = [] } = commit;
  const { maxOpsPerCommit, maxCommitBytes } = limits;
  const operations = expect.length + put.length + deletes.length;
  if (operations > maxOpsPerCommit) throw tooLarge('operations in one commit', operations, maxOpsPerCommit);
  let bytes = 0;
  for (const expectation of expect) bytes += checkExpectation(expectation, limits);
  for (const { key, value } of put) bytes += checkPair(key, value, limits);
  for (const key of deletes) bytes += checkPair(key, undefined, limits);
  if (bytes > maxCommitBytes) throw tooLarge('bytes in one commit', bytes, maxCommitBytes);
  const changed = [...put.map(({ key }) => key), ...deletes];
  if (changed.length > 1 && !areDistinct(changed))
    throw new CopysetError('request.invalid', 'a commit can put or delete each key only once');
}

export function checkRange(query: RangeQuery): void {
  checkInteger('the limit of a range', query.limit, 1);
}

export function checkChanges(after: Revision, limit: number): void {
  checkInteger('the revision to read changes from', after, 0);
  checkInteger('the limit of changes', limit, 1);
}

/** Checks the argument of `trim`. `newest` is the revision of the newest commit. */
export function checkTrim(upTo: Revision, newest: Revision): void {
  checkInteger('the revision to trim to', upTo, 0);
  if (upTo > newest)
    throw new CopysetError('request.invalid', `cannot trim to ${upTo}: the newest revision is ${newest}`);
}

/**
 * Whether a full database accepts the commit. It must be essential, or put nothing, or delete keys and put at most
 * `maxPutBytes`.
 */
export function isAcceptedWhenFull({ put = [], delete: deletes = [], isEssential }: Commit, maxPutBytes: number) {
  const putBytes = put.reduce((sum, { key, value }) => sum + key.byteLength + value.byteLength, 0);
  return putBytes === 0 || isEssential === true || (deletes.length > 0 && putBytes <= maxPutBytes);
}

function checkExpectation(expectation: Expectation, limits: KvLimits): number {
  if (expectation.kind === 'empty-range') return keyWeight * (expectation.from.byteLength + expectation.to.byteLength);
  return checkPair(expectation.key, expectation.kind === 'value' ? expectation.value : undefined, limits);
}

/** Checks the limits for a key and its value, and returns their share of `maxCommitBytes`. */
function checkPair(key: Uint8Array, value: Uint8Array | undefined, limits: KvLimits): number {
  checkKey(key, limits);
  const valueBytes = value?.byteLength ?? 0;
  if (valueBytes > limits.maxValueBytes) throw tooLarge('value bytes', valueBytes, limits.maxValueBytes);
  return keyWeight * key.byteLength + valueBytes;
}

/** Up to this number of keys, comparing all pairs is faster than building strings for a set. */
const fewKeys = 8;

function areDistinct(keys: readonly Uint8Array[]): boolean {
  if (keys.length <= fewKeys)
    return keys.every((key, at) => !keys.some((other, beside) => beside > at && equalBytes(key, other)));
  return new Set(keys.map((key) => asBuffer(key).toString('latin1'))).size === keys.length;
}

function tooLarge(what: string, amount: number, limit: number): CopysetError {
  return new CopysetError('request.too_large', `${amount} ${what}, the limit is ${limit}`);
}

function checkInteger(what: string, value: number, min: number): void {
  if (Number.isSafeInteger(value) && value >= min) return;
  throw new CopysetError('request.invalid', `${what} is ${value}, not a whole number from ${min}`);
}
