/** Connects the copies of the catalog in volumes to a starting server. */
import { join } from 'node:path';
import { systemClock } from '../../../base/clock.ts';
import { throwIfBug } from '../../../base/errors.ts';
import { counted } from '../../../base/text/counted.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import type { CatalogCopyStatus } from '../../../contracts/admin/old-catalog.ts';
import { managedCatalog } from '../../../contracts/options/values.ts';
import type { Feature, Host } from '../../../store/admin/feature.ts';
import type { CatalogHistory } from '../../../store/maintenance/catalog-history.ts';
import { CatalogCopies } from './copies.ts';
import { LogKeeper, type OwnEtcd } from './keep-log.ts';

export type CatalogCopySettings = {
  /** How often the catalog is copied to volumes. By default every minute, and never with 0. */
  readonly catalogCopyPeriodMs?: number | undefined;
};

const defaultPeriodMs = 60_000;

/** Start this before anything that serves clients, so that their first commits wait for the log already. */
export async function startCatalogCopies(
  host: Host<CatalogCopySettings>,
  { history, etcd }: { readonly history: CatalogHistory; readonly etcd: OwnEtcd | undefined },
): Promise<Feature> {
  const { stack, storage, store, duties, account, options, runner, log } = host;
  const { kv, blocks, writes, stamps } = storage.context;
  const periodMs = options.catalogCopyPeriodMs ?? defaultPeriodMs;
  const common = {
    registry: storage.registry,
    rootSecret: () => account.current.key.secretAccessKey,
    workDir: join(options.directory, 'catalog-copy'),
    clock: systemClock,
    log,
  };
  const own = { kv, directory: options.directory, isCatalogOld: () => history.isOld };
  const logs = etcd === undefined || periodMs === 0 ? undefined : new LogKeeper({ ...etcd, ...common, ...own });
  if (logs !== undefined) {
    stack.defer(() => logs.stop());
    await logs.round({}).catch(throwIfBug); // The job tries again, and reports the error.
    const rules = { on: 'every-node', withOldCatalog: 'run', pauseMs: 1_000 } as const;
    stack.use(runner.every('log of the catalog', rules, (call) => logs.round(call)));
  }
  const copies = new CatalogCopies({
    ...common,
    source: { kv, blocks, writes, stamps, storeId: store.id },
    history,
    isCoordinator: () => duties.isCoordinator(),
    usesDisks: options.catalog === managedCatalog,
    logs,
    periodMs,
    runner,
  });
  stack.defer(() => copies.stop());
  return {
    service: {},
    scrub: (job) => copies.scrub(job),
    report: async (_, call) => {
      const catalogCopies = await copies.status(call);
      const overdue = catalogCopies.filter(({ isOverdue }) => isOverdue);
      return { fields: { catalogCopies }, issues: overdue.map(describeOverdue) };
    },
  };
}

function describeOverdue({ volume, failure, scannedRecords }: CatalogCopyStatus): Issue {
  if (failure === undefined && scannedRecords !== undefined) {
    const message =
      `The copy of the catalog in volume ${volume} is outdated, and is being written anew ` +
      `(${counted(scannedRecords, 'record')} read). Wait for that; a restart would make it start over.`;
    return issue('catalog.copy_failed', { volume }, message);
  }
  const reason = failure ?? 'its node is down, or the volume hangs or is too slow';
  const message = `The copy of the catalog in volume ${volume} cannot be updated: ${reason}`;
  return issue('catalog.copy_failed', { volume }, message);
}
