/**
 * The home counts its changes of the site list and of the access keys, so that another site can tell from one small
 * message whether it must copy them. The home also keeps a record of each recent change. If a site has a change that
 * is not among them, the home was restored from an old copy.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { fromUtf8 } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { newId } from '../../base/ids.ts';
import {
  type GroupChange,
  type GroupPosition,
  groupChangeCodec,
  groupChangeKey,
  groupChangeRange,
  groupCodec,
  groupKey,
  groupPositionCodec,
  groupPositionKey,
} from '../../catalog/records/group.ts';
import { absent, asRead, collectRecords, maxAttempts, readRecord, type Stored } from '../../catalog/stored.ts';
import { type Commit, type Kv, withCommit } from '../../kv/kv.ts';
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
  readonly groupId: string;
  /** Undefined for the change that founds the group. */
  readonly position: Stored<GroupPosition> | undefined;
  readonly accessKeyIds?: readonly string[];
  /** The change of another site up to which a restored home has taken back what it had lost. */
  readonly recovered?: GroupChange | undefined;
};

/** Returns the commit with the operations that count it as the home's next change. */
export function countChange({ clock, random }: HistoryParts, commit: Commit, change: NewChange): Commit {
  const { groupId, position, accessKeyIds, recovered } = change;
  const earlier = [position?.record.latest, recovered].filter((each) => each !== undefined);
  const latest = {
    counter: Math.max(0, ...earlier.map(({ counter }) => counter)) + 1,
    nonce: newId(random),
    atMs: Math.max(Math.ceil(clock.wallMs()), ...earlier.map(({ atMs }) => atMs + 1)),
  };
  const recoveredTo = recovered?.counter ?? position?.record.recoveredTo;
  const oldest = latest.counter > keptChanges ? [groupChangeKey(groupId, latest.counter - keptChanges)] : [];
  return {
    expect: [...(commit.expect ?? []), asRead(groupPositionKey, position)],
    put: [
      ...(commit.put ?? []),
      { key: groupPositionKey, value: groupPositionCodec.encode({ ...position?.record, latest, recoveredTo }) },
      { key: groupChangeKey(groupId, latest.counter), value: groupChangeCodec.encode({ ...latest, accessKeyIds }) },
    ],
    delete: [...(commit.delete ?? []), ...oldest],
  };
}

/** Whether the home's state includes this change. The answer is false only if the home was restored. */
export async function includesChange(
  { kv, groupId }: { readonly kv: Kv; readonly groupId: string },
  { counter, nonce }: GroupChange,
  options: CallOptions,
): Promise<boolean> {
  const kept = await readRecord(kv, groupChangeCodec, groupChangeKey(groupId, counter), options);
  if (kept?.record.nonce === nonce) return true;
  const position = (await readPosition(kv, options))?.record;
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
    return countChange(parts, commit, { groupId: group.id, position, accessKeyIds });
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
