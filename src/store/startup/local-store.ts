/**
 * Opens a store whose catalog is on this machine. The volumes come first, because their journals restore the catalog.
 */
import { join } from 'node:path';
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { systemClock } from '../../base/clock.ts';
import type { Jobs } from '../../base/jobs/jobs.ts';
import { placesOf } from '../../contracts/options/initial-volumes.ts';
import { refuseUnexpandedSecret } from '../../contracts/options/unexpanded.ts';
import type { AccessKey } from '../access/credentials.ts';
import { isReplacedKey, openDataKey, readDataKey } from '../access/data-key.ts';
import { allVolumes, volumeCodec } from '../catalog/records/volume-entry.ts';
import { collectRecords } from '../catalog/stored.ts';
import type { Kv } from '../kv/kv.ts';
import { migrateLocalCatalog, migrateUncheckedLocal, type OnWaiting } from './catalog/earlier-format.ts';
import { type OpenCatalogOptions, openCatalog } from './catalog/open-catalog.ts';
import { forgetFoundVolumes, noteFoundVolumes } from './directory/found-volumes.ts';
import { type DirectoryOptions, openDirectory } from './directory/open-directory.ts';
import { loadRootKey, spreadRootKey } from './directory/root-key.ts';
import { chooseHolders, keyPlacesOf } from './directory/root-key-holders.ts';
import type { StoreDirectory } from './directory/store-directory.ts';
import { checkStore, type OpenStore, prepareStore, type StoreSettings } from './prepare-store.ts';

export type LocalStoreOptions = StoreSettings & {
  readonly own: DirectoryOptions;
  readonly jobs: Jobs;
  readonly onWaiting?: OnWaiting;
  /** By default, the key in the data directory. */
  readonly rootKey?: AccessKey | undefined;
};

/** Everything that was opened is closed by `stack`. */
export async function openLocalStore(
  stack: AsyncDisposableStack,
  options: LocalStoreOptions,
  call: CallOptions,
): Promise<OpenStore> {
  const { own, jobs, copies } = options;
  const directory = await openDirectory(own, call);
  stack.defer(() => directory.close());
  if (!directory.initialised) refuseUnexpandedSecret(options.rootKey?.secretAccessKey);
  const paths = directory.known.map(({ path }) => path);
  if (!directory.isWritten) await noteFoundVolumes(own.home, paths);
  const { clock, random, log } = own;
  const deps: OpenCatalogOptions = {
    directory,
    folder: join(own.path, 'catalog'),
    jobs,
    waitsForJournals: true,
    check: (found) => checkStore(found, options),
    clock,
    random,
    log,
    ...call,
  };
  await migrateUncheckedLocal(deps, options);
  const catalog = await openCatalog(deps);
  stack.defer(() => catalog.close());
  throwIfAborted(call.signal);
  const { kv } = catalog;
  await migrateLocalCatalog(kv, directory, options, call);
  const places = placesOf(own.initialVolumes);
  const store = await prepareStore({ kv, directory, clock: systemClock, copies, places });
  await forgetFoundVolumes(own.home);
  const key = options.rootKey ?? (await ownRootKey(kv, directory, own, call));
  return { directory, catalog, store, key, dataKey: await openDataKey({ kv, random }, key.secretAccessKey, call) };
}

/** The volumes get their shares before `openDataKey` makes an earlier root key useless. */
async function ownRootKey(kv: Kv, directory: StoreDirectory, own: DirectoryOptions, call: CallOptions) {
  const volumes = keyPlacesOf(directory, own.log);
  // An older version of the file, or a key that an earlier release has made up, must not overwrite the right one.
  const rank = async ({ secretAccessKey }: AccessKey) => {
    if ((await readDataKey(kv, secretAccessKey, call)) !== undefined) return 2;
    return (await isReplacedKey(kv, secretAccessKey, call)) ? 0 : 1;
  };
  const key = await loadRootKey({ ...own, volumes, rank });
  await spreadRootKey(chooseHolders(volumes, await collectRecords(kv, volumeCodec, allVolumes, call)), key, own.random);
  return key;
}
