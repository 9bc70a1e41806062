/**
 * The catalog as a node of a site uses it. Nodes keep the site's settings in memory: buckets, access keys, volumes and
 * layouts. So that a revoked key or a new policy is in force everywhere when its call returns, a commit that changes a
 * setting also writes the settings key, and then waits until every node has seen that (membership.ts).
 */
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { Random } from '../../base/random.ts';
import type { Wrapper } from '../../base/wrapper.ts';
import { idBytes } from '../../contracts/storage/ids.ts';
import { keyPrefixes } from '../catalog/codec.ts';
import type { Lease } from '../catalog/lease.ts';
import { LeasedKv, reserveOneOperation } from '../catalog/leased-kv.ts';
import { RecordCache } from '../catalog/record-cache.ts';
import { bucketDeletionKey, settingsKey } from '../catalog/records/lease.ts';
import { maxAttempts } from '../catalog/stored.ts';
import type { Commit, CommitResult, Expectation, Kv } from '../kv/kv.ts';
import type { Membership } from './membership.ts';

const { bucket, accessKey, volume, epoch } = keyPrefixes;
const settingPrefixes = [bucket, accessKey, volume, epoch].map((prefix) => prefix.charCodeAt(0));

/** `database` is the catalog without a lease. Closing the result closes it. */
export function clusterKv(database: Kv, membership: Membership, random: Random): Wrapper<Kv> {
  const { lease } = membership;
  const kv = new LeasedKv(database, lease);
  const cache = new RecordCache();
  membership.onSettings(() => cache.clear());

  const changeSettings = async (commit: Commit, options: CallOptions): Promise<CommitResult> => {
    const value = random.bytes(idBytes);
    const put = [...(commit.put ?? []), { key: settingsKey, value }];
    if (commit.delete?.some(isBucketKey)) put.push({ key: bucketDeletionKey, value });
    const result = await cache.commit(commit, () => kv.commit({ ...commit, put }, options));
    if (result.committed) await membership.waitUntilSeen(result.revision, options);
    return result;
  };

  /**
   * A node that still had a deleted bucket of the same name in its cache would not find the new bucket's objects. Only
   * deletions count here, because any tenant can change its settings faster than all nodes report them as seen.
   */
  const createBucket = async (commit: Commit, options: CallOptions): Promise<CommitResult> => {
    const { expect = [] } = commit;
    for (let tries = 0; tries < maxAttempts; tries++) {
      const latest = await kv.get(bucketDeletionKey, options);
      await membership.waitUntilSeen(latest?.revision ?? 0, options);
      const stillLatest: Expectation =
        latest === undefined ? { kind: 'absent', key: bucketDeletionKey } : { kind: 'value', ...latest };
      const result = await changeSettings({ ...commit, expect: [...expect, stillLatest] }, options);
      if (result.committed || result.failed < expect.length) return result;
    }
    throw new CopysetError('busy', `${maxAttempts} buckets were deleted while this one was being created; try again`);
  };

  const commit: Kv['commit'] = async (change, options = {}) => {
    if (lease.problem !== undefined) await lease.waitForRenewal(options);
    if (!changesSettings(change)) return cache.commit(change, () => kv.commit(change, options));
    return (createsBucket(change) ? createBucket : changeSettings)(change, options);
  };

  const get: Kv['get'] = async (key, options) => {
    throwIfAborted(options?.signal);
    const entry = await cache.get(key, () => kv.get(key, options));
    kv.check();
    return entry;
  };

  return {
    commit,
    limits: reserveOneOperation(kv.limits),
    get: (key, options) => despiteLapse(lease, () => get(key, options), options),
    // These calls neither use the cache nor change a setting.
    range: (query, options) => despiteLapse(lease, () => kv.range(query, options), options),
    changes: (after, limit, options) => despiteLapse(lease, () => kv.changes(after, limit, options), options),
    trim: kv.trim.bind(kv),
    verify: kv.verify.bind(kv),
    confirmReads: kv.confirmReads.bind(kv),
    status: (options) => despiteLapse(lease, () => kv.status(options), options),
    close: kv.close.bind(kv),
  };
}

/** A short lapse only delays a read. It is repeated, because the first answer may have come from a former primary. */
async function despiteLapse<T>(lease: Lease, read: () => Promise<T>, options: CallOptions | undefined): Promise<T> {
  try {
    return await read();
  } catch (error) {
    if (!isCopysetError(error, 'not_serving')) throw error;
    await lease.waitForRenewal(options);
    return read();
  }
}

function changesSettings({ put = [], delete: deletes = [] }: Commit): boolean {
  const isSetting = (key: Uint8Array) => settingPrefixes.includes(key[0] ?? 0);
  return put.some(({ key }) => isSetting(key)) || deletes.some(isSetting);
}

function createsBucket({ expect = [] }: Commit): boolean {
  return expect.some((each) => each.kind === 'absent' && isBucketKey(each.key));
}

function isBucketKey(key: Uint8Array): boolean {
  return key[0] === bucket.charCodeAt(0);
}
