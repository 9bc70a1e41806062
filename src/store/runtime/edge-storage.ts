/** Opens what an edge has of a store: a directory, a catalog in SQLite and the object context, but no volumes. */

import { steadyClock, systemClock } from '../../base/clock.ts';
import type { CopysetError } from '../../base/errors.ts';
import { isCopysetError } from '../../base/errors.ts';
import { BlockMemory } from '../../base/memory/block-memory.ts';
import type { Log } from '../../base/observe/log.ts';
import type { Metrics } from '../../base/observe/metrics/metrics.ts';
import { systemRandom } from '../../base/random.ts';
import { MiB } from '../../base/units.ts';
import { MemoryCache } from '../cache/memory-cache.ts';
import { Stamps } from '../catalog/stamps.ts';
import type { Disk } from '../disk/disk.ts';
import { openOsDisk } from '../disk/os/os-disk.ts';
import type { KvLimits } from '../kv/kv.ts';
import { migrateEdge } from '../migrations/edge.ts';
import type { ObjectContext } from '../object/context.ts';
import { databasePath, openVerified, removeDatabase } from '../startup/catalog/database.ts';
import { makeDirectory } from '../startup/directory/make-directory.ts';
import { assembleStorage } from '../startup/storage.ts';
import { lentCounter } from './metered.ts';

/** Creates the directory if it is missing, and keeps other processes out until `stack` is closed. */
export async function lockEdgeDirectory(stack: AsyncDisposableStack, directory: string): Promise<Disk> {
  await makeDirectory(directory);
  const home = openOsDisk(directory);
  stack.adopt(await home.lock('lock'), (lock) => lock.release());
  return home;
}

/** Brings the files of an earlier release into the current format. */
export function migrateEdgeDirectory(home: Disk, limits: KvLimits): Promise<void> {
  return migrateEdge(home, (path) => openView(path, limits));
}

type EdgeStorageOptions = {
  readonly directory: string;
  readonly limits: KvLimits;
  /** The memory for bodies, and for the cache of small blocks. */
  readonly bodyBytes: number;
  readonly tierBytes: number;
  readonly verifiedForMs: number;
  readonly log: Log;
  readonly metrics: Metrics;
};

/** A damaged catalog is replaced, because a scan fills it again. `failed` resolves if damage is found later. */
export async function openEdgeStorage(
  stack: AsyncDisposableStack,
  { directory, limits, bodyBytes, tierBytes, verifiedForMs, log, metrics }: EdgeStorageOptions,
): Promise<{ readonly context: ObjectContext; readonly failed: Promise<CopysetError> }> {
  const open = () => openView(databasePath(directory), limits);
  const kv = await open().catch(async (error: unknown) => {
    if (!isCopysetError(error, 'catalog.damaged')) throw error;
    log.warn('The list of objects is damaged. The edge will scan its buckets again.', { error });
    await removeDatabase(directory);
    return open();
  });
  stack.defer(async () => {
    await kv.close();
    if (kv.hasFailed) await removeDatabase(directory);
  });
  const { context } = assembleStorage({
    kv,
    clock: steadyClock(systemClock),
    stamps: new Stamps(systemClock),
    random: systemRandom,
    cache: new MemoryCache({ capacityBytes: tierBytes, metrics }),
    memoryBytes: bodyBytes,
    blockMemory: new BlockMemory({ budgetBytes: bodyBytes }),
    countLent: lentCounter(metrics),
    // An edge has no volumes and writes no objects, so the remaining options have no effect.
    verifiedForMs,
    onBadCopy: () => undefined,
    onFailure: () => undefined,
    bucketDefaults: { copies: 1, writeQuorum: 1, blockBytes: MiB, md5Etags: true },
  });
  return { context, failed: kv.failed };
}

function openView(path: string, limits: KvLimits) {
  return openVerified({ path, random: systemRandom, limits });
}
