/**
 * The home counts its changes of the site list and of the access keys, so that another site can tell from one small
 * message whether it must copy them. The home also keeps a record of each recent change. If a site has a change that is
 * not among those records, either another home has made it, or this home was restored from an old copy and has
 * forgotten it.
 */

import { assert } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { fromUtf8 } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import { accessKeyCodec, type KeyStamp } from '../../../store/catalog/access-keys.ts';
import { type GroupRecord, groupCodec, groupKey } from '../../../store/catalog/records/group.ts';
import { absent, asRead, collectRecords, maxAttempts, readRecord, type Stored } from '../../../store/catalog/stored.ts';
import { type Commit, type Kv, type Put, withCommit } from '../../../store/kv/kv.ts';
import type { GroupDependencies } from './dependencies.ts';
import { latestStamps } from './merge-keys.ts';
import {
  type GroupChange,
  type GroupPosition,
  groupChangeCodec,
  groupChangeKey,
  groupChangeRange,
  groupPositionCodec,
  groupPositionKey,
} from './records.ts';
import { isHome, requireHome } from './site-list.ts';

type HistoryDependencies = Pick<GroupDependencies, 'kv' | 'clock' | 'random'>;

const keptChanges = 10_000;
/** The number of operations that `countChange` adds to a commit. */
const operationsOfChange = 4;

export function readPosition(kv: Kv, options: CallOptions): Promise<Stored<GroupPosition> | undefined> {
  return readRecord(kv, groupPositionCodec, groupPositionKey, options);
}

type NewChange = {
  readonly group: GroupRecord;
  /** Undefined for the change that founds the group. */
  readonly position: Stored<GroupPosition> | undefined;
  /** The ids of the keys that the commit writes or deletes. */
  readonly accessKeyIds?: readonly string[];
  /** The id and the position of another site whose changes this home has taken. */
  readonly taken?: GroupPosition & { readonly site: string };
  /** The time in the stamps of the keys that the commit writes. It is missing if the change stamps no key. */
  readonly atMs?: number | undefined;
};

/** Whether the group's current home has made this change in its current term. */
export function isOfTerm({ home, epoch }: GroupRecord, change: GroupChange): boolean {
  return change.home === home && change.epoch === epoch;
}

/**
 * Returns the stamp for this site's next change. It is later than every stamp and change of this site that the
 * positions mention, even if the clock was set back.
 */
export function nextStamp(
  { clock }: HistoryDependencies,
  { self }: GroupRecord,
  positions: readonly (GroupPosition | undefined)[],
): KeyStamp {
  const earlier = positions.flatMap((each) => (each === undefined ? [] : [each.latest, ...(each.seen ?? [])]));
  const own = earlier.filter(({ home }) => home === self);
  return { home: self, atMs: Math.max(Math.ceil(clock.wallMs()), ...own.map(({ atMs }) => atMs + 1)) };
}

/**
 * Adds the operations that make `commit` the home's next change: it updates the position, records the change in the
 * history, and deletes the oldest record.
 */
export function countChange(deps: HistoryDependencies, commit: Commit, change: NewChange): Commit {
  const { group, position, accessKeyIds, taken } = change;
  const before = position?.record;
  const { home, epoch } = group;
  // A taken change from this home's own term is one that it has forgotten in a restore. The counter continues after it.
  const recovered = taken && isOfTerm(group, taken.latest) ? taken.latest : undefined;
  const counter = Math.max(before?.latest.counter ?? 0, recovered?.counter ?? 0) + 1;
  const { atMs = nextStamp(deps, group, [before, taken]).atMs } = change;
  const latest = { counter, nonce: newId(deps.random), atMs, home, epoch };
  assert(!isHome(group) || isAfterOwnStamp(before, { home, atMs }), "a home's next change is later than its own stamp");
  // A new stamp in `seen` claims that this site has all earlier changes of this home, which is false after a restore.
  // The stamp is therefore added only when a change of keys needs it, and not for a change of the site list.
  const stamps = change.atMs === undefined ? [] : [{ home, atMs }];
  const merged = before?.merged?.filter(({ site }) => site !== taken?.site) ?? [];
  const next = {
    ...before,
    latest,
    recoveredTo: recovered?.counter ?? before?.recoveredTo,
    seen: latestStamps([...(before?.seen ?? []), ...(taken?.seen ?? []), ...stamps]),
    merged: taken ? [...merged, { site: taken.site, nonce: taken.latest.nonce }] : merged,
  };
  const oldest = counter > keptChanges ? [groupChangeKey(group.id, counter - keptChanges)] : [];
  return {
    expect: [...(commit.expect ?? []), asRead(groupPositionKey, position)],
    put: [
      ...(commit.put ?? []),
      { key: groupPositionKey, value: groupPositionCodec.encode(next) },
      { key: groupChangeKey(group.id, counter), value: groupChangeCodec.encode({ ...latest, accessKeyIds }) },
    ],
    delete: [...(commit.delete ?? []), ...oldest],
  };
}

