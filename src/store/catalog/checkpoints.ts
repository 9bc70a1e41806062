/**
 * What commits must know about checkpoints: which rules a bucket may have, and how the files of a checkpoint are dated.
 * features/checkpoints applies the rules.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { equalBytes, utf8 } from '../../base/bytes.ts';
import type { CheckpointRule, CheckpointRuleChange } from '../../base/checkpoints/contract.ts';
import { matchKey, type PatternMatch, parsePattern, stepOf } from '../../base/checkpoints/pattern.ts';
import { CopysetError } from '../../base/errors.ts';
import { memoize } from '../../base/memoize.ts';
import type { Kv } from '../kv/kv.ts';
import { findCurrent } from './find-version.ts';
import { listKeys } from './listing.ts';
import type { BucketRecord } from './records/bucket.ts';
import { partCodec, partsOf } from './records/part.ts';
import { uploadCodec, uploadsIn } from './records/upload.ts';
import type { VersionRecord } from './records/version.ts';

/** The rules are part of the bucket's record, which every write compares. These limits keep them below 64 KiB. */
const maxRules = 100;
const maxTextBytes = 512;
const maxKeep = 1000;

/** Returns the rules after the change, or undefined if none is left. Throws `request.invalid` with the reason. */
export function changedRules(bucket: BucketRecord, change: CheckpointRuleChange): CheckpointRule[] | undefined {
  const pattern = 'put' in change ? change.put.pattern : change.remove;
  const others = (bucket.checkpointRules ?? []).filter((rule) => rule.pattern !== pattern);
  if ('remove' in change) return others.length === 0 ? undefined : others;
  const problem = problemOfLayout(change.put) ?? problemOfNumbers(change.put);
  if (problem !== undefined) throw new CopysetError('request.invalid', problem);
  if (bucket.sites?.writers !== undefined)
    throw new CopysetError(
      'request.invalid',
      `Bucket ${bucket.name} is multi-primary, so its writes have no single order, which checkpoint rules need. ` +
        `Use another bucket, or run \`copyset bucket replicate ${bucket.name} --no-multi-primary\``,
    );
  if (others.length >= maxRules)
    throw new CopysetError('request.invalid', `A bucket has at most ${maxRules} checkpoint rules; combine some with *`);
  return [...others, change.put];
}

function problemOfLayout({ pattern, lastFile }: CheckpointRule): string | undefined {
  const text = `${pattern}${lastFile ?? ''}`;
  if (utf8(text).byteLength > maxTextBytes || /[\p{Cc}\p{Cs}]/u.test(text))
    return `The pattern and the last file may have ${maxTextBytes} bytes together, and no control characters`;
  if (!parsePattern(pattern).isFolder)
    return lastFile === undefined ? undefined : 'Only a folder has a last file; end the pattern with a slash';
  if (lastFile === undefined)
    return 'A pattern of folders needs --last-file, the file that is written after all others, such as .metadata';
  if (lastFile.split('/').includes('') || /[*{}]/.test(lastFile))
    return "The last file must be an exact name below the checkpoint's folder, such as .metadata";
  return undefined;
}

function problemOfNumbers({ keep = 1, every = 1, sites = 1, graceMs = 0 }: CheckpointRule): string | undefined {
  for (const [name, value] of Object.entries({ keep, every, sites }))
    if (!Number.isSafeInteger(value) || value < 1) return `${name} must be a whole number from 1 on, not ${value}`;
  if (keep > maxKeep) return `keep must be at most ${maxKeep}; without it, the rule keeps all checkpoints`;
  if (!Number.isSafeInteger(graceMs) || graceMs < 0) return 'The grace period must be whole milliseconds, from 0 on';
  return undefined;
}

/** Throws `precondition_failed` if the bucket cannot become multi-primary because of its rules. */
export function requireNoRules({ name, checkpointRules }: BucketRecord): void {
  if (checkpointRules === undefined) return;
  throw new CopysetError(
    'precondition_failed',
    `Bucket ${name} cannot be multi-primary, because its checkpoint rules need a single order of writes. ` +
      `\`copyset checkpoint rule s3://${name}\` lists them, and --off removes one`,
  );
}

type Search = CallOptions & { readonly kv: Kv; readonly bucket: BucketRecord; readonly rule: CheckpointRule };

/** These bounds limit the cost of a write. Beyond them, only the clocks order the files. */
const maxPages = 20;
const keysPerPage = 1000;
const maxUploads = 16;
const maxHigherSteps = 16;
const maxMatchingRules = 4;

export const patternOf = memoize((rule: CheckpointRule) => parsePattern(rule.pattern));

/** Yields each rule that matches the key, with the checkpoint to which the key belongs. */
export function* matchRules({ checkpointRules }: BucketRecord, key: string) {
  if (checkpointRules === undefined) return;
  const segments = key.split('/');
  for (const rule of checkpointRules) {
    const match = matchKey(patternOf(rule), key, segments);
    if (match !== undefined) yield { rule, match };
  }
}

/**
 * A second save of the same size confirms that a checkpoint is whole. If the checkpoint is one object, the same content
 * is no second save, because a retried request or a repeated copy would then confirm a truncated file.
 */
