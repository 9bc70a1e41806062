/**
 * Plans the part of a link's commit that keeps the removed versions and counts the lost objects. A version that was
 * overwritten is not kept: an undo would never restore it, and a busy bucket would need space for a day of writes.
 */

import type { CheckpointRule } from '../../../base/checkpoints/contract.ts';
import { matchKey, type PatternMatch } from '../../../base/checkpoints/pattern.ts';
import { matchRules, patternOf } from '../../../store/catalog/checkpoints.ts';
import { findCurrent } from '../../../store/catalog/find-version.ts';
import { listKeys } from '../../../store/catalog/listing.ts';
import { keptPut, recordBytesOf, type Tally, tallyCodec, tallyKey } from '../../../store/catalog/records/kept.ts';
import { type VersionRecord, versionCodec, versionsOf } from '../../../store/catalog/records/version.ts';
import { asRead, readRecord, scanRecords } from '../../../store/catalog/stored.ts';
import type { Expectation, Put } from '../../../store/kv/kv.ts';
import { idOf } from '../protocol/core/merge.ts';
import type { LinkRun } from './link-run.ts';
import { hasLosses, withDeletion, withNewObjects } from './losses.ts';

/** A version that a change has added or removed, as this site stores it. */
export type Effect = { readonly version: VersionRecord; readonly isRemoval: boolean };

type Keeping = { readonly expect: readonly Expectation[]; readonly put: readonly Put[] };
const nothing: Keeping = { expect: [], put: [] };

/**
 * Plans the records for these effects, which must be in the order of their changes. The result has at most two
 * operations for the tally, and one for each removal.
 */
export async function planKeeping(run: LinkRun, effects: readonly Effect[]): Promise<Keeping> {
  if (effects.length === 0) return nothing;
  const { context, limits, isSpaceNeeded } = run.parts;
  const { id } = run.bucket;
  const nowMs = context.stamps.nowMs();
  const stored = await readRecord(context.kv, tallyCodec, tallyKey(id), run.call);
  const before = stored?.record ?? { bucketId: id, versions: 0, bytes: 0, recordBytes: 0, losses: [] };
  const onlyWrites = effects.every(({ version, isRemoval }) => !isRemoval && !version.isDeleteMarker);
  if (onlyWrites && !hasLosses(before, nowMs)) return nothing;

  let tally: Tally = before;
  const kept: Put[] = [];
  const histories = await readHistories(run, effects);
  const isRotation = rotationCheck(run);
  for (const { version, isRemoval } of effects) {
    const earlier = histories.get(version.key) ?? [];
    const others = earlier.filter((each) => idOf(each) !== idOf(version));
    const later = isRemoval ? others : [...others, version].sort(newestFirst);
    histories.set(version.key, later);
    const was = objectOf(earlier);
    const is = objectOf(later);
    if (was === undefined && is !== undefined) tally = withNewObjects(tally, 1);
    if (was !== undefined && is === undefined && !(await isRotation(was.key))) {
      const sinceMs = isRemoval ? nowMs : Math.min(nowMs, version.modifiedAtMs);
      tally = withDeletion(tally, { key: was.key, bytes: was.bytes, sinceMs }, nowMs);
    }
    if (!isRemoval || limits.undoWindowMs === 0 || isOverwritten(version, others)) continue;
    if (isSpaceNeeded() || tally.versions >= limits.maxLogChanges) {
      tally = { ...tally, givenUpAtMs: nowMs };
      continue;
    }
    const put = keptPut(id, version, nowMs);
    kept.push(put);
    const recordBytes = tally.recordBytes + recordBytesOf(put);
    const oldestMs = Math.min(nowMs, tally.oldestMs ?? nowMs);
    tally = { ...tally, versions: tally.versions + 1, bytes: tally.bytes + version.bytes, recordBytes, oldestMs };
  }
  if (tally === before) return nothing;
  const key = tallyKey(id);
  return { expect: [asRead(key, stored)], put: [...kept, { key, value: tallyCodec.encode(tally) }] };
}

/** Reads enough versions of each key to know the current one after all its removals. */
async function readHistories({ parts, bucket, call }: LinkRun, effects: readonly Effect[]) {
  const read = async ([key, own]: [string, readonly Effect[]]): Promise<[string, VersionRecord[]]> => {
    const pageSize = 1 + own.filter(({ isRemoval }) => isRemoval).length;
    const range = { ...versionsOf(bucket.id, key), pageSize };
    const newest: VersionRecord[] = [];
    for await (const { record } of scanRecords(parts.context.kv, versionCodec, range, call)) {
      newest.push(record);
      if (newest.length === pageSize) break;
    }
    return [key, newest];
  };
  return new Map(await Promise.all([...Map.groupBy(effects, ({ version }) => version.key)].map(read)));
}

/** Sorts the versions of one key as the catalog does. */
function newestFirst(left: VersionRecord, right: VersionRecord): number {
  return right.stamp - left.stamp || left.site - right.site;
}

function objectOf([current]: readonly VersionRecord[]): VersionRecord | undefined {
  return current?.isDeleteMarker === true ? undefined : current;
}

/**
 * Whether a newer `null` version has replaced this one. The newer version is already here, because it arrives before
 * the tombstone both in a log and in a scan.
 */
function isOverwritten(version: VersionRecord, others: readonly VersionRecord[]): boolean {
  return version.isNull && others.some((each) => each.isNull && !each.isDeleteMarker && newestFirst(each, version) < 0);
}

/** Only one page is listed. If it misses the successors, as after very many delete markers, the delete counts. */
const maxListed = 100;

/**
 * Recognizes the routine deletes of checkpoint rules. A run that keeps three checkpoints shrinks by a quarter after
 * each save, which would count as a mass deletion. The log does not say who has deleted a file, so a replica looks at
 * the run. Returns a function that says whether the delete of a key is routine. It remembers its answers, for one
 * commit.
 */
function rotationCheck(run: LinkRun): (key: string) => Promise<boolean> {
  const answers = new Map<string, boolean>();
  return async (key) => {
    const [only, another] = matchRules(run.bucket, key);
    if (only === undefined || another !== undefined) return false;
    const answer = answers.get(only.match.path) ?? (await isNextToGo(run, only.rule, only.match));
    answers.set(only.match.path, answer);
    return answer;
  };
}

/**
 * Whether between `keep` and twice `keep` higher steps have their last files. With fewer, the rule would keep the
 * checkpoint. With more, a backlog is being deleted, perhaps by a wrong rule.
 */
async function isNextToGo({ parts, bucket, call }: LinkRun, rule: CheckpointRule, { path, step }: PatternMatch) {
  const { keep, every, lastFile = '' } = rule;
  if (keep === undefined || (every !== undefined && step % every === 0)) return false;
  const { kv } = parts.context;
  const pattern = patternOf(rule);
  const prefix = [...path.split('/', pattern.folders.length), pattern.namePrefix].join('/');
  const page = await listKeys(kv, bucket, { prefix, delimiter: '/', after: '', limit: maxListed }, call);
  const paths = [...page.commonPrefixes, ...page.versions.map(({ key }) => key)];
  let successors = 0;
  for (const higher of paths.filter((each) => (matchKey(pattern, each)?.step ?? 0) > step)) {
    const { current } = await findCurrent(kv, bucket, `${higher}${lastFile}`, call);
    if (current?.record.isDeleteMarker === false && ++successors > 2 * keep) return false;
  }
  return successors >= keep;
}
