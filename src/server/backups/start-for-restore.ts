/**
 * Starts the server into which a whole store is restored. The original may be running on the same machine, and the
 * operator may have copied its configuration. So this server listens on free ports of the loopback interface, has no
 * cache tiers and no schedule, and does not start at all if a volume or the catalog belongs to another store.
 */

import { join } from 'node:path';
import { utf8 } from '../../base/bytes.ts';
import { pathsOf } from '../../base/config/initial-volumes.ts';
import { type Defaults, resolveOptions } from '../../base/config/resolve.ts';
import { serverOptionNames } from '../../base/config/server-values.ts';
import { CopysetError } from '../../base/errors.ts';
import type { SnapshotChoice } from '../../contracts/admin/backup-service.ts';
import { type Location, readRepository } from '../../features/backup/service/repositories.ts';
import { hasData } from '../../features/backup/service/restore-store.ts';
import { chooseSnapshot } from '../../features/backup/service/snapshots.ts';
import type { AccessKey } from '../../store/access/credentials.ts';
import { storeCodec, storeKey } from '../../store/catalog/records/store-entry.ts';
import { readRecord } from '../../store/catalog/stored.ts';
import { openOsDisk } from '../../store/disk/os/os-disk.ts';
import { replaceFile } from '../../store/disk/whole-file.ts';
import { openCatalogAt, withoutSecrets } from '../../store/startup/catalog/catalog-url.ts';
import { refuseOtherFileOwner } from '../../store/startup/directory/file-owner.ts';
import { makeDirectory } from '../../store/startup/directory/make-directory.ts';
import { readStoreFile } from '../../store/startup/directory/store-file.ts';
import { identify } from '../../store/startup/volumes/volumes.ts';
import type { RunningServer, ServerOptions } from '../running-server.ts';
import { serverOptions } from '../server-options.ts';
import { startServer } from '../start.ts';

/** `keyFlags` are the flags with which later starts find the restored root key, if they need any. */
type Started = { readonly server: RunningServer; readonly keyFlags: readonly string[] };

/** No volume is given up during a restore. */
const forRestore: Defaults = { listen: { host: '127.0.0.1', port: 0 }, threads: 0, lostAfterMs: 600_000 };

/** Nothing is created if the URL, the key or the choice of the snapshot is wrong. */
export async function startForRestore(request: Location & SnapshotChoice, values: Defaults): Promise<Started> {
  const { snapshot } = await readRepository(request, (repository) => chooseSnapshot(repository, request, {}));
  const defaults = { ...values, ...forRestore };
  const options = await serverOptions(resolveOptions(serverOptionNames, {}, {}, { defaults }));
  await refuseOtherFileOwner(options.directory);
  await refuseOtherStores(options, snapshot.storeId);
  const { account } = snapshot;
  if (options.rootKey !== undefined || options.catalog === undefined || account === undefined)
    return { server: await startServer(options), keyFlags: [] };
  const rootKey = { accessKeyId: account.rootKeyId, secretAccessKey: account.rootSecret };
  const keyFlags = await saveForNodes(options.directory, rootKey);
  return { server: await startServer({ ...options, rootKey }), keyFlags };
}

/** The nodes of a site read the root key only from their configuration, so its secret needs a file of its own. */
async function saveForNodes(directory: string, { accessKeyId, secretAccessKey }: AccessKey): Promise<string[]> {
  await makeDirectory(directory);
  await replaceFile(openOsDisk(directory), 'root-secret-key', utf8(`${secretAccessKey}\n`));
  return [`--root-access-key-id=${accessKeyId}`, '--root-secret-key-file', join(directory, 'root-secret-key')];
}

/** A server would take over the volumes of another store, or join its site as a node. */
async function refuseOtherStores({ directory, volumes, catalog }: ServerOptions, original: string): Promise<void> {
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
