/** Gives the `backup` module what it needs from this server. */
import { join } from 'node:path';
import type { CallOptions } from '../../base/async/abort.ts';
import { systemClock } from '../../base/clock.ts';
import type { Jobs } from '../../base/jobs/jobs.ts';
import type { Log } from '../../base/observe/log.ts';
import type { ServerOptions } from '../../server/running-server.ts';
import type { Cluster } from '../../store/cluster/cluster.ts';
import type { Duties } from '../../store/maintenance/duties.ts';
import type { OpenStore } from '../../store/storage/prepare-store.ts';
import type { Storage } from '../../store/storage/storage.ts';
import type { ServerAccount } from '../sites/start.ts';
import { Backups } from './service/backups.ts';
import type { BackupParts } from './service/parts.ts';
import { Repositories } from './service/repositories.ts';
import { followAccountId } from './service/restore-store.ts';

type Parts = Pick<OpenStore, 'store' | 'dataKey'> & {
  readonly options: ServerOptions;
  readonly account: ServerAccount;
  readonly storage: Storage;
  readonly jobs: Jobs;
  readonly duties: Duties;
  readonly cluster?: Cluster | undefined;
  readonly log: Log;
};

export async function connectBackups(stack: AsyncDisposableStack, server: Parts, call: CallOptions): Promise<Backups> {
  const { options, account, dataKey, jobs, cluster, log } = server;
  const parts: BackupParts = {
    ...{ settings: options, context: server.storage.context, storeId: server.store.id, clock: systemClock },
    ...{ account, dataKey, jobs, log },
    saveRootKey: options.rootKey === undefined ? account.saveRootKey : undefined,
    repositories: new Repositories(join(options.directory, 'backup-cache')),
    jobsElsewhere: async (each) =>
      [...((await cluster?.reports(each)) ?? [])].flatMap(([node, report]) =>
        report.jobs.map((job) => ({ ...job, node })),
      ),
    isCatalogOld: () => server.storage.history?.isOld === true,
    isCoordinator: () => server.duties.isCoordinator(),
  };
  if (cluster !== undefined) {
    cluster.onSettings((each) => followAccountId(parts, each));
    await followAccountId(parts, call);
  }
  return stack.adopt(new Backups(parts), (backups) => backups.stop());
}
