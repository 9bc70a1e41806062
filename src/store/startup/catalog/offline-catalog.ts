/** Verifies or rebuilds the catalog while no server is running. */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { CallOptions } from '../../../base/async/abort.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { type JobControl, Jobs } from '../../../base/jobs/jobs.ts';
import { silentLog } from '../../../base/observe/log.ts';
import { systemRandom } from '../../../base/random.ts';
import type { CatalogService, VerifyScope } from '../../../contracts/admin/catalog-service.ts';
import type { JobKind, JobProgress } from '../../../contracts/admin/contract.ts';
import { requireFormatLevel } from '../../../contracts/storage/format-level.ts';
import { type StoreEntry, storeCodec, storeKey } from '../../catalog/records/store-entry.ts';
import { readRecord } from '../../catalog/stored.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import { hasCompleteHistory, verifyPlaces } from '../../kv/journal/inspect.ts';
import { readStoreDirectory, refuseOtherFormat } from '../directory/open-directory.ts';
import type { StoreDirectory } from '../directory/store-directory.ts';
import { databasePath, removeDatabase } from './database.ts';
import { journalPlace } from './journal-places.ts';
import { compareWith, type MigrationTargets, migrate } from './migrate.ts';
import { type OpenCatalog, openCatalog, verifyCatalog } from './open-catalog.ts';

/** Returns the catalog operations for a stopped store. Each operation locks the data directory while it runs. */
export function offlineCatalog(directory: string): CatalogService {
  return {
    verifyCatalog: (scope, call) => {
      const work: Work = (store, folder, job) => verifyOffline(store, folder, scope, job);
      return run(directory, { kind: 'catalog-verify', unit: 'revisions' }, work, call);
    },
    rebuildCatalog: (_, call) => run(directory, { kind: 'catalog-rebuild', unit: 'bytes' }, rebuildOffline, call),
  };
}

/** Moves the catalog of a stopped store to another database. See migrate.ts. */
export function migrateCatalog(
  directory: string,
  targets: MigrationTargets,
  call: CallOptions = {},
): AsyncGenerator<JobProgress> {
  const work: Work = (store, folder, job) => migrate({ store, folder, directory, ...targets }, job);
  return run(directory, { kind: 'catalog-migrate', unit: 'records' }, work, call);
}

/** Compares the SQLite catalog of a stopped store with the one at `url`, after a migration from one to the other. */
export function compareCatalogs(directory: string, url: string, call: CallOptions = {}): AsyncGenerator<JobProgress> {
  const work: Work = (store, folder, job) => compareWith(url, { store, folder, directory }, job);
  return run(directory, { kind: 'catalog-verify', unit: 'records' }, work, call);
}

/** Reads the record of a stopped store from its SQLite catalog. Resolves with undefined if that cannot be opened. */
export async function readOfflineStore(directory: string): Promise<StoreEntry | undefined> {
  let entry: StoreEntry | undefined;
  const work: Work = async (store, folder) => {
    const deps = { jobs: new Jobs(systemClock), clock: systemClock, random: systemRandom, log: silentLog };
    const catalog = await openCatalog({ ...deps, directory: store, folder, waitsForJournals: false });
    entry = (await readRecord(catalog.kv, storeCodec, storeKey).finally(() => catalog.close()))?.record;
  };
  await Array.fromAsync(run(directory, { kind: 'catalog-verify', unit: 'records' }, work));
  return entry;
}

type Work = (store: StoreDirectory, folder: string, job: JobControl) => Promise<void>;
type Request = { readonly kind: JobKind; readonly unit: JobProgress['unit'] };

async function* run(
  directory: string,
  request: Request,
  work: Work,
  call: { readonly signal?: AbortSignal | undefined } = {},
): AsyncGenerator<JobProgress> {
  await expectStore(directory);
  await refuseOtherFormat(directory);
  const home = openOsDisk(directory);
  const lock = await home.lock('lock');
  try {
    const store = await readStoreDirectory({
      home,
      path: directory,
      clock: systemClock,
      random: systemRandom,
      log: silentLog,
    });
    requireFormatLevel(store.formatLevel, `The store in ${directory}`);
    const jobs = new Jobs(systemClock);
    yield* jobs.follow(
      jobs.start(request, (job) => work(store, join(directory, 'catalog'), job)),
      call,
    );
  } finally {
    await lock.release();
  }
}

async function expectStore(directory: string): Promise<void> {
  const names = await readdir(directory).catch((): string[] => []);
  if (!['store.json', 'volumes'].some((name) => names.includes(name)))
    throw new CopysetError('not_found', `${directory} does not contain a store`);
}

async function verifyOffline(
  store: StoreDirectory,
  folder: string,
  scope: VerifyScope,
  job: JobControl,
): Promise<void> {
  const verifyJournals = (options: CallOptions) => verifyPlaces(store.local.map(journalPlace), store.storeId, options);
  await verifyCatalog({ databasePath: databasePath(folder), verifyJournals }, scope, job);
}

export function canRebuild(store: StoreDirectory, call?: CallOptions): Promise<boolean> {
  return hasCompleteHistory(store.local.map(journalPlace), store.storeId, call);
}

/**
 * Rebuilds the database from the journals. The old database is deleted only after the journals were read successfully.
 */
async function rebuildOffline(store: StoreDirectory, folder: string, job: JobControl): Promise<void> {
  if (!(await canRebuild(store, job))) {
    throw new CopysetError(
      'journal.missing',
      'all journals are missing, empty or damaged, so nothing was changed; run `copyset catalog recover`',
    );
  }
  const open = (target: string): Promise<OpenCatalog> =>
    openCatalog({
      directory: store,
      folder: target,
      jobs: new Jobs(systemClock),
      clock: systemClock,
      random: systemRandom,
      log: silentLog,
      waitsForJournals: false,
      onRebuild: progressTo(job),
    });
  await (await open(folder)).close();
  await removeDatabase(folder);
  const catalog = await open(folder);
  job.find({ where: databasePath(folder), problem: `rebuilt up to revision ${(await catalog.kv.status()).revision}` });
  await catalog.close();
}

function progressTo(job: JobControl): (progress: { readonly doneBytes: number; readonly totalBytes: number }) => void {
  let shown = 0;
  return ({ doneBytes, totalBytes }) => {
    job.advance(doneBytes - shown);
    job.expect(totalBytes - doneBytes);
    shown = doneBytes;
  };
}
