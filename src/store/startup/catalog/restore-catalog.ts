/**
 * Loads a copy of the catalog into an empty database, or into SQLite in a new data directory. As in a migration, the
 * new catalog cannot be used before it is complete, and an interrupted restore is simply repeated.
 *
 * The records stay as they are, with two exceptions. Fencing tokens jump, because the copy has no leases. And the
 * catalog counts as old, because it may lack the last changes; so nothing is deleted until the operator accepts it.
 */

import { join } from 'node:path';
import { systemClock as clock, deadline } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { Jobs } from '../../../base/jobs/jobs.ts';
import { silentLog as log } from '../../../base/observe/log.ts';
import { systemRandom as random } from '../../../base/random.ts';
import { newId, type StoreId } from '../../../contracts/storage/ids.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import { raiseTokens } from '../../catalog/app-locks.ts';
import { type CopyOptions, copyCatalog } from '../../catalog/copy-catalog.ts';
import { missingMark, readNewestMark } from '../../catalog/history.ts';
import { defaultLeaseMs } from '../../catalog/lease.ts';
import { storeCodec, storeKey } from '../../catalog/records/store-entry.ts';
import { allVolumes, type VolumeEntry, volumeCodec } from '../../catalog/records/volume-entry.ts';
import { collectRecords, readRecord } from '../../catalog/stored.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import { bytesOfEntry } from '../../kv/change-codec.ts';
import { type Entry, type Kv, maxPageBytes, type Put } from '../../kv/kv.ts';
import { migrateCopy } from '../../migrations/catalog.ts';
import { makeDirectory } from '../directory/make-directory.ts';
import { joinStore, refuseOtherFormat, unfinishedRestore } from '../directory/open-directory.ts';
import { readStoreFile } from '../directory/store-file.ts';
import { openCatalog } from './open-catalog.ts';
import { type ExclusiveCatalog, openExclusively } from './shared-catalog.ts';

export type CatalogContent = {
  readonly storeId: string;
  /** The time of the copy. */
  readonly atMs: number;
  /** In key order. */
  readonly records: AsyncIterable<Put>;
};

type Load = CatalogContent & Pick<CopyOptions, 'signal' | 'onProgress'>;

export type CatalogRestore = Load & {
  readonly directory: string;
  /** The URL of the database, as in the option `catalog`; undefined for SQLite. */
  readonly catalog: string | undefined;
  /** The path of the volume that has the copy, if that is a disk of this machine. */
  readonly disk?: string | undefined;
};

/** `lostDisks` are the disks that the data directory lacks. `newDisk` is the volume with SQLite's new journal. */
export type RestoredCatalog = { readonly lostDisks: readonly string[]; readonly newDisk?: string };

/** Rejects with `already_exists` if the database or the data directory has a store. */
export async function restoreCatalog(restore: CatalogRestore): Promise<RestoredCatalog> {
  await makeDirectory(restore.directory);
  await refuseOtherFormat(restore.directory);
  const lock = await openOsDisk(restore.directory).lock('lock');
  try {
    return await (restore.catalog === undefined ? intoSqlite(restore) : intoDatabase(restore, restore.catalog));
  } finally {
    await lock.release();
  }
}

async function intoDatabase(restore: CatalogRestore, url: string): Promise<RestoredCatalog> {
  const open = async (flags: { readonly copyOf: string } | { readonly movingTo: string }) => {
    using limit = deadline(clock, 4 * defaultLeaseMs, 'waiting until no server uses the database', restore);
    const endpoint = '`copyset catalog restore`';
    return await openExclusively(
      { url, directory: restore.directory, endpoint, migratesFormat: true, ...flags },
      limit,
    );
  };
  const target = await open({ copyOf: unfinishedRestore });
  const volumes = await loadAndClose(target, restore);
  await (await open({ movingTo: unfinishedRestore })).close();
  return { lostDisks: diskIds(volumes) };
}

