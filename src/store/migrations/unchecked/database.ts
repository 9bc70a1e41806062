/**
 * Up to format level 6, the databases stored values without checksums, which today's drivers cannot read. This folder
 * converts those layouts, and leaves the records to catalog.ts.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { equalBytes } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { maxNodes } from '../../../contracts/storage/ids.ts';
import { refuseIfUnusable } from '../../catalog/catalog-lock.ts';
import { defaultLeaseMs } from '../../catalog/lease.ts';
import { allLeaseRecords, leaseCodec, lockKeys, nodeOfKey } from '../../catalog/records/lease.ts';
import { storeCodec, storeKey } from '../../catalog/records/store-entry.ts';
import type { Put, Revision } from '../../kv/kv.ts';
import { findEarlierStore, prepareMigration, type Records } from '../catalog.ts';
import {
  refuseOtherStore,
  requireFreeSpace,
  type SharedMigration,
  stillRunning,
  type WithSpace,
} from '../shared-catalog.ts';

export type Conversion = CallOptions & {
  /** The conversion begins only if the database is still at this revision, and rejects with `conflict` otherwise. */
  readonly revision: Revision;
  /** Replaces its record in the first change. */
  readonly mark?: Put | undefined;
  /** Called with the number of records that this process has converted. */
  readonly onProgress?: (records: number) => void;
};

/** `range` returns the revision of the last commit, and rejects with `conflict` once a conversion has begun. */
export type UncheckedDatabase = Records &
  WithSpace &
  AsyncDisposable & {
    /** Whether a conversion was interrupted or is running. `addChecksums` then continues it, whatever the revision. */
    readonly hasBegun: boolean;
    /** Converts the layout, and empties the change log. After any failure, open the database again. */
    addChecksums(conversion: Conversion): Promise<void>;
  };

export function changedMeanwhile(): CopysetError {
  return new CopysetError('conflict', 'another process has changed the catalog');
}

/** Does steps 1 and 2 of the migration together with the conversion, so that a refusal changes nothing. */
export async function convertCatalog(database: UncheckedDatabase, migration: SharedMigration): Promise<void> {
  const { signal } = migration;
  const store = database.hasBegun ? undefined : await findEarlierStore(database, migration);
  if (store !== undefined) refuseOtherStore(store.record, migration);
  const revision = database.hasBegun ? 0 : await refuseRunningProcesses(database, migration);
  if (!database.hasBegun) await requireFreeSpace(database, migration);
  const begun = store && (await prepareMigration(database, store.record, migration));
  const mark = begun && { key: storeKey, value: storeCodec.encode(begun) };
  const total = begun?.migration && { total: begun.migration.total };
  const onProgress = (done: number) => migration.onProgress?.({ step: 'adding checksums', done, ...total });
  await database.addChecksums({ revision, mark, onProgress, signal });
}

/** Returns the revision at which nothing was running. A process that was only paused then finds its lease changed. */
async function refuseRunningProcesses(database: Records, { clock, signal }: SharedMigration): Promise<Revision> {
  const before = await readHolders(database, { signal });
  if (before.holders.length === 0) return before.revision;
  await clock.sleep(defaultLeaseMs, { signal });
  const { holders, revision } = await readHolders(database, { signal });
  if (revision !== before.revision && holders.length > 0) throw stillRunning(holders);
  return revision;
}

async function readHolders(database: Records, call: CallOptions): Promise<{ holders: string[]; revision: Revision }> {
  // The lock, its heartbeat and the leases of the nodes come first.
  const { entries, revision } = await database.range({ ...allLeaseRecords, limit: 2 + maxNodes }, call);
  const holders = entries.flatMap(({ key, value }) => {
    const node = nodeOfKey(key, 'nodeLease');
    if (node === undefined && !equalBytes(key, lockKeys.lease)) return [];
    const lease = leaseCodec.decode(value);
    refuseIfUnusable(lease);
    return lease.isReleased === true
      ? []
      : `${node === undefined ? 'the server' : `node ${node}`} at ${lease.endpoint}`;
  });
  return { holders, revision };
}

/** The sites of those releases write to their arbiter more often than this. */
const arbiterSilenceMs = 10_000;

/** Rejects with `precondition_failed` while a site of the earlier release uses the arbiter. */
export async function convertArbiter(database: UncheckedDatabase, clock: Clock, call: CallOptions): Promise<void> {
  const readRevision = async () => (await database.range({ from: storeKey, limit: 1 }, call)).revision;
  const revision = database.hasBegun ? 0 : await readRevision();
  if (!database.hasBegun) {
    await clock.sleep(arbiterSilenceMs, call);
    if ((await readRevision()) !== revision)
      throw new CopysetError('precondition_failed', 'a site of an earlier release uses the arbiter; upgrade that site');
  }
  await database.addChecksums({ ...call, revision });
}
