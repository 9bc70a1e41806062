/** Connects the copies of the catalog in storage engines to a starting server. */
import { join } from 'node:path';
import { systemClock } from '../../../base/clock.ts';
import type { Log } from '../../../base/observe/log.ts';
import type { ServerOptions } from '../../../server/running-server.ts';
import type { CatalogHistory } from '../../../store/maintenance/catalog-history.ts';
import type { Duties } from '../../../store/maintenance/duties.ts';
import type { OpenStore } from '../../../store/storage/prepare-store.ts';
import type { Storage } from '../../../store/storage/storage.ts';
import type { ServerAccount } from '../../sites/start.ts';
import { CatalogCopies } from './copies.ts';

type Parts = Pick<OpenStore, 'store'> & {
  readonly storage: Storage;
  readonly history: CatalogHistory;
  readonly duties: Duties;
  readonly account: ServerAccount;
  readonly options: ServerOptions;
  readonly log: Log;
};

const defaultPeriodMs = 60_000;

export function connectCatalogCopies(stack: AsyncDisposableStack, parts: Parts): CatalogCopies {
  const { storage, store, history, duties, account, options, log } = parts;
  const { kv, blocks, writes, stamps } = storage.context;
  const copies = new CatalogCopies({
    source: { kv, blocks, writes, stamps, storeId: store.id },
    registry: storage.registry,
    history,
    isCoordinator: () => duties.isCoordinator(),
    rootSecret: () => account.current.key.secretAccessKey,
    periodMs: options.catalogCopyPeriodMs ?? defaultPeriodMs,
    workDir: join(options.directory, 'catalog-copy'),
    clock: systemClock,
    log,
  });
  stack.defer(() => copies.stop());
  return copies;
}
