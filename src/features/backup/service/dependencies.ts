/** What the backup jobs of a server need from it. */

import type { CallOptions } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import type { Jobs } from '../../../base/jobs/jobs.ts';
import type { Log } from '../../../base/observe/log.ts';
import type { JobProgress } from '../../../contracts/admin/contract.ts';
import type { StoreId } from '../../../contracts/storage/ids.ts';
import type { AccessKey, Account } from '../../../store/access/credentials.ts';
import type { ObjectContext } from '../../../store/object/context.ts';
import type { AddBucket } from '../restore-bucket.ts';
import type { Retention } from '../retention.ts';
import type { Repositories } from './repositories.ts';

/** The options of the same names, which ../options.ts explains. */
export type BackupSettings = {
  readonly backupUrl?: string | undefined;
  /** The content of the key file. */
  readonly backupSecret?: string | undefined;
  /** The absolute path of that file, for the commands that `status` offers. */
  readonly backupKeyFile?: string | undefined;
  readonly backupExclude: readonly string[];
  readonly backupSchedule: string;
  readonly backupKeepAllMs: number;
  readonly backupKeepDaily: number;
  readonly backupKeepWeekly: number;
  readonly drillSchedule: string;
};

export function retentionOf(settings: BackupSettings): Retention {
  return { allForMs: settings.backupKeepAllMs, daily: settings.backupKeepDaily, weekly: settings.backupKeepWeekly };
}

export type BackupDependencies = {
  readonly settings: BackupSettings;
  readonly context: ObjectContext;
  readonly addBucket?: AddBucket | undefined;
  readonly storeId: StoreId;
  readonly account: { readonly current: Account; switchTo(account: Account): void };
  /**
   * Replaces the file with the root key. Undefined if the key must stay, because it is configured or nodes share it.
   */
  readonly saveRootKey: ((key: AccessKey) => Promise<void>) | undefined;
  readonly dataKey: Uint8Array | undefined;
  readonly repositories: Repositories;
  readonly jobs: Jobs;
  /** The jobs that the other nodes of the site are running. */
  readonly jobsElsewhere: (options: CallOptions) => Promise<readonly JobProgress[]>;
  /** The ids of the machines on which the store runs now. */
  readonly machines: (options: CallOptions) => Promise<readonly string[]>;
  /** Whether the catalog was restored from an old copy, and the operator has not accepted that. */
  readonly isCatalogOld: () => boolean;
  /** Whether a volume of the site is nearly full. */
  readonly isSpaceShort: (options: CallOptions) => Promise<boolean>;
  readonly isCoordinator: () => boolean;
  /** Its wall clock follows the system time. */
  readonly clock: Clock;
  readonly log: Log;
};