export function replacedBytesOf(
  bucket: BucketRecord,
  { key, etag, checksum }: Pick<VersionRecord, 'key' | 'etag' | 'checksum'>,
  old: VersionRecord | undefined,
): number | undefined {
  if (old === undefined || old.isDeleteMarker) return undefined;
  // Some kinds of encryption give each upload another ETag.
  const isSame = etag === old.etag || (checksum && old.checksum && equalBytes(checksum.digest, old.checksum.digest));
  return isSame && matchRules(bucket, key).some(({ match }) => match.path === key) ? old.replacedBytes : old.bytes;
}

/**
 * Returns the earliest date that a new object with this key may have. It is 0 if any date will do.
 *
 * The judgment reads the order of writes from their dates. But the clocks of a site's nodes may be minutes apart, and a
 * clock may be set back. So a new file of a checkpoint is dated later than its node's clock says if that is needed:
 *
 * - A shard follows its folder's last file. A half-overwritten checkpoint would otherwise count as complete.
 * - A last file does not precede its shards or abandoned uploads. A whole checkpoint would otherwise count as changed.
 * - A last file follows those of higher steps. A step that was rolled back would otherwise supersede it.
 *
 * Dates reach the other sites unchanged. Concurrent writes have no order, so no commit expects what is read here.
 */
export async function earliestDateMs(kv: Kv, bucket: BucketRecord, key: string, { signal }: CallOptions) {
  const dates: number[] = [];
  for (const { rule, match } of matchRules(bucket, key)) {
    const search = { kv, bucket, rule, signal };
    if (key !== lastFileOf(rule, match)) dates.push(await afterLastFileMs(search, match));
    else dates.push(Math.max(await newestShardMs(search, match), await afterHigherStepsMs(search, match)));
    if (dates.length === maxMatchingRules) break;
  }
  return Math.max(0, ...dates);
}

/** Like `earliestDateMs`, for the start of an upload or for a part. Both follow the last file, as a shard does. */
export async function earliestUploadDateMs(kv: Kv, bucket: BucketRecord, key: string, { signal }: CallOptions) {
  let dateMs = 0;
  for (const { rule, match } of matchRules(bucket, key).take(maxMatchingRules))
    if (patternOf(rule).isFolder) dateMs = Math.max(dateMs, await afterLastFileMs({ kv, bucket, rule, signal }, match));
  return dateMs;
}

function lastFileOf({ lastFile = '' }: CheckpointRule, { path }: PatternMatch): string {
  return `${path}${lastFile}`;
}

async function afterLastFileMs({ kv, bucket, rule, signal }: Search, match: PatternMatch): Promise<number> {
  const { current } = await findCurrent(kv, bucket, lastFileOf(rule, match), { signal });
  return current === undefined || current.record.isDeleteMarker ? 0 : current.record.modifiedAtMs + 1;
}

/** In a bucket with versions, the first pages may cover only deleted checkpoints. */
async function* pagesBelow({ kv, bucket, signal }: Search, prefix: string, delimiter: string) {
  let after = '';
  for (let pages = 0; pages < maxPages; pages++) {
    const page = await listKeys(kv, bucket, { prefix, delimiter, after, limit: keysPerPage }, { signal });
    yield page;
    if (page.next === undefined) return;
    after = page.next;
  }
}

async function newestShardMs(search: Search, { path }: PatternMatch): Promise<number> {
  if (!patternOf(search.rule).isFolder) return 0;
  let newestMs = await newestUploadMs(search, path);
  for await (const { versions } of pagesBelow(search, path, ''))
    newestMs = Math.max(newestMs, ...versions.map(({ modifiedAtMs }) => modifiedAtMs));
  return newestMs;
}

const partDateDecoder = partCodec.only('modifiedAtMs');

async function newestUploadMs({ kv, bucket, signal }: Search, folder: string): Promise<number> {
  let newestMs = 0;
  const uploads = await kv.range({ ...uploadsIn(bucket.id, folder), limit: maxUploads }, { signal });
  for (const upload of uploads.entries) {
    const { id, startedAtMs } = uploadCodec.decode(upload.value);
    const parts = await kv.range({ ...partsOf(id), limit: keysPerPage }, { signal });
    const dates = parts.entries.map(({ value }) => partDateDecoder.decode(value).modifiedAtMs);
    newestMs = Math.max(newestMs, startedAtMs, ...dates);
  }
  return newestMs;
}

async function afterHigherStepsMs(search: Search, { path, step }: PatternMatch): Promise<number> {
  const pattern = patternOf(search.rule);
  const prefix = [...path.split('/', pattern.folders.length), pattern.namePrefix].join('/');
  const nameAt = prefix.length - pattern.namePrefix.length;
  const matchOf = (other: string) => {
    const otherStep = stepOf(pattern, other.slice(nameAt, pattern.isFolder ? -1 : undefined));
    return otherStep === undefined ? [] : { path: other, step: otherStep };
  };
  let highest: PatternMatch[] = [];
  for await (const { versions, commonPrefixes } of pagesBelow(search, prefix, '/')) {
    highest = (pattern.isFolder ? commonPrefixes : versions.map(({ key }) => key))
      .flatMap(matchOf)
      .filter((other) => other.step > step)
      .concat(highest)
      .sort((left, right) => right.step - left.step)
      .slice(0, maxHigherSteps);
  }
  return Math.max(0, ...(await Promise.all(highest.map((other) => afterLastFileMs(search, other)))));
}
