/**
 * Verifies, rebuilds, moves or restores a catalog without a running store. Root first becomes the owner of the data
 * directory, so that the server can open the files afterwards. The drivers of other databases are loaded on demand.
 */

import { existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { CopysetError } from '../../base/errors.ts';
import type { JobProgress } from '../../base/jobs/job-progress.ts';
import { keyOfDirectory } from '../../contracts/admin/root-key-file.ts';
import { managedCatalog } from '../../contracts/options/values.ts';
import { isUrl } from '../../contracts/storage/volume-location.ts';
import type { AccessKey } from '../access/credentials.ts';
import type { Put } from '../kv/kv.ts';
import { refuseRunningNodes } from '../managed-etcd/recovery/running-nodes.ts';
import type { MigrationTargets } from '../startup/catalog/migrate.ts';
import { compareCatalogs, migrateCatalog, offlineCatalog } from '../startup/catalog/offline-catalog.ts';
import type { CatalogContent, RestoredCatalog } from '../startup/catalog/restore-catalog.ts';
import { restoreCatalog } from '../startup/catalog/restore-catalog.ts';
import { becomeFileOwner } from '../startup/directory/file-owner.ts';
import { makeDirectory } from '../startup/directory/make-directory.ts';
import { keyOfVolumes, writeKeyInto } from '../startup/directory/root-key.ts';

type Progress = AsyncIterable<JobProgress>;

/**
 * `configured` is the option `catalog`. A database that the operator has `named` is compared with SQLite, if that
 * exists.
 */
export async function verifyStoppedCatalog(
  directory: string,
  { named, configured }: Readonly<Record<'named' | 'configured', string | undefined>>,
): Promise<Progress> {
  await becomeFileOwner(directory);
  if (named !== undefined && existsSync(join(directory, 'catalog'))) return compareCatalogs(directory, named);
  const { findSharedCatalog, verifyShared } = await import('./verify-shared.ts');
  const url = named ?? (await findSharedCatalog(directory, configured));
  return url === undefined ? offlineCatalog(directory).verifyCatalog({}) : verifyShared(directory, url);
}

/** Rebuilds the database from the journals. */
export async function rebuildStoppedCatalog(directory: string): Promise<Progress> {
  await becomeFileOwner(directory);
  return offlineCatalog(directory).rebuildCatalog({});
}

/** A site that runs its own etcd must keep running during the move, and its files stay as they are. */
export async function moveCatalog(directory: string, targets: MigrationTargets): Promise<Progress> {
  if (targets.from === managedCatalog) {
    const { moveManagedCatalog } = await import('../managed-etcd/move-catalog.ts');
    return moveManagedCatalog(directory, targets.to);
  }
  await becomeFileOwner(directory);
  return migrateCatalog(directory, targets);
}

type CopyPlace = { readonly url: string; readonly rootSecret: string; readonly workDir: string };
type Origin = { readonly storeId: string; readonly atMs: number; readonly skipped: number };
type Copy = CatalogContent & Origin & { recordsOf(kind: 'site'): AsyncIterable<Put> };

type Restore = {
  readonly directory: string;
  /** The URL of the new catalog. Undefined means SQLite. */
  readonly catalog: string | undefined;
  /** By default, the key in the data directory, or else the one that the disks can rebuild. */
  readonly rootKey: AccessKey | undefined;
  /** The URL or absolute path of a volume that keeps a copy, and the paths of other volumes of this machine. */
  readonly named: string;
  readonly others: readonly string[];
  readonly onProgress: (records: number) => void;
  /** The next two read the copies, whose format belongs to the backups. */
  readonly findNewestDisk: (place: CopyPlace) => Promise<string | undefined>;
  readonly withNewestCopy: <T>(place: CopyPlace, use: (copy: Copy) => Promise<T>) => Promise<T>;
};

/** `disk` is where the newest copy was, unless that is in a storage engine. */
export type RestoredCopy = RestoredCatalog & Origin & { readonly disk: string | undefined };

/** Loads the copy that a volume keeps into a new catalog. Rejects while nodes of the old site are running. */
export async function restoreFromVolume(restore: Restore): Promise<RestoredCopy> {
  const { directory, catalog, named, others, onProgress } = restore;
  const known = restore.rootKey ?? (await keyOfDirectory(directory));
  const key = known ?? (await keyOfVolumes(isUrl(named) ? others : [named, ...others]));
  if (key === undefined) {
    const hint =
      'name a second volume of this machine, set root-access-key-id and root-secret-key-file, or put ' +
      `root-key.json back into ${directory}`;
    throw new CopysetError('request.invalid', "The store's root key is needed", { details: { hint } });
  }
  await makeDirectory(directory);
  await becomeFileOwner(directory);
  await using stack = new AsyncDisposableStack();
  const workDir = await mkdtemp(join(directory, 'restore-'));
  stack.defer(() => rm(workDir, { recursive: true }));
  const place = { url: named, rootSecret: key.secretAccessKey, workDir };
  const disk = isUrl(named) ? undefined : await restore.findNewestDisk(place);
  return await restore.withNewestCopy({ ...place, url: disk ?? named }, async (copy) => {
    await refuseRunningNodes(copy.recordsOf('site'));
    const loaded = await restoreCatalog({ ...copy, directory, catalog, disk, onProgress });
    if (known === undefined) await writeKeyInto(directory, key);
    return { storeId: copy.storeId, atMs: copy.atMs, skipped: copy.skipped, disk, ...loaded };
  });
}
