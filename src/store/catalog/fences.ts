/**
 * A write that carries a *fence* commits only while a lock has a certain token. The commit expects the lock's record,
 * so no clock is involved (Martin Kleppmann, "How to do distributed locking", 2016).
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Expectation, Kv } from '../kv/kv.ts';
import { validityIn } from './lock-tokens.ts';
import { type AppLockRecord, appLockCodec, appLockKey } from './records/app-lock.ts';
import type { BucketRecord } from './records/bucket.ts';
import { allMissingMarks } from './records/history-mark.ts';
import { type StoreEntry, storeCodec, storeKey } from './records/store-entry.ts';
import { asRead, emptyRange, readRecord, type Stored } from './stored.ts';

/** The name of a lock in the bucket of the request, and the token of one grant. */
export type Fence = { readonly name: string; readonly token: number };

/** What a decision about a lock rests on, apart from the bucket. `expect` says that nothing of it has changed. */
export type LockState = {
  readonly store: StoreEntry | undefined;
  readonly lock: Stored<AppLockRecord> | undefined;
  readonly expect: readonly Expectation[];
};

/** Rejects with `read_only` while the catalog is an old copy, because that may have forgotten grants. */
export async function readLock(kv: Kv, { id }: BucketRecord, name: string, options: CallOptions): Promise<LockState> {
  const key = appLockKey(id, name);
  const [store, lock, missing] = await Promise.all([
    readRecord(kv, storeCodec, storeKey, options),
    readRecord(kv, appLockCodec, key, options),
    kv.range({ ...allMissingMarks, limit: 1 }, options),
  ]);
  if (missing.entries.length > 0) {
    const problem = 'Locks cannot be used while the catalog is an old copy; `copyset status` says what to do';
    throw new CopysetError('read_only', problem, { details: { what: 'lock' } });
  }
  const expect = [asRead(storeKey, store), asRead(key, lock), emptyRange(allMissingMarks)];
  return { store: store?.record, lock, expect };
}

/**
 * Whether the lock is valid. A restore ends it, and so does a failover, unless that has lost nothing. The records of
 * other locks only wait for their expiry.
 */
export function isInForce({ validity }: AppLockRecord, bucket: BucketRecord, store: StoreEntry | undefined): boolean {
  const { catalog, epoch } = validityIn(store, bucket);
  if (validity?.catalog !== catalog) return false;
  return validity.epoch === epoch || (validity.epoch === epoch - 1 && bucket.sites?.losslessAt !== undefined);
}

/** Returns the lock if it has the token of the fence, and throws `precondition_failed` otherwise. */
export function requireHeld({ store, lock }: LockState, bucket: BucketRecord, fence: Fence): Stored<AppLockRecord> {
  if (lock?.record.token === fence.token && isInForce(lock.record, bucket, store)) return lock;
  throw lockLost(fence);
}

export function lockLost({ name, token }: Fence): CopysetError {
  return new CopysetError('precondition_failed', `Lock ${name} is no longer held with token ${token}`, {
    details: { what: 'lock', condition: 'x-amz-meta-copyset-lock' },
  });
}

/** Returns what a commit with these fences must expect, besides the bucket. Rejects if a lock was lost. */
export async function planFences(
  kv: Kv,
  bucket: BucketRecord,
  fences: readonly Fence[],
  options: CallOptions,
): Promise<Expectation[]> {
  const expect: Expectation[] = [];
  for (const fence of fences) {
    const state = await readLock(kv, bucket, fence.name, options);
    requireHeld(state, bucket, fence);
    expect.push(...state.expect);
  }
  return expect;
}
