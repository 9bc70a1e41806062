/** Gives the `backup` module what it needs from this server. */
import { join } from 'node:path';
import { Backups } from '../../backup/service/backups.ts';
import type { BackupParts } from '../../backup/service/parts.ts';
import { Repositories } from '../../backup/service/repositories.ts';
import { followAccountId } from '../../backup/service/restore-store.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { systemClock } from '../../base/clock.ts';
import type { Site } from '../../cluster/site.ts';
import type { Jobs } from '../../jobs/jobs.ts';
import type { Duties } from '../../maintenance/duties.ts';
import type { Log } from '../../observe/log.ts';
import type { OpenStore } from '../../storage/prepare-store.ts';
import type { Storage } from '../../storage/storage.ts';
import type { ServerAccount } from '../connect-sites.ts';
import type { ServerOptions } from '../running-server.ts';

type Parts = Pick<OpenStore, 'store' | 'dataKey'> & {
  readonly options: ServerOptions;
  readonly account: ServerAccount;
  readonly storage: Storage;
  readonly jobs: Jobs;
  readonly duties: Duties;
  readonly site?: Site | undefined;
  readonly log: Log;
};

export async function connectBackups(stack: AsyncDisposableStack, server: Parts, call: CallOptions): Promise<Backups> {
  const { options, account, dataKey, jobs, site, log } = server;
  const parts: BackupParts = {
    ...{ settings: options, context: server.storage.context, storeId: server.store.id, clock: systemClock },
    ...{ account, dataKey, jobs, log },
    saveRootKey: options.rootKey === undefined ? account.saveRootKey : undefined,
    repositories: new Repositories(join(options.directory, 'backup-cache')),
    jobsElsewhere: async (each) =>
      [...((await site?.reports(each)) ?? [])].flatMap(([node, report]) =>
        report.jobs.map((job) => ({ ...job, node })),
      ),
    isCatalogOld: () => server.storage.history?.isOld === true,
    isCoordinator: () => server.duties.isCoordinator(),
  };
  if (site !== undefined) {
    site.onSettings((each) => followAccountId(parts, each));
    await followAccountId(parts, call);
  }
  return stack.adopt(new Backups(parts), (backups) => backups.stop());
}
