/**
 * Plans the part of a link's commit that keeps the removed versions and counts the lost objects. A version that was
 * overwritten is not kept: an undo would never restore it, and a busy bucket would need space for a day of writes.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { checkpointField, commitsFolder, entryOf } from '../../../contracts/checkpoints/commit-keys.ts';
import { runOf } from '../../../contracts/checkpoints/pattern.ts';
import { patternOf } from '../../../contracts/checkpoints/rules.ts';
import { emptyTally, keptPut, recordBytesOf, type Tally, tallyCodec, tallyKey } from '../../../store/catalog/kept.ts';
import { listKeys } from '../../../store/catalog/listing.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import {
  type ListedVersion,
  type VersionRecord,
  versionCodec,
  versionsOf,
} from '../../../store/catalog/records/version.ts';
import { asRead, readRecord, scanRecords } from '../../../store/catalog/stored.ts';
import type { Expectation, Put } from '../../../store/kv/kv.ts';
import { idOf } from './core/merge.ts';
import type { SiteDependencies } from './dependencies.ts';
import { hasLosses, withDeletion, withNewObjects } from './losses.ts';

/** The copy whose versions change. A run of a link has these fields. */
type Receiver = { readonly deps: SiteDependencies; readonly bucket: BucketRecord; readonly call: CallOptions };

/** A version that a change has added or removed, as this site stores it. */
export type Effect = { readonly version: VersionRecord; readonly isRemoval: boolean };

type Keeping = { readonly expect: readonly Expectation[]; readonly put: readonly Put[] };
const nothing: Keeping = { expect: [], put: [] };

/**
 * Plans the records for these effects, which must be in the order of their changes. The result has at most two
 * operations for the tally, and one for each removal.
 */
export async function planKeeping(run: Receiver, effects: readonly Effect[]): Promise<Keeping> {
  if (effects.length === 0) return nothing;
  const { context, limits, isSpaceNeeded } = run.deps;
  const { id } = run.bucket;
  const nowMs = context.stamps.nowMs();
  const stored = await readRecord(context.kv, tallyCodec, tallyKey(id), run.call);
  const before = stored?.record ?? emptyTally(id);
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
async function readHistories({ deps, bucket, call }: Receiver, effects: readonly Effect[]) {
  const read = async ([key, own]: [string, readonly Effect[]]): Promise<[string, VersionRecord[]]> => {
    const pageSize = 1 + own.filter(({ isRemoval }) => isRemoval).length;
    const range = { ...versionsOf(bucket.id, key), pageSize };
    const newest: VersionRecord[] = [];
    for await (const { record } of scanRecords(deps.context.kv, versionCodec, range, call)) {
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

/**
 * Recognizes the routine deletes of checkpoint rules. A run that keeps three checkpoints shrinks by a quarter after
 * each save, which would count as a mass deletion. The log does not say who has deleted a file, so a replica looks at
 * the run. Returns a function that says whether the delete of a key is routine. It remembers the runs, for one commit.
 */
function rotationCheck(run: Receiver): (key: string) => Promise<boolean> {
  const routine = new Map<string, ReadonlySet<string>>();
  return async (key) => {
    const segments = key.split('/');
    for (const rule of run.bucket.checkpointRules ?? []) {
      const folder = runOf(patternOf(rule), key, segments);
      if (folder === undefined || rule.keep === undefined) continue;
      const next = routine.get(folder) ?? (await findNextToGo(run, folder, rule.keep));
      routine.set(folder, next);
      if (next.has(key) || next.has(encodeURIComponent(entryOf(folder, key).slice(folder.length)))) return true;
    }
    return false;
  };
}

/**
 * Returns the keys of the commits, and the encoded names of their checkpoints, that have between `keep` and twice
 * `keep` later commits. With fewer, the rule would keep them. With more, a backlog is being deleted, perhaps by a wrong
 * rule.
 */
async function findNextToGo({ deps, bucket, call }: Receiver, folder: string, keep: number): Promise<Set<string>> {
  const query = { prefix: `${folder}${commitsFolder}`, delimiter: '/', after: '', limit: Math.min(1000, 2 * keep + 1) };
  const { versions } = await listKeys(deps.context.kv, bucket, query, call);
  const nameOf = ({ metadata }: ListedVersion) => metadata[checkpointField] ?? '';
  const kept = new Set(versions.slice(0, keep).map(nameOf));
  return new Set(versions.slice(keep).flatMap((commit) => [commit.key, nameOf(commit)])).difference(kept);
}
