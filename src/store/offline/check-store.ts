/** Examines the disks, files and services that a store is configured with. It works whether or not the store runs. */

import { existsSync } from 'node:fs';
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { StoreStatus } from '../../contracts/admin/contract.ts';
import type { Diagnosis } from '../../contracts/admin/diagnosis.ts';
import { pathsOf } from '../../contracts/options/initial-volumes.ts';
import { managedCatalog } from '../../contracts/options/values.ts';
import type { ServerMemory } from '../../contracts/storage/memory-needs.ts';
import { etcdMemoryPerFileByte, indexBytesPerBlock } from '../../contracts/storage/memory-needs.ts';
import { isUrl } from '../../contracts/storage/volume-location.ts';
import { storeCodec, storeKey } from '../catalog/records/store-entry.ts';
import { readRecord } from '../catalog/stored.ts';
import { lockFile } from '../disk/os/lock.ts';
import { openOsDisk } from '../disk/os/os-disk.ts';
import type { Kv } from '../kv/kv.ts';
import type { StoreOptions } from '../runtime/open-store.ts';
import { openCatalogAt, withoutSecrets } from '../startup/catalog/catalog-url.ts';
import { readStoreFile } from '../startup/directory/store-file.ts';
import { findSiteFile } from '../startup/site/site-file.ts';
import { identify } from '../startup/volumes/volumes.ts';
import { parseSegmentFileName, segmentsPath } from '../volume/file/paths.ts';
import { recordBytes } from '../volume/segment/format.ts';
import { checkCache } from './checks/cache.ts';
import { checkArbiter, checkCatalog } from './checks/catalog.ts';
import { checkDisks } from './checks/disks.ts';
import { checkManagedEtcd } from './checks/managed-etcd.ts';

type CheckedOptions = Pick<StoreOptions, 'directory' | 'volumes' | 'catalog' | 'cache'> & {
  readonly arbiter?: string | undefined;
};

type Checks = Readonly<Record<'disks' | 'catalog' | 'arbiter' | 'cache', () => Promise<readonly Diagnosis[]>>>;

/** `status` is undefined if no server is running. The check of the disks writes and deletes a small file on each. */
export function checksOfStore(options: CheckedOptions, status: StoreStatus | undefined): Checks {
  const isManaged = options.catalog === managedCatalog;
  return {
    disks: () => checkDisks(options),
    catalog: () => (isManaged ? checkManagedEtcd(options.directory) : checkCatalog(options, status)),
    arbiter: () => checkArbiter(options),
    cache: () => checkCache(options, status),
  };
}

/**
 * Whether a server has locked the data directory. An answer on the metrics port does not prove this, because it may
 * come from the server of another store.
 */
export async function isLocked(directory: string): Promise<boolean> {
  const path = join(directory, 'lock');
  if (!existsSync(path)) return false;
  try {
    await lockFile(path).release();
    return false;
  } catch {
    // The file is locked, or this user may not open it.
    return true;
  }
}

/** `caveat` is a sentence that says what the estimate leaves out, or is empty. */
type MemoryEstimate = Pick<ServerMemory, 'indexBytes' | 'etcdBytes'> & { readonly caveat: string };

/** Files also hold garbage, so this can be too high. Other checks report the files that cannot be read. */
export async function estimateMemory({
  directory,
  catalog,
}: Pick<StoreOptions, 'directory' | 'catalog'>): Promise<MemoryEstimate> {
  const store = await readStoreFile(openOsDisk(directory)).catch(() => undefined);
  let sidecarBytes = 0;
  for (const { path } of store?.volumes ?? []) {
    const folder = join(path, segmentsPath);
    for (const name of isUrl(path) ? [] : await readdir(folder).catch(() => []))
      if (parseSegmentFileName(name)?.kind === 'sidecar') sidecarBytes += await sizeOf(join(folder, name));
  }
  const site = catalog === managedCatalog ? await findSiteFile(directory).catch(() => undefined) : undefined;
  const fileBytes = site?.member ? await sizeOf(join(directory, site.member.folder, 'member/snap/db')) : 0;
  // In a site, any node may have to open a volume that only the catalog names.
  const mayUseEngines = catalog !== undefined || store?.volumes.some(({ path }) => isUrl(path));
  return {
    caveat: mayUseEngines ? ' Volumes in S3 or HDFS are counted only while the server is running.' : '',
    indexBytes: (sidecarBytes / recordBytes) * indexBytesPerBlock,
    etcdBytes: fileBytes * etcdMemoryPerFileByte,
  };
}

async function sizeOf(path: string): Promise<number> {
  return (await stat(path).catch(() => undefined))?.size ?? 0;
}

/**
 * Call this before a backup of the store `original` is restored. A server would take over the volumes of another
 * store, or join its site as a node.
 */
export async function refuseOtherStores(
  { directory, volumes, catalog }: Pick<StoreOptions, 'directory' | 'volumes' | 'catalog'>,
  original: string,
  hasData: (kv: Kv, call: CallOptions) => Promise<boolean>,
): Promise<void> {
  const refuse = (what: string, storeId: string, option: string) => {
    const whom = storeId === original ? 'the store that the backup was taken of' : `store ${storeId}`;
    return new CopysetError('precondition_failed', `${what} belongs to ${whom}. Choose a new one with ${option}`);
  };
  const own = (await readStoreFile(openOsDisk(directory)))?.storeId;
  if (own === original) throw refuse(directory, own, '--dir');
  for (const path of typeof volumes === 'number' ? [join(directory, 'volumes', 'v1')] : pathsOf(volumes)) {
    const storeId = (await identify(path))?.storeId;
    if (storeId !== undefined && storeId !== own) throw refuse(`The volume ${path}`, storeId, '--volumes');
  }
  if (catalog === undefined) return;
  const kv = await openCatalogAt(catalog);
  try {
    const storeId = (await readRecord(kv, storeCodec, storeKey))?.record.id;
    // An earlier attempt may have ended after it created the store in the catalog, but before it recorded that here.
    if (storeId !== undefined && storeId !== own && (storeId === original || (await hasData(kv, {}))))
      throw refuse(`The catalog at ${withoutSecrets(catalog)}`, storeId, '--catalog');
  } finally {
    await kv.close();
  }
}
