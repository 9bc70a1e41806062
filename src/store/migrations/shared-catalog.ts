/** Migrates a catalog that several nodes share. One of them does the work, and the others wait for its lock. */
import { CopysetError } from '../../base/errors.ts';
import type { ProcessId, StoreId } from '../../base/ids.ts';
import { lockCatalog } from '../catalog/catalog-lock.ts';
import { defaultLeaseMs } from '../catalog/lease.ts';
import { LeasedKv } from '../catalog/leased-kv.ts';
import { findRunningNodes } from '../catalog/nodes.ts';
import type { StoreEntry } from '../catalog/records/store-entry.ts';
import type { Kv } from '../kv/kv.ts';
import { findEarlierStore, type Migration, migrateFormat } from './catalog.ts';

export type SharedMigration = Migration & {
  readonly process: ProcessId;
  /** The store to which the data directory belongs, if it has one. */
  readonly storeId: StoreId | undefined;
};

/** Rejects with `precondition_failed` while nodes of the earlier release are running. */
export async function migrateSharedFormat(kv: Kv, migration: SharedMigration): Promise<void> {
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
    if ((await findEarlierStore(kv, migration)) === undefined) return;
    const running = await findRunningNodes(holder, { signal });
    if (running.length > 0) throw stillRunning(running.map(({ name, lease }) => `node ${name} at ${lease.endpoint}`));
    await migrateFormat(new LeasedKv(kv, lock), migration);
  } finally {
    await lock.release();
  }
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
