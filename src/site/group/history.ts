/**
 * The home counts its changes of the site list and of the access keys, so that another site can tell from one small
 * message whether it must copy them. The home also keeps a record of each recent change. If a site has a change that
 * is not among them, that change is from another home, or the home was restored from an old copy.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { fromUtf8 } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { newId } from '../../base/ids.ts';
import { accessKeyCodec, type KeyStamp } from '../../catalog/records/access-key.ts';
import {
  type GroupChange,
  type GroupPosition,
  type GroupRecord,
  groupChangeCodec,
  groupChangeKey,
  groupChangeRange,
  groupCodec,
  groupKey,
  groupPositionCodec,
  groupPositionKey,
} from '../../catalog/records/group.ts';
import { absent, asRead, collectRecords, maxAttempts, readRecord, type Stored } from '../../catalog/stored.ts';
import { type Commit, type Kv, type Put, withCommit } from '../../kv/kv.ts';
import { latestStamps } from './merge-keys.ts';
import type { GroupParts } from './parts.ts';
import { requireHome } from './site-list.ts';

type HistoryParts = Pick<GroupParts, 'kv' | 'clock' | 'random'>;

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
  /** The time that the written keys have in their stamps. */
  readonly atMs?: number | undefined;
};

/** Whether the group's current home has made this change in its current term. */
export function isOfTerm({ home, epoch }: GroupRecord, change: GroupChange): boolean {
  return change.home === home && change.epoch === epoch;
}

/** Returns a stamp that is later than all stamps and changes of this home in the positions. */
export function nextStamp(
  { clock }: HistoryParts,
  { self }: GroupRecord,
  positions: readonly (GroupPosition | undefined)[],
): KeyStamp {
  const earlier = positions.flatMap((each) => (each === undefined ? [] : [each.latest, ...(each.seen ?? [])]));
  const own = earlier.filter(({ home }) => home === self);
  return { home: self, atMs: Math.max(Math.ceil(clock.wallMs()), ...own.map(({ atMs }) => atMs + 1)) };
}

/** Returns the commit with the operations that count it as the home's next change. */
export function countChange(parts: HistoryParts, commit: Commit, change: NewChange): Commit {
  const { group, position, accessKeyIds, taken } = change;
  const before = position?.record;
  const { home, epoch } = group;
  const recovered = taken && isOfTerm(group, taken.latest) ? taken.latest : undefined;
  const counter = Math.max(before?.latest.counter ?? 0, recovered?.counter ?? 0) + 1;
  const { atMs = nextStamp(parts, group, [before, taken]).atMs } = change;
  const latest = { counter, nonce: newId(parts.random), atMs, home, epoch };
  // A restored home claims to have seen all its earlier keys once it has a new stamp, so only keys make it take one.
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

/** Whether the home's state includes the latest change of the site with this id. */
export async function includesChange(
  { kv, group, site }: { readonly kv: Kv; readonly group: GroupRecord; readonly site: string },
  change: GroupChange,
  options: CallOptions,
): Promise<boolean> {
  const { counter, nonce } = change;
  const position = (await readPosition(kv, options))?.record;
  if (!isOfTerm(group, change))
    return (position?.merged ?? []).some((each) => each.site === site && each.nonce === nonce);
  const kept = await readRecord(kv, groupChangeCodec, groupChangeKey(group.id, counter), options);
  if (kept?.record.nonce === nonce) return true;
  return counter <= Math.max(position?.recoveredTo ?? 0, (position?.latest.counter ?? 0) - keptChanges);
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
export function keyCatalog(parts: HistoryParts): Kv {
  const { kv } = parts;
  const counted = async (commit: Commit, options: CallOptions): Promise<Commit> => {
    const position = await readPosition(kv, options);
    const group = (await readRecord(kv, groupCodec, groupKey, options))?.record;
    if (group === undefined) return { ...commit, expect: [...(commit.expect ?? []), absent(groupKey)] };
    requireHome(group, 'Changing access keys');
    const keys = [...(commit.put ?? []).map(({ key }) => key), ...(commit.delete ?? [])];
    const accessKeyIds = keys.map((key) => fromUtf8(key.subarray(1)) ?? '');
    const stamp = nextStamp(parts, group, [position?.record]);
    const stamped = async ({ key, value }: Put): Promise<Put> => {
      const stored = await readRecord(kv, accessKeyCodec, key, options);
      const created = stored === undefined ? stamp : stored.record.created;
      return { key, value: accessKeyCodec.encode({ ...accessKeyCodec.decode(value), created, changed: stamp }) };
    };
    const put = await Promise.all((commit.put ?? []).map(stamped));
    return countChange(parts, { ...commit, put }, { group, position, accessKeyIds, atMs: stamp.atMs });
  };
  const commit: Kv['commit'] = async (change, options = {}) => {
    for (let tries = 0; tries < maxAttempts; tries++) {
      const result = await kv.commit(await counted(change, options), options);
      if (result.committed || result.failed < (change.expect?.length ?? 0)) return result;
    }
    throw new CopysetError('conflict', `${maxAttempts} attempts conflicted with other changes of access keys`);
  };
  const maxOpsPerCommit = kv.limits.maxOpsPerCommit - operationsOfChange;
  return { ...withCommit(kv, commit), limits: { ...kv.limits, maxOpsPerCommit } };
}
