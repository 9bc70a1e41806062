/**
 * Opens a store whose catalog is on this machine. The volumes come first, because their journals restore the catalog.
 */
import { join } from 'node:path';
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { systemClock } from '../../base/clock.ts';
import { placesOf } from '../../base/config/initial-volumes.ts';
import type { Jobs } from '../../base/jobs/jobs.ts';
import type { AccessKey } from '../access/credentials.ts';
import { isReplacedKey, openDataKey } from '../access/data-key.ts';
import { migrateLocalCatalog, migrateUncheckedLocal, type OnWaiting } from './catalog/earlier-format.ts';
import { type OpenCatalogOptions, openCatalog } from './catalog/open-catalog.ts';
import { type DirectoryOptions, openDirectory } from './directory/open-directory.ts';
import { loadRootKey } from './directory/root-key.ts';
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
  const { home, clock, random, log } = own;
  const parts: OpenCatalogOptions = {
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
  await migrateUncheckedLocal(parts, options);
  const catalog = await openCatalog(parts);
  stack.defer(() => catalog.close());
  throwIfAborted(call.signal);
  const { kv } = catalog;
  await migrateLocalCatalog(kv, directory, options, call);
  const places = placesOf(own.initialVolumes);
  const store = await prepareStore({ kv, directory, clock: systemClock, copies, places });
  const isReplaced = ({ secretAccessKey }: AccessKey) => isReplacedKey(kv, secretAccessKey, call);
  const key = options.rootKey ?? (await loadRootKey({ home, volumes: directory.local, random, log, isReplaced }));
  return { directory, catalog, store, key, dataKey: await openDataKey({ kv, random }, key.secretAccessKey, call) };
}
