/**
 * The judgment reads the order of writes from their dates. But the clocks of a site's nodes may be minutes apart, and a
 * clock may be set back. So a new file of a checkpoint is dated later than its node's clock says if that is needed:
 *
 * - A shard follows its folder's last file. A half-overwritten checkpoint would otherwise count as complete.
 * - A last file does not precede its shards. A whole checkpoint would otherwise count as changed.
 * - A last file follows those of higher steps. A step that was rolled back would otherwise supersede it.
 *
 * Dates reach the other sites unchanged. Concurrent writes have no order, so no commit expects what is read here.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { CheckpointRule } from '../../../base/checkpoints/contract.ts';
import { matchKey, type PatternMatch, parsePattern } from '../../../base/checkpoints/pattern.ts';
import { memoize } from '../../../base/memoize.ts';
import type { Kv } from '../../kv/kv.ts';
import { findCurrent } from '../find-version.ts';
import { listKeys } from '../listing.ts';
import type { BucketRecord } from '../records/bucket.ts';

type Search = CallOptions & { readonly kv: Kv; readonly bucket: BucketRecord; readonly rule: CheckpointRule };

/** These bounds limit the cost of a write. Beyond them, only the clocks order the files. */
const firstPage = { after: '', limit: 1000 };
const maxHigherSteps = 16;
const maxMatchingRules = 4;

const patternOf = memoize((rule: CheckpointRule) => parsePattern(rule.pattern));

/** Returns the earliest date that a new object with this key may have. It is 0 if any date will do. */
export async function earliestDateMs(kv: Kv, bucket: BucketRecord, key: string, { signal }: CallOptions) {
  const dates: number[] = [];
  for (const rule of bucket.checkpointRules ?? []) {
    const match = matchKey(patternOf(rule), key);
    if (match === undefined) continue;
    const search = { kv, bucket, rule, signal };
    if (key !== lastFileOf(rule, match)) dates.push(await afterLastFileMs(search, match));
    else dates.push(Math.max(await newestShardMs(search, match), await afterHigherStepsMs(search, match)));
    if (dates.length === maxMatchingRules) break;
  }
  return Math.max(0, ...dates);
}

function lastFileOf({ lastFile = '' }: CheckpointRule, { path }: PatternMatch): string {
  return `${path}${lastFile}`;
}

async function afterLastFileMs({ kv, bucket, rule, signal }: Search, match: PatternMatch): Promise<number> {
  const { current } = await findCurrent(kv, bucket, lastFileOf(rule, match), { signal });
  return current === undefined || current.record.isDeleteMarker ? 0 : current.record.modifiedAtMs + 1;
}

async function newestShardMs({ kv, bucket, rule, signal }: Search, { path }: PatternMatch): Promise<number> {
  if (!patternOf(rule).isFolder) return 0;
  const { versions } = await listKeys(kv, bucket, { ...firstPage, prefix: path, delimiter: '' }, { signal });
  return Math.max(0, ...versions.map(({ modifiedAtMs }) => modifiedAtMs));
}

async function afterHigherStepsMs(search: Search, { path, step }: PatternMatch): Promise<number> {
  const { kv, bucket, rule, signal } = search;
  const pattern = patternOf(rule);
  const prefix = [...path.split('/', pattern.folders.length), pattern.namePrefix].join('/');
  const { versions, commonPrefixes } = await listKeys(kv, bucket, { ...firstPage, prefix, delimiter: '/' }, { signal });
  const highest = [...commonPrefixes, ...versions.map(({ key }) => key)]
    .flatMap((name) => matchKey(pattern, name) ?? [])
    .filter((other) => other.step > step)
    .sort((left, right) => right.step - left.step)
    .slice(0, maxHigherSteps);
  return Math.max(0, ...(await Promise.all(highest.map((other) => afterLastFileMs(search, other)))));
}
