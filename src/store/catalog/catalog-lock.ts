/**
 * The lock of a shared catalog is a lease that one process holds at a time. A node holds it for a moment while it
 * joins, and a migration holds it throughout, so that no node can join.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import { type Lease, type LeaseOptions, takeLease, waitUntilFree } from './lease.ts';
import { type LeaseRecord, leaseCodec, lockKeys } from './records/lease.ts';

export type LockOptions = Omit<LeaseOptions, 'keys'> & {
  /** Tells operators who holds the lock. */
  readonly endpoint: string;
  /** For a copy that is not complete. Nodes find the catalog marked as moved to this name, which is the original's. */
  readonly copyOf?: string;
  /** For a migration that is repeated. The catalog can be locked even if it is marked as moved to this name. */
  readonly movingTo?: string;
  /** Called whenever another holder has renewed the lock. */
  readonly onRenewal?: (holder: LeaseRecord) => void;
};

/** Waits for the lock and takes it. Rejects if the catalog was moved elsewhere, or has an unsupported format. */
export async function lockCatalog(options: LockOptions, { signal }: CallOptions = {}): Promise<Lease> {
  const lease = { ...options, keys: lockKeys };
  const onRenewal = (holder: LeaseRecord) => {
    refuseIfUnusable(holder, options);
    options.onRenewal?.(holder);
  };
  for (;;) {
    const free = await waitUntilFree(lease, { signal, onRenewal });
    if (free.lease !== undefined) refuseIfUnusable(leaseCodec.decode(free.lease.value), options);
    const record = { endpoint: options.endpoint, movedTo: options.copyOf };
    const lock = await takeLease(lease, { free, record }, { signal });
    if (lock !== undefined) return lock;
  }
}

/** Throws if the record of the lock says that the catalog must not be used for this purpose. */
export function refuseIfUnusable(
  { movedTo, endpoint }: LeaseRecord,
  { copyOf, movingTo }: Pick<LockOptions, 'copyOf' | 'movingTo'> = {},
): void {
  if (copyOf !== undefined && movedTo === undefined) {
    throw new CopysetError(
      'already_exists',
      `this database already has the catalog of a store, last used by ${endpoint}; choose another one`,
    );
  }
  if (copyOf !== undefined || movedTo === undefined || movedTo === movingTo) return;
  throw new CopysetError(
    'precondition_failed',
    `the catalog was moved to ${movedTo}: start the server with that one. If the move was interrupted, repeat it first`,
  );
}
