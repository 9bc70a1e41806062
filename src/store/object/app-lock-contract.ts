/** The part of the object API with which applications exclude each other. The guarantees of store.ts apply. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Requester } from '../../base/teams/fair-shares.ts';
import type { Fence, HeldLock, LockQuery } from '../catalog/app-locks.ts';
import type { AppLockRecord } from '../catalog/records/app-lock.ts';

export type { Fence };

export type LockInfo = Pick<AppLockRecord, 'name' | 'token' | 'ttlMs' | 'acquiredAtMs' | 'holder'>;

/** A lock's name follows the rules for keys, but has nothing to do with the object of that name. */
export type NewLock = Pick<LockInfo, 'name' | 'ttlMs' | 'holder'> & { readonly bucket: string };

/** The access key of the request, which is empty for an anonymous one. */
type ByAccessKey = CallOptions & { readonly accessKey: string };

/**
 * A lock ends when it is released, or after it has not been renewed for its TTL. Each grant has a higher token than all
 * earlier grants of that lock. `details.what` is `lock` in the errors that are named here.
 */
export type AppLocks = {
  /**
   * Rejects with `conflict` if the lock is held, and with `request.too_large` if the access key holds too many. If the
   * same access key and holder ask again, their lock is renewed.
   */
  readonly acquireLock: (lock: NewLock, options: ByAccessKey) => Promise<LockInfo>;
  /** Rejects with `precondition_failed` if the lock was lost. */
  readonly renewLock: (lock: HeldLock, options?: CallOptions) => Promise<LockInfo>;
  /** Rejects with `precondition_failed` if the lock was lost. */
  readonly releaseLock: (lock: HeldLock, options?: CallOptions) => Promise<void>;
  readonly listLocks: (
    bucket: string,
    query: LockQuery,
    options?: CallOptions & { readonly requester?: Requester | undefined },
  ) => Promise<readonly LockInfo[]>;
};
