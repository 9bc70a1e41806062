/**
 * Plans the part of a link's commit that keeps the removed versions and counts the lost objects. A version that was
 * overwritten is not kept: an undo would never restore it, and a busy bucket would need space for a day of writes.
 */
import { keptPut, type Tally, tallyCodec, tallyKey } from '../../../store/catalog/records/kept.ts';
import { type VersionRecord, versionCodec, versionsOf } from '../../../store/catalog/records/version.ts';
import { asRead, readRecord } from '../../../store/catalog/stored.ts';
import type { Expectation, Put } from '../../../store/kv/kv.ts';
import { idOf } from '../core/merge.ts';
import type { LinkRun } from '../link/link-run.ts';
import { hasLosses, withDeletion, withNewObjects } from './losses.ts';
import { rotationCheck } from './rotation.ts';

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
  const before = stored?.record ?? { bucketId: id, versions: 0, bytes: 0, losses: [] };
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
    kept.push(keptPut(id, version, nowMs));
    const oldestMs = Math.min(nowMs, tally.oldestMs ?? nowMs);
    tally = { ...tally, versions: tally.versions + 1, bytes: tally.bytes + version.bytes, oldestMs };
  }
  if (tally === before) return nothing;
  const key = tallyKey(id);
  return { expect: [asRead(key, stored)], put: [...kept, { key, value: tallyCodec.encode(tally) }] };
}

/** Reads enough versions of each key to know the current one after all its removals. */
async function readHistories({ parts, bucket, call }: LinkRun, effects: readonly Effect[]) {
  const read = async ([key, own]: [string, readonly Effect[]]): Promise<[string, VersionRecord[]]> => {
    const limit = 1 + own.filter(({ isRemoval }) => isRemoval).length;
    const { entries } = await parts.context.kv.range({ ...versionsOf(bucket.id, key), limit }, call);
    return [key, entries.map(({ value }) => versionCodec.decode(value))];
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