function isAfterOwnStamp(position: GroupPosition | undefined, { home, atMs }: KeyStamp): boolean {
  return (position?.seen ?? []).every((stamp) => stamp.home !== home || stamp.atMs < atMs);
}

/** Whether the home's state includes `change`, which is the latest change that the site with the id `site` has. */
export async function includesChange(
  { kv, group, site }: { readonly kv: Kv; readonly group: GroupRecord; readonly site: string },
  change: GroupChange,
  options: CallOptions,
): Promise<boolean> {
  const { counter, nonce } = change;
  const position = (await readPosition(kv, options))?.record;
  // The home has the changes of another term only if it has merged them from this very site.
  if (!isOfTerm(group, change))
    return (position?.merged ?? []).some((each) => each.site === site && each.nonce === nonce);
  const kept = await readRecord(kv, groupChangeCodec, groupChangeKey(group.id, counter), options);
  if (kept?.record.nonce === nonce) return true;
  // The history has no record of changes that were taken back after a restore, nor of very old changes.
  const wasTakenBack = counter <= (position?.recoveredTo ?? 0);
  const isOlderThanHistory = counter <= (position?.latest.counter ?? 0) - keptChanges;
  return wasTakenBack || isOlderThanHistory;
}

/** Returns the time of the last change of each access key that the recent changes mention. */
export async function readKeyChanges(kv: Kv, groupId: string, options: CallOptions): Promise<Map<string, number>> {
  const newestFirst = await collectRecords(kv, groupChangeCodec, groupChangeRange(groupId), options);
  return new Map(newestFirst.reverse().flatMap(({ accessKeyIds = [], atMs }) => accessKeyIds.map((id) => [id, atMs])));
}

/**
 * Returns the catalog through which access keys must be changed. Its commits may only write access keys. At the home of
 * a group they count as changes, and at other sites of a group they reject with `site.not_home`.
 */
export function keyCatalog(deps: HistoryDependencies): Kv {
  const { kv } = deps;
  const counted = async (commit: Commit, options: CallOptions): Promise<Commit> => {
    const position = await readPosition(kv, options);
    const group = (await readRecord(kv, groupCodec, groupKey, options))?.record;
    if (group === undefined) return { ...commit, expect: [...(commit.expect ?? []), absent(groupKey)] };
    requireHome(group, 'Changing access keys');
    const keys = [...(commit.put ?? []).map(({ key }) => key), ...(commit.delete ?? [])];
    const accessKeyIds = keys.map((key) => fromUtf8(key.subarray(1)) ?? '');
    const stamp = nextStamp(deps, group, [position?.record]);
    const stamped = async ({ key, value }: Put): Promise<Put> => {
      const stored = await readRecord(kv, accessKeyCodec, key, options);
      const created = stored === undefined ? stamp : stored.record.created;
      return { key, value: accessKeyCodec.encode({ ...accessKeyCodec.decode(value), created, changed: stamp }) };
    };
    const put = await Promise.all((commit.put ?? []).map(stamped));
    return countChange(deps, { ...commit, put }, { group, position, accessKeyIds, atMs: stamp.atMs });
  };
  const commit: Kv['commit'] = async (change, options = {}) => {
    for (let tries = 0; tries < maxAttempts; tries++) {
      const result = await kv.commit(await counted(change, options), options);
      // Only a failure of an expectation that `counted` has added is retried here. The caller handles its own.
      if (result.committed || result.failed < (change.expect?.length ?? 0)) return result;
    }
    throw new CopysetError('conflict', `${maxAttempts} attempts conflicted with other changes of access keys`);
  };
  const maxOpsPerCommit = kv.limits.maxOpsPerCommit - operationsOfChange;
  return withCommit(kv, commit, { ...kv.limits, maxOpsPerCommit });
}
