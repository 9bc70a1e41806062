/** Opens the catalogs of earlier releases, and has store/migrations bring them into the current format. */
import { rename, rm } from 'node:fs/promises';
import type { CallOptions } from '../../../base/async/abort.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { silentLog } from '../../../base/observe/log.ts';
import { systemRandom } from '../../../base/random.ts';
import { managedCatalog } from '../../../contracts/options/values.ts';
import { firstCheckedLevel } from '../../../contracts/storage/format-level.ts';
import { newId, type ProcessId } from '../../../contracts/storage/ids.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import { isUncheckedError } from '../../kv/checksum.ts';
import { examineJournals } from '../../kv/journal/inspect.ts';
import type { Kv } from '../../kv/kv.ts';
import { type Migration, migrateFormat } from '../../migrations/catalog.ts';
import { showingProgress } from '../../migrations/progress.ts';
import { explainFullEtcd, migrateSharedFormat, type SharedMigration } from '../../migrations/shared-catalog.ts';
import { convertCatalog } from '../../migrations/unchecked/database.ts';
import { findUncheckedSqlite, uncheckedRevisionOf } from '../../migrations/unchecked/sqlite.ts';
import { type DirectoryOptions, readOwnFile } from '../directory/open-directory.ts';
import type { StoreDirectory } from '../directory/store-directory.ts';
import { openUncheckedAt } from './catalog-url.ts';
import { databasePath, removeDatabase } from './database.ts';
import { journalPlace } from './journal-places.ts';
import { type OpenCatalogOptions, openCatalog } from './open-catalog.ts';
import type { Database } from './shared-catalog.ts';

/** Called with the reason while the start is delayed, and with undefined afterwards. */
export type OnWaiting = (reason: string | undefined, cause?: 'locked') => void;

type Starting = {
  readonly own: Pick<DirectoryOptions, 'path' | 'home' | 'clock' | 'log'>;
  readonly onWaiting?: OnWaiting | undefined;
};

function migrationOf({ own: { path, clock, log }, onWaiting }: Starting, { signal }: CallOptions): Migration {
  const onProgress = showingProgress(clock, (text) => onWaiting?.(text, 'locked'));
  return { directory: path, clock, log, onProgress, signal };
}

/**
 * Migrates the catalog of one server, if its directory has the level of the releases without checksums. Today's
 * database is built from the journals in another folder, so that a refusal leaves the earlier release its own.
 */
export async function migrateUncheckedLocal(options: OpenCatalogOptions, starting: Starting): Promise<void> {
  const { directory, folder, check } = options;
  if (directory.formatLevel >= firstCheckedLevel || !directory.initialised) return;
  const beside = `${folder}/new`;
  const migration = migrationOf(starting, options);
  const onRebuild: OpenCatalogOptions['onRebuild'] = ({ doneBytes, totalBytes }) =>
    migration.onProgress?.({
      step: `reading its journals (${Math.floor((100 * doneBytes) / Math.max(1, totalBytes))}%)`,
    });
  await requireCurrentJournals(options);
  await rm(beside, { recursive: true, force: true });
  try {
    const catalog = await openCatalog({ ...options, folder: beside, waitsForJournals: false, onRebuild });
    try {
      await check?.(catalog.kv);
      await migrateFormat(catalog.kv, migration);
    } finally {
      await catalog.close();
    }
    await removeDatabase(folder);
    await rename(databasePath(beside), databasePath(folder));
  } catch (error) {
    throw isCopysetError(error, 'journal.missing', 'journal.damaged') ? unusableJournals(error.message) : error;
  } finally {
    await rm(beside, { recursive: true, force: true });
  }
}

/** The earlier database is about to be deleted, and may be the only place that has the last commits. */
async function requireCurrentJournals({ directory, folder, clock }: OpenCatalogOptions): Promise<void> {
  const [places, inner] = [directory.local.map(journalPlace), { revision: 0, incarnation: '' }];
  const newest = (await examineJournals({ places, storeId: directory.storeId, inner, clock })).remaining?.revision ?? 0;
  if (newest === 0 || newest < uncheckedRevisionOf(databasePath(folder)))
    throw unusableJournals('No journal has the last commits of the catalog');
}

function unusableJournals(problem: string): CopysetError {
  const hint = 'mount all disks, or repair the store with the release that wrote it';
  return new CopysetError('journal.missing', `${problem}. The catalog was not migrated`, { details: { hint } });
}

/** The lock of the data directory keeps a server of the earlier release away. */
export async function migrateLocalCatalog(
  kv: Kv,
  directory: StoreDirectory,
  starting: Starting,
  call: CallOptions,
): Promise<void> {
  await migrateFormat(kv, migrationOf(starting, call));
  await directory.raiseFormatLevel();
  starting.onWaiting?.(undefined);
}

type NodeStart = Starting & {
  readonly url: string;
  readonly openDatabase: (url: string, directory: string) => Promise<Database>;
};

/** Opens the catalog of a node, and migrates it if necessary. After any failure, the call can be repeated. */
export async function openMigratedDatabase(node: NodeStart, process: ProcessId, call: CallOptions): Promise<Database> {
  const { url, own } = node;
  const storeId = (await readOwnFile(own.home, own.log))?.storeId;
  const migration = { ...migrationOf(node, call), process, storeId };
  // An attempt to open the catalog can be shared, and may have begun before the conversion ended.
  const open = (): Promise<Database> =>
    node.openDatabase(url, own.path).catch(async (error: unknown) => {
      if (!isUncheckedError(error)) throw error;
      await using unchecked = await (url === managedCatalog
        ? (await import('../site/site-catalog.ts')).openUncheckedOfNode(own.path)
        : openUncheckedAt(url));
      await convertCatalog(unchecked, migration).catch(explainFullEtcd);
      return await open();
    });
  const database = await open();
  try {
    await migrateSharedFormat(database.kv, migration);
    return database;
  } catch (error) {
    await database.close();
    throw error;
  }
}

/** Converts the database of a development site, whose nodes then migrate its records. */
export async function convertDevCatalog(path: string, directory: string): Promise<void> {
  await using unchecked = findUncheckedSqlite(path);
  if (unchecked === undefined) return;
  const own = { path: directory, home: openOsDisk(directory), clock: systemClock, log: silentLog };
  const process = newId<ProcessId>(systemRandom);
  const migration: SharedMigration = { ...migrationOf({ own }, {}), process, storeId: undefined };
  await convertCatalog(unchecked, migration);
}
