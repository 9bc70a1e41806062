/** Starts the scheduled backups, and the operations that create and restore backups. */
import { join } from 'node:path';
import type { CallOptions } from '../../base/async/abort.ts';
import { hex } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { dayMs } from '../../base/units.ts';
import type { BackupService } from '../../contracts/admin/backup-service.ts';
import type { AccessKey } from '../../store/access/credentials.ts';
import type { Feature, Host } from '../../store/admin/feature.ts';
import { isAnyVolumeNearlyFull } from '../../store/replica/nearly-full.ts';
import { Keys } from './repository/seal.ts';
import { Backups } from './service/backups.ts';
import type { BackupDependencies, BackupSettings } from './service/dependencies.ts';
import { shareMachine } from './service/machines.ts';
import { Repositories } from './service/repositories.ts';
import { followAccountId } from './service/restore-store.ts';

type Settings = BackupSettings & {
  /** A restore must not replace a root key that is configured. */
  readonly rootKey?: AccessKey | undefined;
};

/**
 * Only one key opens the backups, so `status` compares the ids of the nodes' keys and not only whether they have one.
 */
export function comparedBackupKey({ backupSecret }: BackupSettings): Readonly<Record<string, string>> {
  return backupSecret === undefined ? {} : { 'backup-key-file': `key ${hex(new Keys(backupSecret).id)}` };
}

export async function startBackups(
  host: Host<Settings> & Pick<BackupDependencies, 'addBucket'>,
  call: CallOptions,
): Promise<Feature<BackupService>> {
  const { options, stack, account, dataKey, jobs, cluster, log } = host;
  // Each node of a site stores the root key itself, and a restore could replace it on only one of them.
  const isAlone = options.catalog === undefined;
  const deps: BackupDependencies = {
    settings: options,
    context: host.storage.context,
    addBucket: host.addBucket,
    storeId: host.store.id,
    clock: systemClock,
    account,
    dataKey,
    jobs,
    log,
    saveRootKey: isAlone && options.rootKey === undefined ? account.saveRootKey : undefined,
    repositories: new Repositories(join(options.directory, 'backup-cache')),
    jobsElsewhere: async (each) =>
      [...((await cluster?.reports(each)) ?? [])].flatMap(([node, report]) =>
        report.jobs.map((job) => ({ ...job, node })),
      ),
    machines: await shareMachine(host),
    isCatalogOld: () => host.storage.history?.isOld === true,
    isSpaceShort: (each) => isAnyVolumeNearlyFull(host.storage.repair, each),
    isCoordinator: () => host.duties.isCoordinator(),
  };
  if (cluster !== undefined) {
    cluster.onSettings((each) => followAccountId(deps, each));
    await followAccountId(deps, call);
  }
  host.runner.every('removal of backup caches', { on: 'every-node', withOldCatalog: 'run', pauseMs: dayMs }, () =>
    deps.repositories.removeUnused(systemClock.wallMs()),
  );
  const backups = new Backups(deps, host.runner);
  stack.defer(() => backups.stop());
  return {
    service: backups.service,
    report: async (_, each) => {
      const { issues, ...fields } = await backups.report(each);
      return { fields, issues };
    },
    ownReport: async (each) => {
      const { issues } = await backups.report(each);
      return { fields: {}, issues: issues.filter(({ code }) => code === 'backup.key_missing') };
    },
  };
}