async function intoSqlite(restore: CatalogRestore): Promise<RestoredCatalog> {
  const { directory: path } = restore;
  const home = openOsDisk(path);
  const file = await readStoreFile(home);
  if (file !== undefined && file.catalog !== unfinishedRestore)
    throw new CopysetError('already_exists', `${path} has a store already; choose an empty data directory`);
  const directory = await joinStore({ home, path, initialVolumes: 0, clock, random, log }, restore.storeId as StoreId);
  await directory.recordCatalog(unfinishedRestore);
  const source = restore.disk === undefined ? undefined : await directory.identifyVolume(restore.disk);
  if (source !== undefined) await directory.remember({ id: source.id, path: source.path });
  // The journal needs a disk. Its path must differ from those of the lost volumes, which the catalog still lists.
  const newDisk = directory.local[0] ?? (await directory.make(join(path, 'volumes', `restored-${newId(random)}`)));
  const deps = { directory, folder: join(path, 'catalog'), jobs: new Jobs(clock), clock, random, log };
  const catalog = await openCatalog({ ...deps, waitsForJournals: false });
  await directory.markInitialised();
  const volumes = await loadAndClose(catalog, restore);
  // The directory takes the place of the node that had the disk.
  const node = volumes.find(({ id }) => id === source?.id)?.domain.at(-2);
  const isKept = ({ path, domain, state }: VolumeEntry) => state !== 'lost' && (isUrl(path) || domain.at(-2) === node);
  for (const { id, path } of volumes.filter(isKept)) if (id !== source?.id) await directory.remember({ id, path });
  if (node !== undefined) await directory.recordNode(node);
  await directory.recordCatalog(undefined);
  return { lostDisks: diskIds(volumes.filter((entry) => !isKept(entry))), newDisk: newDisk.path };
}

function diskIds(volumes: readonly VolumeEntry[]): string[] {
  return volumes.filter(({ path }) => !isUrl(path)).map(({ id }) => id);
}

async function loadAndClose(catalog: ExclusiveCatalog, restore: CatalogRestore) {
  try {
    return await loadCatalog(catalog.kv, restore);
  } finally {
    await catalog.close();
  }
}

/** Fills a database that no other process uses, raises its fencing tokens and marks it as old. Returns its volumes. */
export async function loadCatalog(kv: Kv, { storeId, atMs, records, onProgress, signal }: Load) {
  const call = { signal };
  const other = (await readRecord(kv, storeCodec, storeKey, call))?.record.id ?? storeId;
  if (other !== storeId)
    throw new CopysetError('already_exists', `the database has the catalog of store ${other}; choose another one`);
  await copyCatalog(asPages(records), kv, { signal, onProgress });
  await migrateCopy(kv, { clock, signal });
  await raiseTokens(kv, { jump: 'oldCatalog', wallMs: clock.wallMs() }, call);
  // A later time would count as evidence that changes are missing, which only a volume can give.
  const reachesMs = (await readNewestMark(kv, call))?.atMs ?? atMs;
  const missing = missingMark({ writer: newId<string>(random), count: 1, atMs: reachesMs });
  await kv.commit({ put: [missing] }, call);
  return await collectRecords(kv, volumeCodec, allVolumes, call);
}

/** `copyCatalog` reads its source once from beginning to end, so each call returns the next page. */
function asPages(records: AsyncIterable<Put>): Pick<Kv, 'range'> {
  const iterator = records[Symbol.asyncIterator]();
  let ahead: IteratorResult<Put> | undefined;
  return {
    range: async ({ limit }) => {
      const entries: Entry[] = [];
      let bytes = 0;
      ahead ??= await iterator.next();
      for (; ahead.done !== true && entries.length < limit && bytes < maxPageBytes; ahead = await iterator.next()) {
        entries.push({ ...ahead.value, revision: 0 });
        bytes += bytesOfEntry(ahead.value);
      }
      return { entries, revision: 0, more: ahead.done !== true };
    },
  };
}
