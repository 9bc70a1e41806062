/**
 * Moves the catalog of a stopped store between SQLite and a shared database (PostgreSQL or etcd). The old catalog keeps
 * its records, but can no longer be used. Moving back copies everything that has changed in the meantime.
 *
 * At most one of the two catalogs may be usable at any moment, and an interrupted move must be repeatable. A shared
 * database is disabled by a flag that says where the catalog has moved. SQLite is disabled by store.json. The steps
 * are:
 *
 * 1. If the target is a shared database, it is flagged as moved to the source. Then the records are copied.
 * 2. If the source is a shared database, it is flagged as moved to the target.
 * 3. store.json in the data directory is changed to name the target. This enables a target in SQLite, and disables a
 *    source in SQLite.
 * 4. The flag is removed from the target.
 */

import { hostname } from 'node:os';
import type { CallOptions } from '../../../base/async/abort.ts';
import { deadline, systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { type JobControl, Jobs } from '../../../base/jobs/jobs.ts';
import { silentLog } from '../../../base/observe/log.ts';
import { systemRandom } from '../../../base/random.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import { copyCatalog } from '../../catalog/copy-catalog.ts';
import { defaultLeaseMs } from '../../catalog/lease.ts';
import { storeCodec, storeKey } from '../../catalog/records/store-entry.ts';
import { allVolumes, volumeCodec } from '../../catalog/records/volume-entry.ts';
import { beginReads, collectRecords, readRecord } from '../../catalog/stored.ts';
import type { Kv } from '../../kv/kv.ts';
import { withRetriedReads } from '../../kv/retried-reads.ts';
import type { StoreDirectory } from '../directory/store-directory.ts';
import { withoutSecrets } from './catalog-url.ts';
import { databaseExists } from './database.ts';
import { openCatalog } from './open-catalog.ts';
import { type ExclusiveCatalog, type ExclusiveOptions, openDatabase, openExclusively } from './shared-catalog.ts';

/**
 * The source and the target of a migration. Each is a URL as in the option `catalog`, or undefined for SQLite in the
 * data directory.
 */
export type MigrationTargets = { readonly from: string | undefined; readonly to: string | undefined };

export type Migration = MigrationTargets & {
  readonly store: StoreDirectory;
  readonly directory: string;
  /** The folder of the SQLite database. */
  readonly folder: string;
};

export async function migrate(migration: Migration, job: JobControl): Promise<void> {
  const { store, from, to } = migration;
  const [current, next] = [from, to].map((url) => (url === undefined ? undefined : withoutSecrets(url)));
  // If store.json already names the target, an earlier attempt was interrupted after step 3.
  const isRecorded = store.catalog === next && next !== undefined;
  if (store.catalog !== current && !isRecorded) {
    const place = store.catalog ?? 'SQLite in the data directory';
    throw new CopysetError('request.invalid', `the catalog is at ${place}: set --catalog`);
  }
  if (current === next) throw new CopysetError('request.invalid', `the catalog is in ${nameOf(to, migration)} already`);
  if (!isRecorded) {
    await copyAll(migration, job);
    await store.recordCatalog(next);
  }
  if (to === undefined) return;
  const copy = await open(to, { ...migration, flags: { movingTo: nameOf(from, migration) } }, job);
  await copy.close();
}

/**
 * Returns the name of a catalog for flags and messages. The name of a SQLite catalog includes its directory and host,
 * because two servers may both have a SQLite catalog of the same store.
 */
function nameOf(url: string | undefined, { directory }: Pick<Migration, 'directory'>): string {
  return url === undefined ? `SQLite in ${directory} on ${hostname()}` : withoutSecrets(url);
}

async function copyAll(migration: Migration, job: JobControl): Promise<void> {
  const { store, from, to, folder } = migration;
  const [fromName, toName] = [nameOf(from, migration), nameOf(to, migration)];
  const source = await open(from, { ...migration, flags: { movingTo: toName } }, job);
  let movedTo: string | undefined;
  try {
    if (to === undefined) {
      await findVolumes(source.kv, store);
      if (!(await databaseExists(folder))) await store.expectNewJournals();
    }
    const target = await open(to, { ...migration, flags: { copyOf: fromName } }, job);
    try {
      await refuseOtherStore(store, target.kv, toName);
      await copyUntilEqual(source.kv, target.kv, job);
    } finally {
      await target.close();
    }
    await store.markInitialised();
    movedTo = toName;
  } finally {
    await source.close(movedTo);
  }
}

/**
 * Adds the local volumes to store.json, because SQLite needs them for its journals. A server that joined the store
 * through a shared catalog has not recorded them yet.
 */
async function findVolumes(kv: Kv, store: StoreDirectory): Promise<void> {
  for (const { id, path, state } of await collectRecords(kv, volumeCodec, allVolumes)) {
    if (isUrl(path) || state === 'lost' || store.known.some((known) => known.id === id)) continue;
    const found = await store.identifyVolume(path).catch(() => undefined);
    if (found?.id === id) await store.remember({ id, path });
  }
}

/** Rejects with `already_exists` if the database called `name` has the catalog of another store. */
export async function refuseOtherStore(
  { storeId }: { readonly storeId: string | undefined },
  kv: Kv,
  name: string,
): Promise<void> {
  const other = (await readRecord(kv, storeCodec, storeKey))?.record.id;
  if (other === undefined || other === storeId) return;
  throw new CopysetError(
    'already_exists',
    `${name} has the catalog of another store, ${other}; choose another database`,
  );
}

/** Compares the catalog in the data directory with the catalog at `url`. They are equal right after a migration. */
export async function compareWith(url: string, store: Omit<Migration, 'from' | 'to'>, job: JobControl): Promise<void> {
  if (!(await databaseExists(store.folder))) {
    throw new CopysetError('not_found', 'the data directory has no catalog to compare with');
  }
  const local = await openLocal(store);
  try {
    const shared = await openDatabase(url, store.directory);
    try {
      const options = { signal: job.signal, onProgress: (entries: number) => job.advance(entries), onlyCompares: true };
      const differences = await copyCatalog(local.kv, shared.kv, options);
      if (differences === 0) return;
      throw new CopysetError('conflict', `${differences} records differ between SQLite and ${withoutSecrets(url)}`);
    } finally {
      await shared.close();
    }
  } finally {
    await local.close();
  }
}

/** Copies in rounds until a round finds no differences, which proves that the two catalogs are equal. */
export async function copyUntilEqual(from: Kv, to: Kv, job: JobControl): Promise<void> {
  const options = { signal: job.signal, clock: systemClock, onProgress: (entries: number) => job.advance(entries) };
  const confirmSource = await beginReads(from, job);
  // A failover of the target may lose records that the last round has already compared.
  const { requireSameIncarnation } = withRetriedReads(to, systemClock);
  await requireSameIncarnation(job);
  for (let rounds = 0; (await copyCatalog(from, to, options)) > 0; rounds++) {
    if (rounds === 3) throw new CopysetError('conflict', 'the catalog changes while it is copied: stop all servers');
  }
  await confirmSource();
  await requireSameIncarnation(job);
}

function openLocal({ store, folder }: Pick<Migration, 'store' | 'folder'>): Promise<ExclusiveCatalog> {
  return openCatalog({
    directory: store,
    folder,
    jobs: new Jobs(systemClock),
    clock: systemClock,
    random: systemRandom,
    log: silentLog,
    waitsForJournals: false,
  });
}

type OpenOptions = Omit<Migration, 'from' | 'to'> & {
  readonly flags: Pick<ExclusiveOptions, 'copyOf' | 'movingTo'>;
};

async function open(url: string | undefined, opening: OpenOptions, call: CallOptions): Promise<ExclusiveCatalog> {
  if (url === undefined) return openLocal(opening);
  using limit = deadline(systemClock, 4 * defaultLeaseMs, `waiting until no server uses ${withoutSecrets(url)}`, call);
  const { directory, flags } = opening;
  return await openExclusively({ url, directory, endpoint: '`copyset catalog migrate`', ...flags }, limit);
}
