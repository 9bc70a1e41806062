/** Migrates a catalog that several nodes share. One of them does the work, and the others wait for its lock. */
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { ProcessId, StoreId } from '../../contracts/storage/ids.ts';
import { lockCatalog } from '../catalog/catalog-lock.ts';
import { defaultLeaseMs } from '../catalog/lease.ts';
import { LeasedKv } from '../catalog/leased-kv.ts';
import { findRunningNodes } from '../catalog/nodes.ts';
import type { StoreEntry } from '../catalog/records/store-entry.ts';
import { availableBytesIn, type SpaceUsage } from '../kv/etcd/space.ts';
import type { Kv } from '../kv/kv.ts';
import { findEarlierStore, type Migration, migrateFormat } from './catalog.ts';

export type SharedMigration = Migration & {
  readonly process: ProcessId;
  /** The store to which the data directory belongs, if it has one. */
  readonly storeId: StoreId | undefined;
};

/** Only a database with a quota reports its space. */
export type WithSpace = { space?(options: CallOptions): Promise<SpaceUsage | undefined> };

/** Rejects with `precondition_failed` while nodes of the earlier release are running. */
export async function migrateSharedFormat(kv: Kv & WithSpace, migration: SharedMigration): Promise<void> {
  const store = await findEarlierStore(kv, migration);
  if (store === undefined) return;
  refuseOtherStore(store.record, migration);
  const { clock, process, signal, directory, onProgress } = migration;
  const holder = { kv, clock, process, durationMs: defaultLeaseMs, migratesFormat: true };
  const endpoint = `the node in ${directory}, which migrates it`;
  const onRenewal = (other: { readonly endpoint: string }) => onProgress?.({ step: `locked by ${other.endpoint}` });
  const lock = await lockCatalog({ ...holder, endpoint, onRenewal }, { signal });
  try {
    // The nodes that are running now may be those that have migrated the catalog in the meantime.
    const locked = await findEarlierStore(kv, migration);
    if (locked === undefined) return;
    const running = await findRunningNodes(holder, { signal });
    if (running.length > 0) throw stillRunning(running.map(({ name, lease }) => `node ${name} at ${lease.endpoint}`));
    if (locked.record.migration === undefined) await requireFreeSpace(kv, migration);
    await migrateFormat(new LeasedKv(kv, lock), migration).catch(explainFullEtcd);
  } finally {
    await lock.release();
  }
}

/** The share of etcd's quota that must be free for the checksums, and for the history of the rewritten records. */
const neededFreeFraction = 0.1;
const quotaAdvice =
  "raise etcd's quota with --quota-backend-bytes. In a site that runs its own etcd, set `quotaBytes` in each " +
  'site.json, and delete its line `crc32c`';

/** A migration that fills etcd would leave the store to neither release, and only a running store can free space. */
export async function requireFreeSpace(database: WithSpace, { signal }: CallOptions): Promise<void> {
  const usage = await database.space?.({ signal });
  if (usage === undefined || availableBytesIn(usage) >= neededFreeFraction * usage.quotaBytes) return;
  throw new CopysetError('disk.full', 'etcd is too full for the migration of the catalog. Nothing was changed', {
    details: { hint: `free space with the earlier release and defragment etcd, or ${quotaAdvice}` },
  });
}

/** For `catch`. The usual advice for a full etcd needs a store that serves. */
export function explainFullEtcd(cause: unknown): never {
  if (!isCopysetError(cause, 'disk.full') || cause.details.obstacle !== 'etcd.quota') throw cause;
  const details = { hint: quotaAdvice };
  throw new CopysetError('disk.full', `The migration has stopped, because ${cause.message}`, { cause, details });
}

/** A wrong URL must not take another store away from its release. */
export function refuseOtherStore({ id }: StoreEntry, { storeId = id, directory }: SharedMigration): void {
  if (storeId === id) return;
  const problem = `${directory} belongs to store ${storeId}, the catalog to store ${id}`;
  throw new CopysetError('volume.foreign', `${problem}; check the option catalog`);
}

export function stillRunning(processes: readonly string[]): CopysetError {
  return new CopysetError(
    'precondition_failed',
    'The catalog must be migrated, but an earlier release is still using it. Nothing was changed. ' +
      `Stop ${processes.join(', ')}, and then start all nodes with this program`,
  );
}
